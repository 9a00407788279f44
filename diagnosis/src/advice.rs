//! Writes the commands that findings suggest, so that they work as printed.

use raftery_client::prefix_pattern;
use raftery_config::shell_quote;

use crate::text::escape_key;

/// How the user's command line reaches a cluster.
#[derive(Clone, Debug, Default)]
pub struct Invocation {
    /// `None` for a cluster at endpoints.
    pub raft_cluster: Option<RaftClusterName>,
    /// The options for Kubernetes or TLS, quoted for a shell, each after a space.
    pub options: String,
    /// The user who must log in, unless an environment variable names that user.
    pub user: Option<String>,
}

/// A RaftCluster as a command line names it.
#[derive(Clone, Debug)]
pub struct RaftClusterName {
    /// `raftery` or `kubectl raftery`.
    pub program: &'static str,
    /// The name of the RaftCluster.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
}

/// A next step that has a command.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// Lists the verdicts on the member with this name or ID.
    ExplainScore(&'a str),
    /// Collects the evidence of an incident.
    Report,
    /// Opens the console.
    OpenConsole,
    /// Shows the largest prefixes.
    ShowUsage,
    /// Follows the status.
    Watch,
    /// Discards the history before this revision.
    Compact(i64),
    /// Brings back the keys that had this prefix at this revision.
    Rewind(&'a [u8], i64),
    /// Saves the data of the member with this name into this file.
    SaveSnapshotOf(&'a str, &'a str),
}

impl Invocation {
    /// Returns the command in backticks. `address` is the member that receives it, unless this is a RaftCluster.
    #[must_use]
    pub fn command(&self, step: Step<'_>, address: &str) -> String {
        let (verb, argument) = match step {
            Step::ExplainScore(member) => ("ledger why", Some(shell_quote(member))),
            Step::Report => ("report", None),
            Step::OpenConsole => ("console", None),
            Step::ShowUsage => ("usage", None),
            Step::Watch => ("status", Some("--watch".to_owned())),
            Step::Compact(revision) => ("compact", Some(revision.to_string())),
            Step::Rewind(prefix, revision) => {
                let keys = match prefix.ends_with(b"/") {
                    true => format!("--prefix={}", shell_quote(&escape_key(prefix))),
                    false => format!("--match={}", shell_quote(&prefix_pattern(prefix))),
                };
                ("rewind", Some(format!("{keys} --revision {revision}")))
            }
            Step::SaveSnapshotOf(member, file) if self.raft_cluster.is_some() => {
                let (file, member) = (shell_quote(file), shell_quote(member));
                ("snapshot save", Some(format!("{file} --member {member}")))
            }
            Step::SaveSnapshotOf(_, file) => {
                let (file, address) = (shell_quote(file), shell_quote(address));
                let options = self.options_with_user(true);
                return format!("`raftery snapshot save {file} --member {address}{options}`");
            }
        };
        // The ledger needs no login.
        let logs_in = !matches!(step, Step::ExplainScore(_));
        let name_flag = match step {
            Step::Compact(_) => "--cluster ",
            _ => "",
        };
        self.write((verb, name_flag), argument.as_deref(), logs_in, address)
    }

    /// Returns the command that ends the trial period after an upgrade.
    pub(crate) fn finalize_command(&self, address: &str) -> String {
        self.write(("upgrade", ""), Some("--finalize"), true, address)
    }

    /// Returns the command that lets copied volumes vote without the absent members.
    pub(crate) fn accept_loss_command(&self, addresses: &str) -> String {
        self.write(("accept-loss", ""), None, true, addresses)
    }

    /// Returns the command that changes only the size of a quota rule.
    pub(crate) fn resize_quota_command(&self, rule: &str, size: &str, address: &str) -> String {
        let arguments = format!("{} --size {size}", shell_quote(rule));
        self.write(("quota set", "--cluster "), Some(&arguments), true, address)
    }

    /// Returns `raftery member` with these arguments as a step of a remedy, which has no backticks.
    pub(crate) fn member_command(&self, arguments: &str, address: &str) -> String {
        let (address, options) = (shell_quote(address), self.options_with_user(true));
        format!("raftery member {arguments} --endpoint {address}{options}")
    }

    /// The same for etcdctl, which refuses `--endpoints` if the shell has exported the variable.
    pub(crate) fn etcdctl_command(&self, arguments: &str, address: &str) -> String {
        let (address, options) = (shell_quote(address), self.options_with_user(true));
        format!("ETCDCTL_ENDPOINTS={address} etcdctl {arguments}{options}")
    }

    fn options_with_user(&self, logs_in: bool) -> String {
        let user = self.user.as_ref().filter(|_| logs_in);
        let user = user.map(|it| format!(" --user {}", shell_quote(it)));
        format!("{}{}", self.options, user.unwrap_or_default())
    }

    /// `name_flag` precedes the name of a RaftCluster.
    fn write(
        &self,
        (verb, name_flag): (&str, &str),
        argument: Option<&str>,
        logs_in: bool,
        address: &str,
    ) -> String {
        let argument = argument.map(|it| format!(" {it}")).unwrap_or_default();
        let options = self.options_with_user(logs_in);
        let Some(cluster) = &self.raft_cluster else {
            let address = shell_quote(address);
            return format!("`raftery {verb}{argument} --endpoint {address}{options}`");
        };
        format!(
            "`{} {verb} {name_flag}{}{argument} -n {}{options}`",
            cluster.program,
            shell_quote(&cluster.name),
            shell_quote(&cluster.namespace)
        )
    }
}
