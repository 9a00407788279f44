//! Decides which RaftUsers get access to a cluster, and to which keys.
//!
//! The result is part of the declaration of users. Doubt revokes nobody: a user that the leader already has loses its
//! access only for a reason that was observed.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

/// Members give a certificate with such a name no permission while authentication is off. No name in
/// `spec.auth.users` contains a colon.
const NAME_PREFIX: &str = "raftery:team:";
/// The placeholder in `spec.auth.raftUsers.prefix`.
pub const NAMESPACE_PLACEHOLDER: &str = "{namespace}";
/// The limits keep the declaration within one log entry, and leave room for other namespaces.
pub const USERS_PER_NAMESPACE_MAX: usize = 20;
/// The limit for all namespaces together.
pub const USERS_PER_CLUSTER_MAX: usize = 1000;
const PREFIXES_BYTES_MAX: usize = 1024;

/// A RaftUser that names the cluster.
#[derive(Clone, Debug, Default)]
pub struct Applicant {
    /// See [`user_name`].
    pub name: String,
    /// The namespace of the object.
    pub namespace: String,
    /// Older objects come first under the limits.
    pub created: Timestamp,
    /// Whether the cluster's selector matches the namespace. `None` if its labels are unknown.
    pub is_selected: Option<bool>,
    /// The requested prefixes for reads. If both lists are empty, the user gets its whole prefix.
    pub read: Vec<String>,
    /// The requested prefixes for writes.
    pub write: Vec<String>,
}

/// What the cluster offers.
#[derive(Clone, Debug, Default)]
pub struct Terms<'a> {
    /// `spec.auth.raftUsers.prefix`. `None` admits nobody.
    pub prefix: Option<&'a str>,
    /// Why no further user is admitted at present.
    pub obstacle: Option<String>,
    /// The names of the users that the leader has.
    pub declared: BTreeSet<&'a str>,
}

/// The decision about one RaftUser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The user is declared with these prefixes.
    Granted {
        /// The prefix of its namespace.
        prefix: String,
        /// What it may read.
        read: Vec<String>,
        /// What it may write.
        write: Vec<String>,
    },
    /// The user keeps the permissions that it has, because the operator cannot judge it.
    Kept,
    /// The user has no access.
    Refused {
        /// The reason of the condition `Ready`.
        reason: &'static str,
        /// The cause and the remedy.
        message: String,
    },
}

/// Returns the name of a RaftUser in the cluster. `id` must differ for each object that ever exists.
pub fn user_name(namespace: &str, id: &str) -> String {
    format!("{NAME_PREFIX}{namespace}:{id}")
}

/// Returns the namespace in a [`user_name`], or `None` for the name of another user.
pub fn namespace_of(name: &str) -> Option<&str> {
    Some(name.strip_prefix(NAME_PREFIX)?.split_once(':')?.0)
}

/// Returns the verdicts by user name. `is_listed` tells whether `applicants` has all RaftUsers of a namespace.
pub fn admit(
    terms: &Terms<'_>,
    mut applicants: Vec<Applicant>,
    is_listed: impl Fn(&str) -> bool,
) -> BTreeMap<String, Verdict> {
    let unlisted = (terms.declared.iter()).filter(|name| {
        terms.prefix.is_some() && namespace_of(name).is_some_and(|it| !is_listed(it))
    });
    let mut verdicts =
        BTreeMap::from_iter(unlisted.map(|name| ((*name).to_owned(), Verdict::Kept)));
    // A newcomer never displaces a user.
    applicants.sort_by_cached_key(|it| {
        (
            !terms.declared.contains(&*it.name),
            it.created,
            it.name.clone(),
        )
    });
    let (mut total, mut counts) = (verdicts.len(), BTreeMap::<String, usize>::new());
    for applicant in applicants {
        let count = counts.entry(applicant.namespace.clone()).or_default();
        let mut verdict = judge(terms, &applicant);
        if !matches!(verdict, Verdict::Refused { .. }) {
            if *count < USERS_PER_NAMESPACE_MAX && total < USERS_PER_CLUSTER_MAX {
                (*count, total) = (*count + 1, total + 1);
            } else {
                verdict = refused(
                    "TooManyUsers",
                    format!(
                        "a RaftCluster admits {USERS_PER_NAMESPACE_MAX} RaftUsers of each namespace, and \
                     {USERS_PER_CLUSTER_MAX} in all. Delete one that is no longer needed"
                    ),
                );
            }
        }
        verdicts.insert(applicant.name, verdict);
    }
    verdicts
}

fn judge(terms: &Terms<'_>, applicant: &Applicant) -> Verdict {
    let (namespace, is_declared) = (
        &applicant.namespace,
        terms.declared.contains(&*applicant.name),
    );
    let prefix = match (terms.prefix, applicant.is_selected) {
        (Some(prefix), Some(true)) => prefix.replace(NAMESPACE_PLACEHOLDER, namespace),
        (Some(_), None) if is_declared => return Verdict::Kept,
        (Some(_), None) => {
            return refused(
                "Pending",
                format!("the operator cannot read the labels of the namespace {namespace} yet"),
            );
        }
        (None, _) | (_, Some(false)) => {
            return refused(
                "NotAdmitted",
                format!(
                    "the RaftCluster does not admit the namespace {namespace}. Ask its owner to select it in \
                 spec.auth.raftUsers.namespaceSelector"
                ),
            );
        }
    };
    let (mut read, mut write) = (applicant.read.clone(), applicant.write.clone());
    if read.is_empty() && write.is_empty() {
        (read, write) = (vec![prefix.clone()], vec![prefix.clone()]);
    }
    let asked = || read.iter().chain(&write);
    if let Some(outside) = asked().find(|it| !it.starts_with(&prefix)) {
        return refused(
            "OutsidePrefix",
            format!(
                "{outside:?} is not below {prefix}, the prefix of this namespace. Correct spec.read and spec.write, or \
             remove both to get the whole prefix"
            ),
        );
    }
    if asked().map(String::len).sum::<usize>() > PREFIXES_BYTES_MAX {
        return refused(
            "InvalidSpec",
            format!(
                "spec.read and spec.write have more than {PREFIXES_BYTES_MAX} bytes. Use fewer or shorter prefixes"
            ),
        );
    }
    match terms.obstacle.as_ref().filter(|_| !is_declared) {
        Some(why) => refused(
            "Pending",
            format!("the RaftCluster admits no new user yet: {why}"),
        ),
        None => Verdict::Granted {
            prefix,
            read,
            write,
        },
    }
}

fn refused(reason: &'static str, message: String) -> Verdict {
    Verdict::Refused { reason, message }
}

/// By user name, each with the generation of the RaftUser that was judged.
pub type Verdicts = BTreeMap<String, (Option<i64>, Verdict)>;
