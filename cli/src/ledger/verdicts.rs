//! The members and verdicts that `tail` and `why` show. They come from a node, and from MongoDB as
//! far as the node no longer has them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use raftery_behaviour::MemberId;
use raftery_console::Mongodb;
use raftery_export::{Archive, ExportError, REWARDS_COLLECTION};
use raftery_ledger::{LedgerPage, LedgerRow, MemberJson};

use super::display_name;
use crate::args::MongodbArgs;
use crate::node::{LedgerReader, Node};

/// Shorter words such as `c` or `db1` are names, unless a known member has that ID.
const ID_DIGITS_MIN: usize = 12;
/// A batch may have a later time than its successor, by the difference between two leaders' clocks.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 60_000;

pub(super) struct History<'a> {
    pub(super) node: &'a Node,
    archive: Option<Archive>,
    /// The latest state of the ledger that was read, without batches.
    pub(super) page: LedgerPage,
    /// The former members whose names are known. The one that left last comes first.
    former: Vec<MemberJson>,
}

/// Which verdicts to show.
pub(super) struct Selection {
    /// Empty for all members.
    pub(super) members: Vec<MemberId>,
    /// The times at which their windows may end.
    pub(super) unix_ms: Range<u64>,
}

impl<'a> History<'a> {
    pub(super) async fn open(node: &'a Node, args: MongodbArgs) -> Result<Self> {
        let mut history = Self {
            node,
            archive: None,
            page: node.newest_batches(0).await?,
            former: node.former_members.clone(),
        };
        let Some(Mongodb { uri_file, tls }) = args.into_settings() else {
            return Ok(history);
        };
        let archive = Archive::connect_from_file(&uri_file, &tls, &history.page.lineage).await?;
        // This reports a wrong password, which the next query could not tell from a missing permission.
        archive.documents(REWARDS_COLLECTION, 0, 0).await?;
        // A user who may read only verdicts can still ask for an ID.
        let stored = archive.members().await.or_else(|error| match error {
            ExportError::Auth { .. } => {
                eprintln!("raftery: cannot read the names of former members: {error}");
                Ok(BTreeMap::new())
            }
            other => Err(other),
        })?;
        let mut stored = Vec::from_iter(stored);
        stored.sort_by_key(|(_, member)| (member.left_at.is_none(), member.left_at));
        for (id, member) in stored.into_iter().rev() {
            if history.known().all(|known| known.id != id) {
                history.former.push(MemberJson {
                    id,
                    name: member.name.unwrap_or_default(),
                    standing: None,
                });
            }
        }
        history.archive = Some(archive);
        Ok(history)
    }

    /// Continues with a later state of the ledger, and keeps the names of the members that have left.
    pub(super) fn advance(&mut self, page: LedgerPage) {
        let is_member = |id| page.members.iter().any(|member| member.id == id);
        let before = std::mem::take(&mut self.page.members);
        self.former.splice(..0, before);
        self.former.retain(|member| !is_member(member.id));
        self.page = page;
    }

    /// Returns all members that have had this name, the latest first, or the one with this ID.
    pub(super) fn find_members(&self, name_or_id: &str) -> Result<Vec<MemberId>> {
        let named = self.known().filter(|member| member.name == name_or_id);
        let mut found: Vec<MemberId> = named.map(|member| member.id).collect();
        let digits = name_or_id.trim_start_matches("0x");
        if let (true, Ok(id)) = (found.is_empty(), u64::from_str_radix(digits, 16))
            && (digits.len() >= ID_DIGITS_MIN || self.known().any(|member| member.id.0 == id))
        {
            found.push(MemberId(id));
        }
        ensure!(!found.is_empty(), self.no_such_member(name_or_id));
        Ok(found)
    }

    pub(super) fn no_such_member(&self, name_or_id: &str) -> String {
        let members = Vec::from_iter(self.page.members.iter().map(display_name)).join(", ");
        let hint = match self.archive {
            Some(_) => "",
            None => ". To find a former member in MongoDB, add --mongodb-uri-file",
        };
        format!("no member has the name or ID {name_or_id:?}; the members are {members}{hint}")
    }

    pub(super) fn member(&self, id: MemberId) -> Option<&MemberJson> {
        self.known().find(|member| member.id == id)
    }

    /// Returns a member's name, or its ID if the name is unknown.
    pub(super) fn name(&self, id: MemberId) -> String {
        self.member(id).map_or_else(|| id.to_string(), display_name)
    }

    pub(super) fn has_archive(&self) -> bool {
        self.archive.is_some()
    }

    /// Returns the newest `max` batches with selected verdicts, oldest first and reduced to these
    /// verdicts. Also returns the Raft index from which the node's next batches follow.
    pub(super) async fn read(
        &self,
        selection: &Selection,
        max: usize,
    ) -> Result<(Vec<LedgerRow>, u64)> {
        let mut reader = LedgerReader::new(self.node, 0);
        let mut selected = VecDeque::new();
        let (mut oldest, mut next_index, mut scoring) = (None, 0, None);
        while let Some((_, rows)) = reader.next_page().await? {
            for mut row in rows {
                oldest.get_or_insert((row.index, row.batch.at_unix_ms));
                next_index = row.index + 1;
                let batch = Arc::make_mut(&mut row.batch);
                // The settings of a batch that is left out apply to the next one as well.
                scoring = batch.scoring.or(scoring);
                batch.verdicts.retain(|it| selection.has_member(it.member));
                batch.intervals.retain(|it| selection.has_member(it.member));
                if selection.unix_ms.contains(&batch.at_unix_ms) && !batch.verdicts.is_empty() {
                    batch.scoring = scoring.take();
                    selected.push_back(row);
                }
            }
            selected.drain(..selected.len().saturating_sub(max));
        }
        let mut rows = Vec::new();
        if let Some(archive) = self.archive.as_ref().filter(|_| selected.len() < max) {
            let (index, at_unix_ms) = oldest.unwrap_or((u64::MAX, u64::MAX));
            let end = at_unix_ms.saturating_add(CLOCK_DIFFERENCE_MS_MAX);
            let unix_ms = selection.unix_ms.start..selection.unix_ms.end.min(end);
            let older = archive.history(&selection.members, unix_ms, index, max - selected.len());
            rows = older.await?;
        }
        rows.extend(selected);
        Ok((rows, next_index))
    }

    fn known(&self) -> impl Iterator<Item = &MemberJson> {
        self.page.members.iter().chain(&self.former)
    }
}

impl Selection {
    pub(super) fn has_member(&self, id: MemberId) -> bool {
        self.members.is_empty() || self.members.contains(&id)
    }
}

/// Returns the times from `since` up to and including `until`, in milliseconds since 1970.
pub(super) fn time_range(since: Option<Timestamp>, until: Option<Timestamp>) -> Range<u64> {
    let unix_ms = |time: Timestamp| u64::try_from(time.as_millisecond()).unwrap_or(0);
    since.map_or(0, unix_ms)..until.map_or(u64::MAX, |until| unix_ms(until) + 1)
}
