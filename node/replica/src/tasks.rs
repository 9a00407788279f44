//! The tasks that own the member's state. Requests reach them through channels.

pub(crate) mod apply;
pub(crate) mod driver;
pub(crate) mod export;
pub(crate) mod maintenance;
mod pace;
mod scans;
pub(crate) mod space;
