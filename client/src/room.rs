//! Checks the free space before a long download.

use std::fs::File;
use std::io;

/// Fails if the volume of `file` has no room for so many more bytes. One that reports no size passes.
pub fn ensure_room(file: &File, bytes: u64) -> io::Result<()> {
    let volume = rustix::fs::fstatvfs(file).ok().filter(|it| it.f_blocks > 0);
    match volume.map(|it| it.f_bavail.saturating_mul(it.f_frsize)) {
        Some(free) if free < bytes => Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!(
                "No space left on device: {} MiB are needed, but {} MiB are free. Make room, or use another volume",
                bytes.div_ceil(1 << 20),
                free >> 20
            ),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_names_the_need() {
        let directory = File::open(std::env::temp_dir()).unwrap();
        ensure_room(&directory, 1).unwrap();
        let error = ensure_room(&directory, 10_u64.pow(13) << 20).unwrap_err();
        assert!(
            error.to_string().contains("10000000000000 MiB are needed"),
            "{error}"
        );
    }
}
