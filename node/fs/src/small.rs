//! Small files that are read and replaced as a whole, even on a full disk.
//!
//! A file has two slots of equal size. New contents are written to the slot that doesn't hold the
//! current ones. This needs no additional disk space, and after a crash the file holds either the
//! old or the new contents:
//!
//! ```text
//! offset size
//!      0    4  CRC-32C of the rest, contents included
//!      4    4  length of the contents
//!      8    8  write counter: the slot with the higher number is the current one
//!     16    …  contents
//! ```

use std::io;
use std::path::Path;

use crc32c::crc32c;

use crate::le::{u32_at, u64_at};
use crate::{Fs, FsFile, parent_dir, path_error, unless_missing};

const SLOT_HEADER_BYTES: usize = 16;
/// The size of a slot in bytes is a multiple of this.
const SLOT_ALIGNMENT_BYTES: usize = 4096;

/// Returns the current contents of a small file, or `None` if it doesn't exist. Returns the raw
/// bytes if no slot has a valid checksum: the caller decides whether it can use them.
///
/// # Errors
/// The file system's errors, with the path.
pub fn read<F: Fs>(fs: &F, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let Some((_, bytes)) = read_file(fs, path).map_err(path_error("read", path))? else {
        return Ok(None);
    };
    let found = current_slot(&bytes).map(|slot| slot.contents.to_vec());
    Ok(Some(found.unwrap_or(bytes)))
}

/// Like [`read`], but fails if `parse` refuses the contents.
pub fn read_with<T>(
    fs: &impl Fs,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Option<T>,
) -> io::Result<Option<T>> {
    let damaged = || {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{} is damaged", path.display()),
        )
    };
    (read(fs, path)?.map(|bytes| parse(&bytes).ok_or_else(damaged))).transpose()
}

/// Replaces the contents of a small file durably. After a crash the file holds either the old or
/// the new contents.
///
/// # Errors
/// The file system's errors, with the path. The file then holds either the old or the new contents.
pub fn replace<F: Fs>(fs: &F, path: &Path, contents: &[u8]) -> io::Result<()> {
    write_file(fs, path, contents).map_err(path_error("write", path))
}

fn write_file<F: Fs>(fs: &F, path: &Path, contents: &[u8]) -> io::Result<()> {
    let slot_bytes = SLOT_HEADER_BYTES + contents.len();
    if let Some((file, bytes)) = read_file(fs, path)?
        && let Some(current) = current_slot(&bytes)
        && slot_bytes <= bytes.len() / 2
    {
        let offset = if current.is_first { bytes.len() / 2 } else { 0 };
        file.write_at(offset as u64, &encode_slot(current.number + 1, contents))?;
        return file.sync_data();
    }
    let size = slot_bytes.next_multiple_of(SLOT_ALIGNMENT_BYTES);
    let mut bytes = encode_slot(0, contents);
    // Write every byte: blocks that are only reserved may need more disk space when they are used.
    bytes.resize(2 * size, 0);
    let new = path.with_extension("new");
    unless_missing(fs.remove_file(&new))?;
    let file = fs.create(&new)?;
    file.write_at(0, &bytes)?;
    file.sync_data()?;
    drop(file);
    fs.rename(&new, path)?;
    fs.sync_dir(parent_dir(path))
}

fn read_file<F: Fs>(fs: &F, path: &Path) -> io::Result<Option<(F::File, Vec<u8>)>> {
    let Some(file) = unless_missing(fs.open(path))? else {
        return Ok(None);
    };
    let size = usize::try_from(file.size()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; size];
    file.read_at(0, &mut bytes)?;
    Ok(Some((file, bytes)))
}

struct Slot<'a> {
    is_first: bool,
    number: u64,
    contents: &'a [u8],
}

/// Returns the valid slot with the higher write counter.
fn current_slot(bytes: &[u8]) -> Option<Slot<'_>> {
    let (first, second) = bytes.split_at(bytes.len() / 2);
    let slots = [(true, first), (false, second)];
    let valid = slots.into_iter().filter_map(|(is_first, slot)| {
        let (head, rest) = slot.split_at_checked(SLOT_HEADER_BYTES)?;
        let len = u32_at(head, 4) as usize;
        let contents = rest.get(..len)?;
        (u32_at(head, 0) == crc32c(&slot[4..SLOT_HEADER_BYTES + len])).then(|| Slot {
            is_first,
            number: u64_at(head, 8),
            contents,
        })
    });
    valid.max_by_key(|slot| slot.number)
}

