//! Keeps the collection that gives member IDs their names.
//!
//! Batches contain no names, so these documents can't be derived from the ledger, and have no hash.
//! Each leader instead compares what it knows with what is stored. An update never erases a name or
//! shortens a time span, so it is safe for a leader that knows less than an earlier one. The export
//! needs none of this, and every problem is only a warning.

use std::collections::{BTreeMap, BTreeSet};

use mongodb::bson::{DateTime, Document, doc};
use mongodb::options::ReadConcern;
use raftery_behaviour::MemberId;
use raftery_ledger::LedgerRow;

use crate::archive::{Archive, read_all};
use crate::document::date;
use crate::error::{ExportError, with_causes};

/// Name of the collection with one document for each member of each lineage.
pub const MEMBERS_COLLECTION: &str = "members";
/// The name of a cluster that has none. It is the default of `--initial-cluster-token`.
const CLUSTER_DEFAULT: &str = "etcd-cluster";

/// What a node knows about the members of its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// The cluster's name; `None` if this node was not told any.
    pub cluster: Option<String>,
    /// The names of the members, and of former members as far as the node remembers them.
    pub names: BTreeMap<MemberId, String>,
    /// All members that were removed.
    pub removed: BTreeSet<MemberId>,
}

/// A document of [`MEMBERS_COLLECTION`], without its `_id`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "the fields are documented in docs/reference/ledger.md"
)]
pub struct StoredMember {
    pub cluster: String,
    pub name: Option<String>,
    pub joined_at: Option<DateTime>,
    pub left_at: Option<DateTime>,
}

type StoredMembers = BTreeMap<MemberId, StoredMember>;

/// The state of [`MEMBERS_COLLECTION`] over one connection.
#[derive(Debug, Default)]
pub(crate) enum MemberKeeper {
    /// The next update starts by reading the collection.
    #[default]
    Unread,
    Read(StoredMembers),
    /// Contains the warning. Updates pause until the keeper is `Unread` again.
    Failed(String),
}

impl MemberKeeper {
    /// Call this after `rows` are stored. `is_caught_up` says that no further batch waits for export.
    pub(crate) async fn update(
        &mut self,
        archive: &Archive,
        roster: &Roster,
        rows: &[LedgerRow],
        is_caught_up: bool,
    ) {
        let stored = match std::mem::take(self) {
            Self::Unread => archive.members().await,
            Self::Read(stored) => Ok(stored),
            failed @ Self::Failed(_) => {
                *self = failed;
                return;
            }
        };
        let update = async {
            let mut stored = stored?;
            for (id, wanted) in outdated(&stored, roster, rows, is_caught_up) {
                stored.insert(id, archive.write_member(id, wanted, rows).await?);
            }
            Ok(stored)
        };
        *self = (update.await).map_or_else(|error| Self::Failed(warning(&error)), Self::Read);
    }

    pub(crate) fn warning(&self) -> Option<String> {
        match self {
            Self::Unread | Self::Read(_) => None,
            Self::Failed(warning) => Some(warning.clone()),
        }
    }
}

/// A document that must be written.
#[derive(Debug)]
struct Wanted {
    /// The times are still the stored ones.
    member: StoredMember,
    has_left: bool,
}

/// Returns the documents that are missing or no longer right. There are none while the membership
/// stays the same.
fn outdated(
    stored: &StoredMembers,
    roster: &Roster,
    rows: &[LedgerRow],
    is_caught_up: bool,
) -> Vec<(MemberId, Wanted)> {
    let verdicts = rows.iter().flat_map(|row| &row.batch.verdicts);
    let judged: BTreeSet<MemberId> = verdicts.map(|verdict| verdict.member).collect();
    let stored_cluster = stored.values().map(|old| old.cluster.as_str()).next();
    let cluster = roster.cluster.as_deref().or(stored_cluster);
    let wanted = |id: &MemberId| {
        let old = stored.get(id).cloned().unwrap_or_default();
        let name = roster.names.get(id).filter(|name| !name.is_empty());
        let member = StoredMember {
            cluster: cluster.unwrap_or(CLUSTER_DEFAULT).to_owned(),
            name: name.or(old.name.as_ref()).cloned(),
            ..old
        };
        // A backlog may still contain the member's last verdict.
        let has_left = roster.removed.contains(id) && (is_caught_up || old.left_at.is_some());
        let is_outdated = stored.get(id) != Some(&member)
            || (judged.contains(id) && (old.joined_at.is_none() || has_left))
            || (has_left && old.left_at.is_none());
        is_outdated.then_some((*id, Wanted { member, has_left }))
    };
    let all = stored.keys().chain(roster.names.keys()).chain(&judged);
    let all: BTreeSet<&MemberId> = all.collect();
    all.into_iter().filter_map(wanted).collect()
}

