//! Limits of clients, and their use: memory, places and the quota.

pub mod accounts;
pub mod answers;
pub mod caller;
pub mod log_limit;
pub mod memory;
pub(crate) mod pieces;
pub mod pool;
pub(crate) mod quota;
