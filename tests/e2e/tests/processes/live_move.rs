//! `raftery move` takes the data of a running etcd, and its clients.
//!
//! [`rig`] has both clusters and the clients' addresses, [`tap`] holds a mover at one of its steps, and [`locks`] has
//! clients that compete for locks. The other modules are tests.

mod checks;
mod contents;
mod interruptions;
mod kubernetes;
mod locks;
mod rig;
mod setbacks;
mod silence;
mod tap;

use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const NOT_POISONED: &str = "no thread panics while it holds the lock";
