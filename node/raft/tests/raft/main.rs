//! Tests of the public API: they feed inputs and compare the effects. There are no threads, sleeps
//! or sockets. The only files are the expected transcripts under `testdata/`. To update them, run
//! the tests with `RAFTERY_REWRITE=1`.

mod cluster;
mod member;
mod network;
mod random;
mod ready_eligibility;
mod ready_follower;
mod ready_leader;
mod ready_reads;
mod ready_snapshot;
mod ready_timers;
mod stories_disks;
mod stories_elections;
mod stories_joint;
mod stories_leases;
mod stories_membership;
mod stories_reads;
mod stories_replication;
mod stories_snapshots;
mod terms;
mod text;
mod validation;
