//! Runs the program `raftery`.

mod api_server;
mod tls;
mod verify;