fn warning(error: &ExportError) -> String {
    let why = match error {
        // The server's text differs for each request.
        ExportError::Auth { .. } => format!(
            "access is denied; grant the user the actions find, insert and update on the \
             collection {MEMBERS_COLLECTION}"
        ),
        other => with_causes(other),
    };
    format!("the names of members are not exported: {why}")
}

impl Archive {
    /// Returns the current and former members of this lineage.
    ///
    /// # Errors
    /// If MongoDB does not respond or returns an error.
    pub async fn members(&self) -> Result<BTreeMap<MemberId, StoredMember>, ExportError> {
        let bound = |member: &str| doc! { "lineage": self.lineage(), "member": member };
        let target = self.collection(MEMBERS_COLLECTION);
        // IDs are hexadecimal, so all of them sort before "g".
        let find = target
            .find(doc! { "_id": { "$gte": bound(""), "$lt": bound("g") } })
            .read_concern(ReadConcern::majority());
        let found = self.run(async { read_all(find.await?).await }).await?;
        let decode = |document: &Document| {
            let id = document.get_document("_id").ok()?.get_str("member").ok()?;
            let member = StoredMember {
                cluster: document.get_str("cluster").ok()?.to_owned(),
                name: document.get_str("name").ok().map(str::to_owned),
                joined_at: document.get_datetime("joined_at").ok().copied(),
                left_at: document.get_datetime("left_at").ok().copied(),
            };
            Some((MemberId(u64::from_str_radix(id, 16).ok()?), member))
        };
        Ok(found.iter().filter_map(decode).collect())
    }

    /// Gives the members of this lineage their names in another one.
    pub(crate) async fn copy_members(&self, lineage: &str) -> Result<(), ExportError> {
        for (id, member) in self.members().await? {
            self.store_member(lineage, id, &member).await?;
        }
        Ok(())
    }

    /// Completes the times of a member, and stores it.
    async fn write_member(
        &self,
        id: MemberId,
        Wanted {
            mut member,
            has_left,
        }: Wanted,
        rows: &[LedgerRow],
    ) -> Result<StoredMember, ExportError> {
        let time = |row: &LedgerRow| date(row.batch.at_unix_ms);
        let judges = |row: &&LedgerRow| row.batch.verdicts.iter().any(|it| it.member == id);
        let mut times = self.verdict_times(id).await?;
        times.extend(rows.iter().filter(judges).map(time));
        member.joined_at = times.iter().copied().chain(member.joined_at).min();
        if has_left {
            let last = times.into_iter().chain(member.left_at).max();
            member.left_at = last.or_else(|| rows.last().map(time));
        }
        self.store_member(self.lineage(), id, &member).await?;
        Ok(member)
    }

    async fn store_member(
        &self,
        lineage: &str,
        id: MemberId,
        member: &StoredMember,
    ) -> Result<(), ExportError> {
        let mut names = doc! { "cluster": &member.cluster };
        if let Some(name) = &member.name {
            names.insert("name", name);
        }
        let mut update = doc! { "$set": names };
        if let Some(at) = member.joined_at {
            update.insert("$min", doc! { "joined_at": at });
        }
        if let Some(at) = member.left_at {
            update.insert("$max", doc! { "left_at": at });
        }
        let key = doc! { "_id": { "lineage": lineage, "member": id.to_string() } };
        let target = self.collection(MEMBERS_COLLECTION);
        let write = target.update_one(key, update).upsert(true);
        self.run(write.write_concern(self.durable().await?)).await?;
        Ok(())
    }
}
