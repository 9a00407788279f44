//! Classifies a change of the MongoDB image by the two tags.

use std::ops::RangeInclusive;

/// Other numbers in a tag are dates, or versions of something else.
const MAJOR_VERSIONS: RangeInclusive<u32> = 4..=19;

pub(super) enum Change {
    /// Both images use the same file format.
    SameSeries,
    /// Only the binaries can tell whether the files must be prepared.
    MayNeedPreparation,
    /// The change skips this major version.
    Skips(u32),
}

impl Change {
    pub(super) fn between(from: &str, to: &str) -> Self {
        let (from, to) = (tag_and_digest(from), tag_and_digest(to));
        if from == to {
            return Self::SameSeries;
        }
        let Some(((major, minor), (next_major, next_minor))) = series(from).zip(series(to)) else {
            return Self::MayNeedPreparation;
        };
        if (next_major, next_minor) > (major + 1, Some(0)) {
            Self::Skips(major + 1)
        } else if next_major + 1 < major {
            Self::Skips(major - 1)
        } else if minor.is_some() && (major, minor) == (next_major, next_minor) {
            Self::SameSeries
        } else {
            Self::MayNeedPreparation
        }
    }
}

fn tag_and_digest(image: &str) -> &str {
    let name = image.rsplit('/').next().unwrap_or(image);
    name.find([':', '@']).map_or("", |start| &name[start..])
}

/// A tag such as `8` has no minor version.
fn series(tag_and_digest: &str) -> Option<(u32, Option<u32>)> {
    let tag = tag_and_digest.strip_prefix(':')?.trim_start_matches('v');
    let version = tag.split(['-', '_', '@']).next()?;
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
    let major = numbers.next()?.filter(|it| MAJOR_VERSIONS.contains(it))?;
    Some((major, numbers.next().flatten()))
}
