//! The examples beside kube-router, cert-manager and the Prometheus Operator. These stay in the
//! development cluster afterwards, so the tests run on one of their own: `CASE=neighbours make soak`.

mod cert_manager;
mod production;
mod prometheus;
