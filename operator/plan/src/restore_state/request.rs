//! The annotation `raftery.dev/restore`.

use std::str::FromStr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::ids::Lineage;

const TEXT_BYTES_MAX: usize = 256;

/// A person's request to replace the data of a cluster with that of its backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    /// The annotation without `dry-run`, `discard` and `cancel`. Each key is handled once.
    pub key: String,
    /// The lineage that should end.
    pub lineage: Lineage,
    /// The state to restore.
    pub point: Point,
    /// Stop after the proof.
    pub is_dry_run: bool,
    /// Give up the old data if its last write cannot be stored.
    pub discards: bool,
    /// Keep the old data after all.
    pub cancels: bool,
}

/// A state in a backup. Without a revision and a time, it is the newest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are the options of `backup restore`")]
pub struct Point {
    pub history: Option<String>,
    pub revision: Option<i64>,
    pub time: Option<Timestamp>,
}

impl FromStr for Request {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("it is longer than {TEXT_BYTES_MAX} bytes"));
        }
        let mut parts = text.split(',').map(str::trim);
        let first = parts.next().unwrap_or_default();
        let lineage = first.parse().map_err(|_| {
            format!("it must begin with status.lineage, up to a comma, but begins with {first:?}")
        })?;
        let mut request = Self {
            key: first.to_owned(),
            lineage,
            point: Point::default(),
            is_dry_run: false,
            discards: false,
            cancels: false,
        };
        for part in parts {
            match part {
                "dry-run" => request.is_dry_run = true,
                "discard" => request.discards = true,
                "cancel" => request.cancels = true,
                _ => {
                    (request.point.read(part)).map_err(|rule| format!("{part:?} {rule}"))?;
                    request.key = format!("{},{part}", request.key);
                }
            }
        }
        Ok(request)
    }
}

impl Point {
    /// Advice repeats the key in a command, so no part may mean anything to a shell.
    fn read(&mut self, part: &str) -> Result<(), &'static str> {
        let is_plain = |text: &str| {
            text.chars()
                .all(|it| it.is_ascii_alphanumeric() || "+-.:_".contains(it))
        };
        match part.split_once('=') {
            Some(("time" | "revision", _)) if self.time.is_some() || self.revision.is_some() => {
                return Err("must not follow another time or revision");
            }
            Some(("history", _)) if self.history.is_some() => {
                return Err("must not follow another history");
            }
            Some(("time", text)) => {
                let time = text.parse().ok().filter(|_| is_plain(text));
                self.time = Some(time.ok_or("must have a time such as 2027-01-05T10:00:00Z")?);
            }
            Some(("revision", text)) => {
                let revision = text.parse().ok().filter(|it| *it > 0);
                self.revision = Some(revision.ok_or("must have a number above 0")?);
            }
            Some(("history", text)) => {
                let parts = text.split_once('-').filter(|(number, cluster)| {
                    number.parse::<u32>().is_ok() && u64::from_str_radix(cluster, 16).is_ok()
                });
                parts.ok_or("must have a history such as 0001-4e55fcf0a9ef9186")?;
                self.history = Some(text.to_owned());
            }
            Some(("id", text)) if is_plain(text) => {}
            Some(("id", _)) => return Err("must only have letters, digits and + - . : _"),
            Some(_) | None => {
                return Err(
                    "is none of time=, revision=, history=, id=, dry-run, discard and cancel",
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_leaves_out_the_words_that_steer() {
        let request: Request = "1f, dry-run, revision=7,id=a,discard\n".parse().unwrap();
        assert_eq!(request.key, "1f,revision=7,id=a");
        assert_eq!((request.lineage.0, request.point.revision), (31, Some(7)));
        assert!(request.is_dry_run && request.discards && !request.cancels);
    }

    #[test]
    fn a_typing_error_never_restores_something_else() {
        for (text, error) in [
            ("", "status.lineage"),
            ("1f@time=2027-01-05T10:00:00Z", "status.lineage"),
            ("1f,dryrun", "is none of"),
            ("1f,", "is none of"),
            ("1f,time=2027-01-05T10:00:00", "must have a time"),
            ("1f,revision=0", "above 0"),
            ("1f,revision=3,time=2027-01-05T10:00:00Z", "another time"),
            ("1f,history=1", "must have a history"),
            ("1f,id=a b", "letters"),
        ] {
            let found = text.parse::<Request>().unwrap_err();
            assert!(found.contains(error), "{text}: {found}");
        }
    }
}
