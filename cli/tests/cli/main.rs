//! Runs the program `raftery`.

mod api_server;
mod client_access;
mod first_release;
mod mock;
mod proxy;
mod staleness;
mod tls;
mod verify;
