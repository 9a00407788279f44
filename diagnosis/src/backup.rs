//! Diagnoses a backup from the status that its process reports.

use jiff::{SignedDuration, Timestamp};
use raftery_config::shell_quote;
use serde::Deserialize;

use crate::finding::{Finding, Level};

/// These two are the limits of the alert RafteryBackupUnverified.
const VERIFIED_AGE_MAX: SignedDuration = SignedDuration::from_hours(48);
const FIRST_VERIFICATION_WITHIN: SignedDuration = SignedDuration::from_hours(1);

/// The parts of a backup's `/status` that the diagnosis uses.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    recoverable_from: Option<String>,
    recoverable_until: Option<String>,
    verified_at: Option<String>,
    lag_seconds: Option<f64>,
    current: bool,
    errors: Vec<String>,
    fork: Option<serde::de::IgnoredAny>,
}

/// `status` is the response of the process at `url`, or the reason why there is none.
pub fn judge_backup(url: &str, status: Result<BackupStatus, String>, now: Timestamp) -> Finding {
    let command = format!("`curl {}`", shell_quote(&format!("{url}/status")));
    let status = match status {
        Ok(status) => status,
        Err(cause) => {
            let text = format!(
                "{url}: {cause}. No new writes are backed up unless `raftery backup run` is running. Check it with {command}."
            );
            return Finding::new(Level::Bad, "Unreachable", text).with_runbook("RafteryBackupDown");
        }
    };
    let (from, verified_at) = (status.recoverable_from, status.verified_at);
    let mut sentences = Vec::from_iter(status.errors.iter().map(|error| format!("{error}.")));
    let range = from.as_ref().zip(status.recoverable_until);
    sentences.extend(
        range.map(|(from, until)| {
            format!("It can be restored to any time from {from} until {until}.")
        }),
    );
    sentences
        .extend((verified_at.as_ref()).map(|at| format!("The last test restore was at {at}.")));
    let (level, title, runbook) = match status.lag_seconds {
        _ if status.fork.is_some() => (Level::Bad, "Forked".to_owned(), "RafteryBackupForked"),
        _ if !status.errors.is_empty() => {
            (Level::Bad, "Failing".to_owned(), "RafteryBackupFailing")
        }
        None => (
            Level::Warning,
            "Nothing can be restored yet".to_owned(),
            "RafteryBackupBehind",
        ),
        Some(lag) if !status.current => (
            Level::Warning,
            format!("Not current: {lag:.0} s behind"),
            "RafteryBackupBehind",
        ),
        Some(lag) => {
            let current = || {
                Finding::new(
                    Level::Good,
                    format!("{lag:.0} s behind"),
                    sentences.join(" "),
                )
            };
            return unverified_backup(from.as_deref(), verified_at.as_deref(), now, &command)
                .unwrap_or_else(current);
        }
    };
    sentences.push(format!("{command} shows its progress."));
    Finding::new(level, title, sentences.join(" ")).with_runbook(runbook)
}

/// Returns a finding if a test restore is overdue. The times are those of the backup's status, and `command` shows more.
#[must_use]
pub fn unverified_backup(
    recoverable_from: Option<&str>,
    verified_at: Option<&str>,
    now: Timestamp,
    command: &str,
) -> Option<Finding> {
    let (since, limit) = match verified_at {
        Some(at) => (at, VERIFIED_AGE_MAX),
        None => (recoverable_from?, FIRST_VERIFICATION_WITHIN),
    };
    (now.duration_since(since.parse().ok()?) > limit).then(|| {
        let text = format!(
            "No test restore has confirmed the backup since {since}. Look for errors with {command}, and check its scratch space."
        );
        Finding::new(Level::Warning, "Not verified", text).with_runbook("RafteryBackupUnverified")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_backup_says_whether_it_is_current() {
        for (mut status, expected) in [
            (json!({"lagSeconds": 900, "current": true}), Level::Good),
            (json!({"lagSeconds": 9, "current": false}), Level::Warning),
        ] {
            status["errors"] = json!([]);
            let parsed = BackupStatus::deserialize(&status).unwrap();
            let finding = judge_backup("http://backup", Ok(parsed), Timestamp::UNIX_EPOCH);
            assert_eq!(finding.level, expected, "{status}");
        }
    }
}
