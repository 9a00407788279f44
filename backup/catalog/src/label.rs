//! Labels say who writes a history, and how it relates to others. They are tiny objects in its directory whose
//! names say all, so reading them needs no key. They are what format 2 adds; readers of format 1 pass over them.
//!
//! ```text
//! 0002-CLUSTER/claim-TOKEN                          a process is about to write the labels with this hash
//!              owner-NAMESPACE=NAME
//!              gap-ROUND-HISTORY-REVISION           a link to another history; each `Bond` has its word
//!              seed-FROM-TO                         the restore with which the first of its ancestors began
//!              writer-LINEAGE-SECONDS               follows these, and puts the links into effect
//!              start-REVISION                       each process that begins the history stores the changes after it
//!              settings-ROUND-RETENTION-INTERVAL    format 6: durations in milliseconds; the highest round counts
//!              intents/keys-REVISION-DIGEST-TOKEN   format 3: a process is about to store this state of the keys
//!              intents/users-STAMP-DIGEST-TOKEN     the same for users and roles
//! ```

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::Serialize;

use crate::intent::{Intent, Subject};
use crate::name::HistoryId;

/// With the rest of its label, an owner fits into the name of a file.
const OWNER_BYTES_MAX: usize = 200;

/// Names whose data a history is, across restores: `NAMESPACE/NAME` of a RaftCluster, or any other name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, derive_more::Display)]
pub struct Owner(String);

/// The relation of a history to another one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub enum Bond {
    /// The same cluster has gone on, but the revisions in between couldn't be read. Only this lets the other expire.
    Gap,
    /// The cluster has the other's data, by a restore, a recovery or a copy.
    Successor,
    /// The other has no labels, and only its revisions suggest that it was restored.
    Inferred,
    /// The cluster lacks writes of the other, or nothing shows that it has them.
    Fork,
    /// A person has preferred this history to the other, which need not be a parent.
    Chosen,
}

/// Says that a history takes the place of another one up to a revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct Link {
    /// The other history.
    pub history: HistoryId,
    /// If the other has later revisions, it remains a candidate for a restore.
    pub revision: i64,
    /// The reason.
    pub bond: Bond,
    /// Counts the choices that people had made by then. A later choice of the other history voids the link.
    #[serde(skip)]
    pub round: u32,
}

/// A jump of a cluster's revision that a restore may have caused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Raise {
    /// The restored revision. A restore through a file doesn't keep it.
    pub from: Option<i64>,
    /// The cluster's first revision.
    pub to: i64,
}

/// The settings of a history's writer that must outlast its process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StoredSettings {
    /// Counts the changes of these settings within a history.
    pub round: u32,
    /// The retention period of a process that names none.
    pub retention: Duration,
    /// The time between two recovery points.
    pub interval: Duration,
}

/// One fact about a history. Labels are written in their order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the table above explains them")]
pub enum Label {
    Claim(u64),
    Owner(Owner),
    Link(Link),
    Seed(Raise),
    Writer {
        /// 0: the cluster has none, like etcd.
        lineage: u64,
        /// When the cluster was first backed up, in seconds since 1970.
        since: u64,
    },
    Start(i64),
    Settings(StoredSettings),
    Intent(Intent),
}

const BONDS: [(Bond, &str); 5] = [
    (Bond::Gap, "gap"),
    (Bond::Successor, "successor"),
    (Bond::Inferred, "inferred"),
    (Bond::Fork, "fork"),
    (Bond::Chosen, "chosen"),
];

impl Label {
    /// The contents of the labels of format 2. Tools that copy buckets may drop empty objects.
    pub const TEXT: &str = "A label of a Raftery backup, format 2.\n";

    /// A claim that no process makes. It contests a directory, so that the next history begins in another one.
    pub const ABANDONED: Self = Self::Claim(0);

