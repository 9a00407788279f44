//! Tests of nodes as plain processes on this machine, with real clients. Nodes are killed, frozen
//! and damaged.
//!
//! Most tests spend their time waiting, and run side by side. `tests/table.toml` names those that need
//! more of the machine.

mod alarms;
mod backups;
mod behaviour;
mod blackbox;
mod bootstrap;
mod bursts;
mod clients;
mod compat;
mod connections;
mod crash;
mod data_directory;
mod diagnosis;
mod discovery;
mod endpoints;
mod files;
mod first_steps;
mod founding;
mod frozen;
mod full_disks;
mod hashes;
mod impostor;
mod incident;
mod insight;
mod join;
mod kv_commands;
mod lagging;
mod large_reads;
mod large_revisions;
mod lease_outages;
mod leases;
mod ledger;
mod ledger_verified;
mod live_move;
mod logins;
mod machines;
mod matrix;
mod membership;
mod metrics;
mod moved;
mod non_voters;
mod overrides;
mod peers;
mod quota;
mod range_stream;
mod releases;
mod rollback;
mod settings;
mod shares;
mod slow_links;
mod snapshots;
mod space;
mod starts;
mod steady;
mod stolen_key;
mod stopping;
mod tls;
mod transactions;
mod unix_sockets;
mod users;
mod versions;
mod volumes;
mod watchers;
