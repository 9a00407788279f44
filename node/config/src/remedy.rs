//! Writes the steps that end a fault, so that they work as printed.

use std::fmt;
use std::path::Path;

/// If the data directory contains this file, the next start moves the member's data into a subdirectory.
pub const SET_ASIDE_FILE: &str = "set-data-aside";
/// Contains the lineage that `--force-new-cluster` has begun and its bump, as long as the node is started
/// with this flag. Otherwise each start with the flag would remove the members that have joined since.
pub const FORCED_LINEAGE_FILE: &str = "forced-lineage";
/// A remedy that can lose writes must not use their revisions again.
pub const BUMP_FLAG: &str = "--bump-revision=1000000000";

/// Numbered steps for a member that no operator manages. Commands stand in backticks. How a member is stopped and
/// started depends on its service manager, so those steps only name it.
///
/// ```text
/// To start empty: (1) run `mv /var/lib/etcd /var/lib/etcd.old`; (2) start m1 with `--initial-cluster-state=existing`.
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub struct Remedy {
    goal: String,
    steps: Vec<String>,
}

impl Remedy {
    /// `goal` completes the words "To ...".
    pub fn to(goal: impl Into<String>) -> Self {
        Self {
            goal: goal.into(),
            steps: Vec::new(),
        }
    }

    /// Adds a shell command, whose words must be quoted already.
    pub fn run(self, command: impl fmt::Display) -> Self {
        self.step(format!("run `{command}`"))
    }

    /// Adds a step that stops the members with these names.
    pub fn stop<S: AsRef<str>>(self, names: impl IntoIterator<Item = S>) -> Self {
        self.step(format!("stop {}", list(names)))
    }

    /// Adds a step that starts the members with these names, with their usual settings.
    pub fn start<S: AsRef<str>>(self, names: impl IntoIterator<Item = S>) -> Self {
        self.step(format!("start {}", list(names)))
    }

    /// Adds a step that starts a member with flags that add to its usual settings, or replace some of them.
    pub fn start_with(self, name: &str, flags: impl fmt::Display) -> Self {
        self.step(format!("start {name} with `{flags}`"))
    }

    /// Adds the step after which a member's next start moves its data and its log aside.
    pub fn set_data_aside(self, data_dir: &Path) -> Self {
        let file = shell_path(&data_dir.join(SET_ASIDE_FILE));
        self.run(format!("touch {file}"))
    }

    /// Adds the steps that let a stopped member continue alone. `data_dir` is empty if it is unknown.
    pub fn force_new_cluster(mut self, name: &str, data_dir: &Path) -> Self {
        if !data_dir.as_os_str().is_empty() {
            let file = shell_path(&data_dir.join(FORCED_LINEAGE_FILE));
            self = self.run(format!("rm -f {file}"));
        }
        self.start_with(name, format!("--force-new-cluster {BUMP_FLAG}"))
    }

    fn step(mut self, step: String) -> Self {
        self.steps.push(step);
        self
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "To {}:", self.goal)?;
        for (step, number) in self.steps.iter().zip(1..) {
            let end = if number == self.steps.len() { '.' } else { ';' };
            write!(f, " ({number}) {step}{end}")?;
        }
        Ok(())
    }
}

fn list<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    Vec::from_iter(names.into_iter().map(|name| name.as_ref().to_owned())).join(", ")
}

/// Returns a text as one word for bash, zsh and fish.
#[must_use]
pub fn shell_quote(text: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(text);
    quoted.expect("only NUL is ever refused").into_owned()
}

/// Returns a path as one word of a command that works in any directory.
#[must_use]
pub fn shell_path(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    // This drops a trailing slash, so that callers can append a suffix.
    shell_quote(&absolute.components().as_path().to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remedy_numbers_its_steps_and_quotes_paths() {
        let directory = shell_path(Path::new("/my data/"));
        let remedy = Remedy::to("start empty")
            .stop(["a", "b"])
            .run(format!("mv {directory} {directory}.old"))
            .start_with("a", "--force-new-cluster")
            .start(["b"]);
        assert_eq!(
            remedy.to_string(),
            "To start empty: (1) stop a, b; (2) run `mv '/my data' '/my data'.old`; \
             (3) start a with `--force-new-cluster`; (4) start b."
        );
    }
}
