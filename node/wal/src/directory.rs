//! The files in the log's directory.

use std::io;
use std::path::Path;

use raftery_fs::Fs;

use crate::WalError;
use crate::segment::{released_number_of, segment_file_name, segment_number_of};

/// Returns the numbers of the log segments in `dir`, ascending; none if the directory doesn't
/// exist. If there are only released segments, the log's own files were removed, which is an error.
pub(crate) fn segment_numbers<F: Fs>(fs: &F, dir: &Path) -> Result<Vec<u64>, WalError> {
    let segments = file_numbers(fs, dir, segment_number_of)?;
    match (
        segments.first(),
        file_numbers(fs, dir, released_number_of)?.last(),
    ) {
        (None, Some(released)) => Err(WalError::SegmentMissing {
            file: dir.join(segment_file_name(released + 1)),
        }),
        _ => Ok(segments),
    }
}

/// Returns the numbers in the names of the files in `dir`, ascending. Skips files for which
/// `parse_name` returns `None`.
pub(crate) fn file_numbers<F: Fs>(
    fs: &F,
    dir: &Path,
    parse_name: fn(&str) -> Option<u64>,
) -> Result<Vec<u64>, WalError> {
    let names = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names.map_err(WalError::io("list", dir))?,
    };
    let mut numbers: Vec<u64> = names
        .iter()
        .filter_map(|name| parse_name(name.to_str()?))
        .collect();
    numbers.sort_unstable();
    Ok(numbers)
}
