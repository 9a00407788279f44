//! `raftery snapshot`. Each subcommand has its own file.

pub(crate) mod save;
pub(crate) mod status;