fn encode_slot(number: u64, contents: &[u8]) -> Vec<u8> {
    let len = u32::try_from(contents.len()).expect("contents are smaller than 4 GiB");
    let mut slot = vec![0; 4];
    slot.extend_from_slice(&len.to_le_bytes());
    slot.extend_from_slice(&number.to_le_bytes());
    slot.extend_from_slice(contents);
    let crc = crc32c(&slot[4..]);
    slot[..4].copy_from_slice(&crc.to_le_bytes());
    slot
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemFs;

    const KINDS: [io::ErrorKind; 3] = [
        io::ErrorKind::Other,
        io::ErrorKind::StorageFull,
        io::ErrorKind::ReadOnlyFilesystem,
    ];

    fn path() -> &'static Path {
        Path::new("/data/number")
    }

    fn with_a_file() -> MemFs {
        let fs = MemFs::new(1);
        fs.create_dir_all(Path::new("/data")).unwrap();
        fs.sync_dir(Path::new("/")).unwrap();
        replace(&fs, path(), b"the old").unwrap();
        fs
    }

    #[test]
    fn no_crash_and_no_refusal_leaves_anything_but_the_old_or_the_new() {
        let whole = with_a_file();
        let begun = whole.operations();
        replace(&whole, path(), b"the new one").unwrap();
        let (mut old, mut new) = (0, 0);
        let mut look = |fs: &MemFs, what: &str| match read(fs, path()).unwrap().as_deref() {
            Some(b"the old") => old += 1,
            Some(b"the new one") => new += 1,
            other => panic!("{what}: {other:?}"),
        };
        for at in begun..=whole.operations() {
            let fs = with_a_file();
            fs.stop_at(Some(at));
            let is_done = replace(&fs, path(), b"the new one").is_ok();
            for (crash, fs) in fs.crashes(8) {
                look(&fs, &format!("stopped at {at}, {crash}"));
                assert!(!is_done || read(&fs, path()).unwrap().unwrap() == b"the new one");
                // Leftovers of the failed attempt don't prevent the next one.
                replace(&fs, path(), b"the next").unwrap();
            }
            for kind in KINDS {
                let fs = with_a_file();
                fs.fail_at(at, kind);
                let _ = replace(&fs, path(), b"the new one");
                fs.stop_failing();
                look(&fs, &format!("{kind:?} at {at}"));
                replace(&fs, path(), b"the next").unwrap();
            }
        }
        assert!(old > 10 && new > 10, "{old} old, {new} new");
    }

    #[test]
    fn a_file_that_isnt_there_is_none_and_an_empty_one_is_empty() {
        let fs = MemFs::new(1);
        fs.create_dir_all(Path::new("/data")).unwrap();
        assert_eq!(read(&fs, path()).unwrap(), None);
        drop(fs.create(path()).unwrap());
        assert_eq!(read(&fs, path()).unwrap(), Some(Vec::new()));
    }

    #[test]
    fn a_full_disk_takes_new_contents_of_any_usual_length() {
        let fs = with_a_file();
        fs.set_capacity(Some(fs.used()));
        for len in [0, 1, 2_000, 5, SLOT_ALIGNMENT_BYTES - SLOT_HEADER_BYTES] {
            let contents = vec![7; len];
            replace(&fs, path(), &contents).unwrap();
            assert_eq!(read(&fs, path()).unwrap(), Some(contents));
        }
        let longer = vec![7; SLOT_ALIGNMENT_BYTES];
        let refused = replace(&fs, path(), &longer).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        assert!(
            refused
                .to_string()
                .starts_with("cannot write /data/number: ")
        );
        fs.set_capacity(None);
        replace(&fs, path(), &longer).unwrap();
        assert_eq!(read(&fs, path()).unwrap(), Some(longer));
    }
}
