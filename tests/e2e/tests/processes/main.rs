//! Tests of nodes as plain processes on this machine, with real clients. Nodes are killed, frozen
//! and damaged.
//!
//! Tests that measure times, or that check who leads or that nobody was penalised, need the whole
//! machine and call `alone`. All others spend most of their time waiting and run concurrently.

mod alarms;
mod behaviour;
mod blackbox;
mod clients;
mod compat;
mod connections;
mod crash;
mod data_directory;
mod files;
mod first_steps;
mod founding;
mod frozen;
mod full_disks;
mod hashes;
mod impostor;
mod join;
mod lagging;
mod large_reads;
mod lease_outages;
mod leases;
mod ledger;
mod ledger_verified;
mod membership;
mod peers;
mod range_stream;
mod releases;
mod rollback;
mod settings;
mod shares;
mod space;
mod starts;
mod steady;
mod stolen_key;
mod stopping;
mod tls;
mod transactions;
mod versions;
mod volumes;
mod watchers;

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

static MACHINE: RwLock<()> = RwLock::const_new(());

/// Waits until no other test runs, and keeps others from starting.
async fn alone() -> RwLockWriteGuard<'static, ()> {
    MACHINE.write().await
}

/// Waits until no test runs that needs the whole machine. Others may run concurrently.
async fn beside_others() -> RwLockReadGuard<'static, ()> {
    MACHINE.read().await
}
