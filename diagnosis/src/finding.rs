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
#[serde(rename_all = "camelCase")]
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
    /// The names of the members that it concerns.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The name of its cause among the reasons of the ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The time since it began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_seconds: Option<u64>,
    /// The start of `text`, if that is followed by `remedy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<String>,
    /// The end of `text`, which says what to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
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
            members: Vec::new(),
            cause: None,
            age_seconds: None,
            evidence: None,
            remedy: None,
        }
    }

    /// Refers to the runbook with this heading.
    #[must_use]
    pub fn with_runbook(mut self, heading: &'static str) -> Self {
        self.runbook = Some(heading);
        self
    }

    pub(crate) fn with_cause(mut self, reason: &str, age_ms: Option<u64>) -> Self {
        self.cause = Some(reason.to_owned());
        self.age_seconds = age_ms.map(|ms| ms / 1_000);
        self
    }

    /// Appends the remedy to the text, which then counts as the evidence.
    pub(crate) fn with_remedy(mut self, remedy: &str) -> Self {
        if !remedy.is_empty() {
            let text = format!("{} {remedy}", self.text);
            self.evidence = Some(std::mem::replace(&mut self.text, text));
            self.remedy = Some(remedy.to_owned());
        }
        self
    }

    /// Turns a member's state, or that of a link, into a finding whose title names these members.
    pub(crate) fn about(mut self, members: &[&str]) -> Self {
        let title = self.title.to_lowercase().replace("cpu", "CPU");
        self.title = format!("{}: {title}", members.join(" and "));
        self.members = Vec::from_iter(members.iter().map(|it| (*it).to_owned()));
        self
    }

    pub(crate) fn is_caused_by(&self, reason: &str) -> bool {
        self.cause.as_deref() == Some(reason)
    }
}
