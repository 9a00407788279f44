//! Classifies a change of the MongoDB image by the two tags.

use std::ops::RangeInclusive;

/// Other numbers in a tag are dates, or versions of something else.
const MAJOR_VERSIONS: RangeInclusive<u32> = 4..=19;
/// The last minor release of these is x.3. Earlier ones can only be upgraded to the next.
const MAJORS_WITH_THREE_MINORS: RangeInclusive<u32> = 5..=8;

pub(super) enum Change {
    /// Both images use the same file format.
    SameSeries,
    /// Only the binaries can tell whether the files must be prepared.
    MayNeedPreparation,
    /// The change skips this release series, as its major and minor version.
    Skips(u32, u32),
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
        let furthest = match minor {
            Some(minor @ (1 | 2)) if MAJORS_WITH_THREE_MINORS.contains(&major) => {
                (major, minor + 1)
            }
            _ => (major + 1, 0),
        };
        if (next_major, next_minor) > (furthest.0, Some(furthest.1)) {
            Self::Skips(furthest.0, furthest.1)
        } else if next_major + 1 < major {
            Self::Skips(major - 1, 0)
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
