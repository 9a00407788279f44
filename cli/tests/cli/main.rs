//! Runs the program `raftery`.

mod api_server;
mod backup;
mod backup_pod;
mod client_access;
mod diagnosis;
mod first_release;
mod fleet;
mod history;
mod import_and_snapshot;
mod kv;
mod member;
mod mock;
mod port_forward;
mod proxy;
mod quota;
mod recover;
mod report;
mod restore;
mod staleness;
mod subject;
mod tls;
mod verify;
