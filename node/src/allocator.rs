//! The allocator, and how long it keeps freed memory.

use std::io;
use std::os::unix::process::CommandExt;

use raftery_replica::memory::container_shares;

use crate::same_program::same_program;

/// A request makes dozens of small allocations, which are expensive with glibc's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// For how many milliseconds mimalloc keeps freed memory. It reads the variable before `main`.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";

/// In a small container, replaces this process by one that returns freed memory at once.
///
/// # Errors
/// If the program can't be executed again. The process can go on as it is.
pub(crate) fn fit_to_container() -> io::Result<()> {
    if !container_shares().is_tight() || std::env::var_os(PURGE_DELAY).is_some() {
        return Ok(());
    }
    Err(same_program().env(PURGE_DELAY, "0").exec())
}
