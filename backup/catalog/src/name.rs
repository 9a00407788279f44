//! The names of a backup's objects. They say all that is needed to plan a restore.
//!
//! ```text
//! 0001-CLUSTER/base-REVISION-TIME.zst           a snapshot in etcd's format
//!              changes-FIRST-LAST-TIME.zst      whole revisions; the last one arrived at TIME
//!              point-REVISION-TIME.zst          all writes before TIME are in the revisions up to this one
//!              users-AUTHREVISION-1-TIME.zst    all users and roles; 1 if authentication is on
//!              verified-BASE-REVISION-TIME.zst  a restore from this base to this revision had the cluster's hash
//!              mismatch-BASE-REVISION-TIME.zst  it had another one
//! ```
//!
//! The name of an encrypted object ends with `.zst.age`.

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use serde::{Serialize, Serializer};

/// Larger revisions can't be imported, so sums of a revision and a bump can't overflow.
const REVISION_MAX: i64 = 1 << 62;

/// Names an unbroken sequence of one cluster's revisions. Processes that begin one at the same time agree on it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, derive_more::Display)]
#[display("{number:04}-{cluster_id:016x}")]
pub struct HistoryId {
    /// Counts the histories of a backup from 1.
    pub number: u32,
    /// The ID of the cluster.
    pub cluster_id: u64,
}

/// Identifies a state of users and roles. Each change results in a greater value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AuthStamp {
    /// The auth revision. In etcd it stays when authentication is turned on.
    pub revision: u64,
    /// Whether authentication is on.
    pub is_enabled: bool,
}

/// The kind of an object, with the numbers in its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, derive_more::Display)]
#[expect(missing_docs, reason = "the table above explains them")]
pub enum Kind {
    #[display("base-{revision:012}")]
    Base { revision: i64 },
    #[display("changes-{first:012}-{last:012}")]
    Changes { first: i64, last: i64 },
    #[display("point-{revision:012}")]
    Point { revision: i64 },
    #[display("users-{:012}-{}", _0.revision, u8::from(_0.is_enabled))]
    Users(AuthStamp),
    #[display("verified-{base:012}-{revision:012}")]
    Verified { base: i64, revision: i64 },
    #[display("mismatch-{base:012}-{revision:012}")]
    Mismatch { base: i64, revision: i64 },
}

/// The name of an object below the backup's URL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    /// Its directory.
    pub history: HistoryId,
    /// Its contents.
    pub kind: Kind,
    /// In whole milliseconds, by the clock of the process that wrote it.
    pub time: Timestamp,
    /// Whether it needs a key.
    pub is_encrypted: bool,
}

impl AuthStamp {
    /// Returns true if there have never been users or roles.
    #[must_use]
    pub fn is_blank(self) -> bool {
        self.revision <= 1 && !self.is_enabled
    }

    /// Returns a number that has the same order as the stamps.
    #[must_use]
    pub fn position(self) -> i64 {
        let revision = self.revision.min(REVISION_MAX.unsigned_abs() - 1);
        revision.cast_signed() * 2 + i64::from(self.is_enabled)
    }
}

impl Kind {
    /// Returns the newest revision of keys that the name mentions.
    #[must_use]
    pub fn revision(self) -> Option<i64> {
        match self {
            Self::Base { revision }
            | Self::Changes { last: revision, .. }
            | Self::Point { revision }
            | Self::Verified { revision, .. }
            | Self::Mismatch { revision, .. } => Some(revision),
            Self::Users(_) => None,
        }
    }
}

impl Name {
    /// Returns `None` for every text that [`Name`] doesn't print.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (history, file) = text.split_once('/')?;
        let (stem, suffix) = file.split_once(".zst")?;
        let (stem, time) = stem.rsplit_once('-')?;
        let mut words = stem.split('-');
        let word = words.next()?;
        let number = |word: &str| {
            word.parse()
                .ok()
                .filter(|it| (0..REVISION_MAX).contains(it))
        };
        let kind = match (word, &words.map(number).collect::<Option<Vec<i64>>>()?[..]) {
            ("base", &[revision]) => Kind::Base { revision },
            ("changes", &[first, last]) if first <= last => Kind::Changes { first, last },
            ("point", &[revision]) => Kind::Point { revision },
            ("users", &[revision, flag]) => Kind::Users(AuthStamp {
                revision: revision.unsigned_abs(),
                is_enabled: flag == 1,
            }),
            ("verified", &[base, revision]) => Kind::Verified { base, revision },
            ("mismatch", &[base, revision]) => Kind::Mismatch { base, revision },
            _ => return None,
        };
        let name = Self {
            history: history.parse().ok()?,
            kind,
            time: time.parse().ok()?,
            is_encrypted: !suffix.is_empty(),
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.time.strftime("%Y%m%dT%H%M%S%.3fZ");
        let suffix = if self.is_encrypted { ".age" } else { "" };
        write!(f, "{}/{}-{time}.zst{suffix}", self.history, self.kind)
    }
}

impl Serialize for HistoryId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl FromStr for HistoryId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.trim().trim_end_matches('/').split_once('-');
        let parsed = parts.and_then(|(number, cluster)| {
            Some(Self {
                number: number.parse().ok()?,
                cluster_id: u64::from_str_radix(cluster, 16).ok()?,
            })
        });
        parsed.ok_or(
            "expected a history as `raftery backup list` shows it, such as 0001-4e55fcf0a9ef9186",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_are_those_of_a_backup() {
        let name = |file: &str| Name::parse(&format!("0002-00000000000000ab/{file}"));
        for file in [
            "base-000000000007-20270105T100000.000Z.zst",
            "changes-000000000008-1000000000009-20270105T100000.120Z.zst.age",
            "point-000000000009-20270105T100000.001Z.zst",
            "users-000000000004-1-20270105T100000.000Z.zst",
            "verified-000000000007-000000000009-20270105T100000.000Z.zst",
            "mismatch-000000000007-000000000009-20270105T100000.000Z.zst",
        ] {
            assert_eq!(name(file).unwrap().history.cluster_id, 0xab, "{file}");
        }
        for file in [
            "base-7-20270105T100000.000Z.zst",
            "base-000000000007-20270105T100000.000Z.zst.bak",
            "changes-000000000009-000000000008-20270105T100000.000Z.zst",
            "point-9223372036854775807-20270105T100000.000Z.zst",
            "notes.txt",
        ] {
            assert_eq!(name(file), None, "{file}");
        }
    }
}
