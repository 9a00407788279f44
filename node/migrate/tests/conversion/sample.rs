//! A member's directory from `tests/releases/e2a9e84`, in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use crc32c::{crc32c, crc32c_append};
use raftery_fs::le::u32_at;
use raftery_fs::{Fs, FsFile, MemFs};

pub(crate) type Files = BTreeMap<PathBuf, Vec<u8>>;

static FILES: LazyLock<Files> = LazyLock::new(|| {
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/releases/e2a9e84/cluster.tar.gz"
    );
    let root = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    // The release would have cut the full first segment off the log later.
    tar.args(["--extract", "--gzip", "--no-same-owner", "--exclude=*1.wal"]);
    let status = tar
        .args(["--file", archive, "m1"])
        .current_dir(&root)
        .status();
    assert!(status.unwrap().success());
    let member = root.path().join("m1");
    let files = files_under(&raftery_fs::RealFs, &member).into_iter();
    let place = |(path, mut bytes): (PathBuf, Vec<u8>)| {
        if path.extension().is_some_and(|it| it == "wal") {
            shorten(&mut bytes);
        }
        (
            Path::new("/data").join(path.strip_prefix(&member).unwrap()),
            bytes,
        )
    };
    files.map(place).collect()
});

/// Returns a disk with the directory `/data`.
pub(crate) fn disk() -> MemFs {
    let fs = MemFs::new(1);
    for (path, bytes) in &*FILES {
        fs.create_dir_all(path.parent().unwrap()).unwrap();
        let file = fs.create(path).unwrap();
        file.write_at(0, bytes).unwrap();
        file.sync_data().unwrap();
        for dir in path.ancestors().skip(1) {
            fs.sync_dir(dir).unwrap();
        }
    }
    fs
}

pub(crate) fn files_under<F: Fs>(fs: &F, path: &Path) -> Files {
    let Ok(names) = fs.list(path) else {
        let file = fs.open_read_only(path).unwrap();
        let mut bytes = vec![0; file.size().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        return [(path.to_owned(), bytes)].into();
    };
    let inside = names.iter().map(|name| files_under(fs, &path.join(name)));
    inside.flatten().collect()
}

/// Returns the offsets of the frames in a segment of the log.
pub(crate) fn log_frames(segment: &[u8]) -> Vec<usize> {
    let (mut offsets, mut at) = (Vec::new(), 4096);
    while at + 24 <= segment.len() && u32_at(segment, at) == frame_checksum(segment, at) {
        offsets.push(at);
        at += (24 + u32_at(segment, at + 16) as usize).next_multiple_of(8);
    }
    offsets
}

pub(crate) fn frame_checksum(segment: &[u8], at: usize) -> u32 {
    let placed = crc32c_append(crc32c(&segment[24..32]), &(at as u64).to_le_bytes());
    crc32c_append(placed, &segment[at + 4..at + 24])
}

/// Cuts the unused end off a log segment of 64 MiB, so that hundreds of copies are cheap.
fn shorten(segment: &mut Vec<u8>) {
    let last = log_frames(segment).pop().unwrap_or(0);
    segment.truncate((last + (64 << 10)).next_multiple_of(4096));
    let length = segment.len() as u64;
    segment[56..64].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c(&segment[..64]);
    segment[64..68].copy_from_slice(&checksum.to_le_bytes());
}
