//! The allocator, and how long it keeps freed memory.

use std::io;
use std::os::unix::process::CommandExt;

use raftery_replica::memory::container_limit_bytes;

use crate::same_program::same_program;

/// A request makes dozens of small allocations, which are expensive with glibc's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// For how many milliseconds mimalloc keeps freed memory. It reads the variable before `main`.
const PURGE_DELAY: &str = "MIMALLOC_PURGE_DELAY";
/// Below this limit, there is no room for the memory that is freed within mimalloc's default of a second.
/// Under the heaviest load that is 200 MiB.
const TIGHT_LIMIT_BYTES: u64 = 1 << 30;

/// In a small container, replaces this process by one that returns freed memory at once.
///
/// # Errors
/// If the program can't be executed again. The process can go on as it is.
pub(crate) fn fit_to_container() -> io::Result<()> {
    let is_tight = container_limit_bytes().is_some_and(|limit| limit < TIGHT_LIMIT_BYTES);
    if !is_tight || std::env::var_os(PURGE_DELAY).is_some() {
        return Ok(());
    }
    Err(same_program().env(PURGE_DELAY, "0").exec())
}
