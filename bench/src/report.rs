//! Prints tables on the terminal and writes the documentation with its plots.

mod bars;
mod claims;
mod losses;
mod markdown;
mod nodes;
mod pages;
mod sizing;
pub(crate) mod tables;
mod timeline;

pub(crate) use self::pages::{REASONS_FILE, RECORD_FILE, check_inputs, rewrite};
