//! The file system interface of the node, with two implementations.
//!
//! The write-ahead log and the store access files only through [`Fs`] and [`FsFile`]. [`RealFs`] is
//! the operating system's file system. [`MemFs`] keeps files in memory and tracks what is durable,
//! so that tests and the simulator can lose, tear, corrupt and refuse each operation.
//!
//! This crate knows nothing about file formats. It only offers what both formats share: [`le`]
//! reads their integers, and [`small`] replaces small files atomically. [`Text`] and [`read_at_most`] read the files
//! that users name.

mod fs;
pub mod le;
mod mem;
// `raftery` also runs on macOS, and depends on this crate only for the types of the store.
#[cfg(target_os = "linux")]
mod real;
mod settings_file;
pub mod small;

pub use fs::{
    Fs, FsFile, UNKNOWN_FREE_BYTES, is_dir_missing, is_disk_full, is_sector_error, parent_dir,
    path_error, sector_error, unless_missing,
};
pub use mem::{CrashOutcome, MemFile, MemFs, Piece};
#[cfg(target_os = "linux")]
pub use real::{RealFile, RealFs};
pub use settings_file::{CREDENTIALS_MIB_MAX, Text, read_at_most};
