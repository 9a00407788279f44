//! Starts this program again in the same process, so that its container goes on.

use std::os::unix::process::CommandExt;
use std::process::Command;

/// Returns a command with this process's program and arguments, for [`CommandExt::exec`].
pub(crate) fn same_program() -> Command {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    // The kernel tells no path without /proc, and no valid one after the file was replaced.
    let path = std::env::current_exe().ok().filter(|path| path.exists());
    let mut again = Command::new(path.unwrap_or_else(|| name.clone().into()));
    again.arg0(name).args(arguments);
    again
}
