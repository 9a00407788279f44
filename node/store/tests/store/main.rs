//! Tests the store through its public interface, mostly on an in-memory disk with faults.
#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod boundaries;
mod cold;
mod common;
mod damage;
mod forecast;
mod forged;
mod outlines;
mod real;
mod rewrite;
mod rot;
mod snapshot;