    /// Returns the contents of this label. Those of later formats are empty, because readers of format 2 ignore only empty objects.
    #[must_use]
    pub fn text(&self) -> &'static str {
        match self {
            Self::Settings(_) | Self::Intent(_) => "",
            _ => Self::TEXT,
        }
    }

    /// Returns the name of this label of a history, below the backup's URL.
    #[must_use]
    pub fn path(&self, history: HistoryId) -> String {
        format!("{history}/{self}")
    }

    /// Returns `None` for every text that [`Label::path`] doesn't return.
    #[must_use]
    pub fn parse(path: &str) -> Option<(HistoryId, Self)> {
        let (history, file) = path.split_once('/')?;
        let (word, rest) = file.split_once('-')?;
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let label = match (word, &Vec::from_iter(rest.split('-'))[..]) {
            ("claim", [token]) => Self::Claim(hex(token)?),
            ("owner", _) => Self::Owner(rest.replace('=', "/").parse().ok()?),
            ("seed", [from, to]) => Self::Seed(Raise {
                from: Some(from.parse().ok()?).filter(|from| *from > 0),
                to: to.parse().ok()?,
            }),
            ("writer", [lineage, since]) => Self::Writer {
                lineage: hex(lineage)?,
                since: since.parse().ok()?,
            },
            ("start", [revision]) => Self::Start(revision.parse().ok()?),
            ("settings", [round, retention, interval]) => Self::Settings(StoredSettings {
                round: round.parse().ok()?,
                retention: Duration::from_millis(retention.parse().ok()?),
                interval: Duration::from_millis(interval.parse().ok()?),
            }),
            ("intents/keys" | "intents/users", [position, digest, token]) => Self::Intent(Intent {
                subject: match word {
                    "intents/keys" => Subject::Keys,
                    _ => Subject::Users,
                },
                position: position.parse().ok()?,
                digest: hex(digest)?,
                token: hex(token)?,
            }),
            (_, [round, number, cluster, revision]) => Self::Link(Link {
                history: format!("{number}-{cluster}").parse().ok()?,
                revision: revision.parse().ok()?,
                bond: BONDS.iter().find(|(_, known)| *known == word)?.0,
                round: round.parse().ok()?,
            }),
            _ => return None,
        };
        let history = history.parse().ok()?;
        (label.path(history) == path).then_some((history, label))
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim(token) => write!(f, "claim-{token:016x}"),
            Self::Owner(owner) => write!(f, "owner-{}", owner.0.replace('/', "=")),
            Self::Link(link) => {
                let word = BONDS[link.bond as usize].1;
                write!(
                    f,
                    "{word}-{}-{}-{}",
                    link.round, link.history, link.revision
                )
            }
            Self::Seed(raise) => write!(f, "seed-{}-{}", raise.from.unwrap_or(0), raise.to),
            Self::Writer { lineage, since } => write!(f, "writer-{lineage:016x}-{since}"),
            Self::Start(revision) => write!(f, "start-{revision}"),
            Self::Settings(it) => {
                let (retention, interval) = (it.retention.as_millis(), it.interval.as_millis());
                write!(f, "settings-{}-{retention}-{interval}", it.round)
            }
            Self::Intent(intent) => write!(f, "{intent}"),
        }
    }
}

impl Link {
    /// All clusters begin at revision 1, so only a history without writes is covered.
    pub(crate) fn fork(history: HistoryId, round: u32) -> Self {
        Self {
            history,
            revision: 1,
            bond: Bond::Fork,
            round,
        }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { history, .. } = self;
        match self.bond {
            Bond::Gap => write!(f, "continues {history} after a gap"),
            Bond::Successor | Bond::Inferred => write!(f, "follows {history}"),
            Bond::Fork => write!(f, "doesn't continue {history}"),
            Bond::Chosen => write!(f, "was chosen over {history}"),
        }
    }
}

impl FromStr for Owner {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        // Azure and Windows shares drop a final dot of a name.
        let is_valid = text.len() <= OWNER_BYTES_MAX
            && text.ends_with(|it: char| it.is_ascii_alphanumeric())
            && text
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || "._-/".contains(it));
        is_valid.then(|| Self(text.to_owned())).ok_or(
            "expected a name such as shop/kv: up to 200 letters, digits and . _ - /, ending with a letter or digit",
        )
    }
}

/// FNV-1a. Its values are stored, so it can't be the standard library's hash.
pub(crate) fn stable_hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_names_are_labels() {
        let parse = |file: &str| Label::parse(&format!("0002-00000000000000ab/{file}"));
        let links = BONDS.map(|(_, word)| format!("{word}-3-0001-00000000000000ab-17"));
        let others = [
            "claim-00000000000000ff",
            "owner-my-shop=kv.1",
            "seed-0-1000000007",
            "writer-0000000000000000-9",
            "start-17",
            "settings-2-604800000-10000",
            "intents/keys-0000000000000000017-00000000000000ff-0000000000000001",
            "intents/users-0000000000000000009-00000000000000ff-0000000000000001",
        ];
        for file in links.iter().map(String::as_str).chain(others) {
            assert_eq!(parse(file).unwrap().1.to_string(), file);
        }
        for file in [
            "claim-ff",
            "owner-",
            "owner-a/b",
            "owner-a b",
            "seed-1",
            "gap-1-1-ab-17",
            "notes-1",
        ] {
            assert_eq!(parse(file), None, "{file}");
        }
    }
}
