//! This crate only contains tests, which compare `raftery-raft` with TiKV's raft-rs (crate `raft`);
//! see `tests/differential`. They have their own crate so that no product ever depends on raft-rs.

// Cargo.toml explains why these are no dev-dependencies.
use {raft as _, raftery_raft as _};
