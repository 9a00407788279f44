//! A finding, and the findings that others contribute.

use serde::Serialize;

/// The view of an operator, or of a backup.
#[derive(Clone, Debug, Default)]
pub struct Supervision {
    /// An operator replaces members that fail. Its view is of use even if no member answers.
    pub has_operator: bool,
    /// The operator's last word is that clients can write.
    pub is_writable: bool,
    /// The advice for a member that doesn't answer. If it is empty, the findings give the commands.
    pub remedy: &'static str,
    /// Its problems and advice.
    pub findings: Vec<Finding>,
    /// `None` if no backup is known.
    pub backup: Option<Finding>,
}

/// A fact for people.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// How bad it is.
    pub level: Level,
    /// The fact, in a few words.
    pub title: String,
    /// Its evidence, and what to do. Commands stand in backticks.
    pub text: String,
    /// The heading of its runbook in the manual.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runbook: Option<&'static str>,
}

/// How bad a fact is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Level {
    /// As it should be.
    Good,
    /// Neither good nor bad.
    Plain,
    /// It needs attention.
    Warning,
    /// Clients are affected, or data is at risk.
    Bad,
}

impl Finding {
    /// Creates a finding.
    pub fn new(level: Level, title: impl Into<String>, text: impl Into<String>) -> Self {
        let (title, text) = (title.into(), text.into());
        Self {
            level,
            title,
            text,
            runbook: None,
        }
    }

    /// Refers to the runbook with this heading.
    #[must_use]
    pub fn with_runbook(mut self, heading: &'static str) -> Self {
        self.runbook = Some(heading);
        self
    }
}
