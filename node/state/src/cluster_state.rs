//! The replicated state except keys and values. It is a function of the log alone: no clock, no
//! randomness.
//!
//! The store keeps this state on disk in two parts: the whole state as of the last checkpoint
//! ([`ClusterState::encode`]), and the entries that have changed it since ([`Change::encode`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftery_behaviour::Scoring;
use raftery_ledger::Ledger;
use raftery_raft::{
    ConfChange, Entry, LogId, LogIndex, MemberChange, MemberId, Membership, Payload,
};
use serde::{Deserialize, Serialize};

use crate::alarms::Alarms;
use crate::auth::{Auth, TokenKey, UserTable};
use crate::cluster_version::ClusterVersion;
use crate::command::{self, Command, Outcome};
use crate::error::{CommandError, MembershipError};
use crate::import::{Import, ImportStep};
use crate::leaderships::{LEADERSHIPS_MAX, Leadership};
use crate::leases::{LEASE_TTL_MAX_S, Leases};
use crate::live_move::{Move, MovePhase};
use crate::members::{MemberRecord, Members, peer_url_in_use};
use crate::prefix_rules::{QuotaChange, QuotaRuleError, QuotaRules};

/// Settings that apply to the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// Whether clients are served.
    pub is_open: bool,
    /// The settings for scoring members.
    pub scoring: Scoring,
    /// The cluster version.
    pub cluster_version: ClusterVersion,
}

impl Settings {
    /// Returns the length of a window, the unit of scoring.
    #[must_use]
    pub fn window(&self) -> Duration {
        Duration::from_millis(self.scoring.window_ms)
    }
}

/// Everything that entries change except keys and values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClusterState {
    /// The records of all current members.
    pub members: Members,
    /// Verdicts and measurements of the members.
    pub ledger: Ledger,
    /// Settings that apply to the whole cluster.
    pub settings: Settings,
    /// Raft's configuration as of the last applied entry.
    pub membership: Membership,
    /// The active alarms.
    pub alarms: Alarms,
    /// The leases and their deadlines.
    pub leases: Leases,
    /// Where the cluster's data comes from.
    #[serde(skip)]
    pub origin: Origin,
    /// Users and roles. Each change replaces the whole value, so that requests can hold it without a lock.
    #[serde(skip)]
    pub auth: Arc<Auth>,
    /// The marks of the latest leaders, oldest first.
    #[serde(skip)]
    pub leaderships: Vec<Leadership>,
    /// The last member that was allowed to exit because of a damaged store.
    #[serde(skip)]
    pub exit_grant: Option<MemberId>,
    /// The rules of quotas by prefix, in the order of the store's counters.
    #[serde(skip)]
    pub quota_rules: QuotaRules,
}

/// Where a cluster's data comes from, if it wasn't all written by the clients of one lineage.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Origin {
    /// `None` unless the cluster has waited for an import.
    pub import: Option<Import>,
    /// The newest lineages that this one has replaced after a lost quorum, oldest first.
    pub ended_lineages: Vec<u64>,
}

/// The first byte of an encoded [`ClusterState`]. The fields follow, encoded with postcard.
const LAYOUT: u8 = 1;
/// The same for a state whose [`Origin`] follows.
const LAYOUT_WITH_ORIGIN: u8 = 9;
/// The same for a state whose [`Origin`] and [`Auth`] follow.
const LAYOUT_WITH_USERS: u8 = 10;
/// The same for a state whose [`Origin`], [`Auth`] and [`Move`] follow.
const LAYOUT_WITH_MOVE: u8 = 11;
/// The same for a state whose [`Origin`], [`Auth`], optional [`Move`], [`Leadership`]s and exit grant follow.
const LAYOUT_WITH_LEADERSHIPS: u8 = 12;
/// The first byte of a state that has [`QuotaRules`]. They follow, and then the rest of the state in one of the other
/// layouts. Only entries of [`ClusterVersion::PREFIX_QUOTAS`] set rules.
const LAYOUT_WITH_QUOTAS: u8 = 13;
/// The first byte of a state that has adopted a stage, which needs [`ClusterVersion::STAGES`]. The index of that entry
/// follows, and then the rest of the state in one of the other layouts.
const LAYOUT_WITH_ADOPTION: u8 = 14;
/// The first byte while a move has named the URLs of its source, which needs [`ClusterVersion::STORES_SOURCE_URLS`].
/// They follow, and then the rest of the state in one of the other layouts.
const LAYOUT_WITH_SOURCE_URLS: u8 = 15;
const ENDED_LINEAGES_MAX: usize = 64;

/// A change of [`ClusterState`] by one log entry.
#[derive(Clone, Debug)]
pub enum Change {
    /// A command other than a client's write.
    Command(Command),
    /// A membership change.
    Membership(ConfChange),
}

impl ClusterState {
    /// Encodes the whole state.
    ///
    /// # Errors
    /// If a value can't be encoded, which can't happen for a `ClusterState`.
    pub fn encode(&self) -> Result<Bytes, CommandError> {
        let rest = self.encode_without_quotas()?;
        let mut bytes = Vec::new();
        if let urls @ [_, ..] = self.source_urls() {
            postcard::to_extend(&(LAYOUT_WITH_SOURCE_URLS, urls), &mut bytes)?;
        }
        if let at @ Some(_) = self.adopted_at() {
            postcard::to_extend(&(LAYOUT_WITH_ADOPTION, at), &mut bytes)?;
        }
        if !self.quota_rules.is_empty() {
            postcard::to_extend(&(LAYOUT_WITH_QUOTAS, &self.quota_rules), &mut bytes)?;
        }
        if bytes.is_empty() {
            return Ok(rest);
        }
        bytes.extend_from_slice(&rest);
        Ok(bytes.into())
    }

    fn encode_without_quotas(&self) -> Result<Bytes, CommandError> {
        let bytes = if !self.leaderships.is_empty() || self.exit_grant.is_some() {
            let (live_move, leaderships) = (self.live_move(), &self.leaderships);
            let fields = (self, &self.origin, &self.auth, live_move, leaderships);
            postcard::to_vec(&(LAYOUT_WITH_LEADERSHIPS, fields, self.exit_grant))
        } else if let Some(live_move) = self.live_move() {
            let fields = (self, &self.origin, &self.auth, live_move);
            postcard::to_vec(&(LAYOUT_WITH_MOVE, fields))
        } else if *self.auth != Auth::default() {
            postcard::to_vec(&(LAYOUT_WITH_USERS, self, &self.origin, &self.auth))
        } else if self.origin != Origin::default() {
            postcard::to_vec(&(LAYOUT_WITH_ORIGIN, self, &self.origin))
        } else {
            postcard::to_vec(&(LAYOUT, self))
        };
        Ok(bytes?.into())
    }

    /// Decodes a state.
    ///
    /// # Errors
    /// If a newer build wrote the state.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        let (source_urls, bytes) = match bytes.strip_prefix(&[LAYOUT_WITH_SOURCE_URLS]) {
            Some(fields) => postcard::take_from_bytes(fields)?,
            None => (Vec::new(), bytes),
        };
        let (adopted_at, bytes) = match bytes.strip_prefix(&[LAYOUT_WITH_ADOPTION]) {
            Some(fields) => postcard::take_from_bytes(fields)?,
            None => (None, bytes),
        };
        let (quota_rules, rest) = match bytes.strip_prefix(&[LAYOUT_WITH_QUOTAS]) {
            Some(fields) => postcard::take_from_bytes(fields)?,
            None => (QuotaRules::default(), bytes),
        };
        let mut state = Self::decode_without_quotas(rest)?;
        if let Some(import) = &mut state.origin.import {
            (import.adopted_at, import.source_urls) = (adopted_at, source_urls);
        }
        Ok(Self {
            quota_rules,
            ..state
        })
    }

    fn decode_without_quotas(bytes: &[u8]) -> Result<Self, CommandError> {
        match bytes.split_first() {
            Some((&LAYOUT, fields)) => postcard::from_bytes(fields).map_err(CommandError::Command),
            Some((&LAYOUT_WITH_ORIGIN, fields)) => {
                let (state, origin) = postcard::from_bytes(fields)?;
                Ok(Self { origin, ..state })
            }
            Some((&LAYOUT_WITH_USERS, fields)) => {
                let (state, origin, auth) = postcard::from_bytes(fields)?;
                Ok(Self {
                    origin,
                    auth,
                    ..state
                })
            }
            Some((&LAYOUT_WITH_MOVE, fields)) => {
                let (state, mut origin, auth, live_move): (Self, Origin, _, _) =
                    postcard::from_bytes(fields)?;
                origin.import.get_or_insert_default().live_move = Some(live_move);
                Ok(Self {
                    origin,
                    auth,
                    ..state
                })
            }
            Some((&LAYOUT_WITH_LEADERSHIPS, fields)) => {
                let (fields, exit_grant) = postcard::from_bytes(fields)?;
                let (state, mut origin, auth, live_move, leaderships): (Self, Origin, _, _, _) =
                    fields;
                if let Some(import) = &mut origin.import {
                    import.live_move = live_move;
                }
                Ok(Self {
                    origin,
                    auth,
                    leaderships,
                    exit_grant,
                    ..state
                })
            }
            other => Err(CommandError::StateLayout(other.map(|(layout, _)| *layout))),
        }
    }

    /// Returns true if the cluster waits for an import, or has begun one.
    #[must_use]
    pub fn is_importing(&self) -> bool {
        self.origin.import.is_some() && !self.settings.is_open
    }

    /// Returns the entry that has adopted a stage.
    #[must_use]
    pub fn adopted_at(&self) -> Option<LogIndex> {
        self.origin.import.as_ref()?.adopted_at
    }

    /// Returns false once no later entry can need a stage.
    #[must_use]
    pub fn may_adopt(&self) -> bool {
        !self.settings.is_open && self.adopted_at().is_none()
    }

    /// Returns the move that the cluster has begun or finished.
    #[must_use]
    pub fn live_move(&self) -> Option<&Move> {
        self.origin.import.as_ref()?.live_move.as_ref()
    }

    /// Returns the URLs that the present attempt of a move has named.
    #[must_use]
    pub fn source_urls(&self) -> &[String] {
        (self.origin.import.as_ref()).map_or(&[], |it| &it.source_urls)
    }

    /// Returns true if clients' requests wait for the end of a move.
    #[must_use]
    pub fn holds_clients(&self) -> bool {
        self.is_importing()
            && self
                .live_move()
                .is_some_and(|it| it.phase != MovePhase::Copying)
    }

    /// Returns true if an attempt to finish a move was cancelled, and no other has begun.
    #[must_use]
    pub fn is_move_taken_back(&self) -> bool {
        self.is_importing()
            && self
                .live_move()
                .is_some_and(|it| it.phase == MovePhase::Copying && it.attempt > 0)
    }

    /// Returns the rules after a change. Call this before proposing it, because an older member cannot decode the entry.
    ///
    /// # Errors
    /// If the cluster version is too low, or the rules would be invalid.
    pub fn quota_rules_after(&self, change: &QuotaChange) -> Result<QuotaRules, QuotaRuleError> {
        if self.settings.cluster_version < ClusterVersion::PREFIX_QUOTAS {
            return Err(QuotaRuleError::NotEnabled);
        }
        self.quota_rules.changed(change)
    }

    /// Applies the change of the log entry `at`.
    ///
    /// # Errors
    /// If this build can't decode a member's record, or doesn't know the rules by which a window was
    /// scored. The process must exit then: a member that skipped the entry would diverge from the others.
    pub fn apply(&mut self, at: LogId, change: Change) -> Result<Outcome, CommandError> {
        match change {
            Change::Command(Command::Ledger(batch)) => {
                let rules = batch.rules;
                if !rules.is_supported() {
                    return Err(CommandError::Rules { rules });
                }
                let scoring = &self.settings.scoring;
                self.ledger
                    .apply_batch(at.index.0, at.term.0, &batch, scoring);
                Ok(Outcome::Done)
            }
            Change::Command(command) => Ok(self.apply_command(at, command)),
            Change::Membership(change) => {
                self.apply_conf_change(at.index, &change)?;
                Ok(Outcome::Membership)
            }
        }
    }

    /// Returns the leases that a change revokes.
    pub(crate) fn revoked_by(&self, change: &Change) -> Vec<i64> {
        match change {
            Change::Command(Command::RevokeLease { lease }) => {
                let revoked = self.leases.get(*lease).map(|_| *lease);
                revoked.into_iter().collect()
            }
            Change::Command(Command::ExpireLeases { leases }) => {
                let is_expired = |lease: &i64| self.leases.is_expired(*lease);
                leases.iter().copied().filter(is_expired).collect()
            }
            Change::Command(_) | Change::Membership(_) => Vec::new(),
        }
    }

    fn apply_command(&mut self, at: LogId, command: Command) -> Outcome {
        match command {
            // The store executes writes, and `apply` handles the command that can fail.
            Command::Write { .. } | Command::Ledger(_) => {}
            Command::OpenCluster => self.settings.is_open |= self.origin.import.is_none(),
            Command::Import(step) => {
                self.apply_import(at.index, step);
                return Outcome::Import(Ok(()));
            }
            Command::EndLineage { lineage, .. } => {
                let ended = &mut self.origin.ended_lineages;
                ended.push(lineage);
                ended.drain(..ended.len().saturating_sub(ENDED_LINEAGES_MAX));
            }
            Command::MarkLeadership { id } => {
                let marks = &mut self.leaderships;
                marks.push(Leadership::new(at, id));
                marks.drain(..marks.len().saturating_sub(LEADERSHIPS_MAX));
            }
            Command::GrantExit {
                id,
                previous,
                membership_index,
            } => {
                if self.exit_grant == previous.map(MemberId)
                    && self.membership.index.0 == membership_index
                {
                    self.exit_grant = Some(MemberId(id));
                }
            }
            Command::Auth(change) => {
                let changed = self.auth.apply(change);
                return Outcome::Auth(changed.map(|auth| self.auth = Arc::new(auth)));
            }
            Command::ChangeQuotas(change) => {
                let changed = self.quota_rules_after(&change);
                return Outcome::Quotas(changed.map(|rules| self.quota_rules = rules));
            }
            Command::SetScoring(scoring) => self.settings.scoring = scoring,
            Command::BindDisk {
                incarnation,
                peer_urls,
            } => {
                return Outcome::Bound(self.bind_disk(incarnation, &peer_urls));
            }
            Command::Publish {
                id,
                name,
                client_urls,
            } => {
                if let Some(record) = self.members.get_mut(&MemberId(id)) {
                    record.name = name;
                    record.client_urls = client_urls;
                }
            }
            Command::UpdateMember { id, peer_urls } => {
                return Outcome::Updated(self.set_peer_urls(MemberId(id), peer_urls));
            }
            Command::LedgerExported { index } => self.ledger.mark_exported(index),
            Command::SetClusterVersion { version } => {
                let present = &mut self.settings.cluster_version;
                *present = (*present).max(version);
            }
            Command::SetAlarm { alarm, is_raised } => {
                return Outcome::Alarm(if is_raised {
                    self.alarms.raise(alarm)
                } else {
                    self.alarms.end(alarm)
                });
            }
            Command::ReportSpace { id, has_space } => {
                let id = MemberId(id);
                if self.members.contains_key(&id) {
                    self.alarms.report_space(id, has_space);
                }
            }
            Command::AdvanceLeaseClock { to_ms } => self.leases.advance_clock(to_ms),
            Command::RestartLeases { to_ms } => self.leases.restart(to_ms),
            Command::GrantLease { lease, ttl_s } => {
                return Outcome::Granted(self.leases.grant(lease, ttl_s));
            }
            Command::RenewLeases { renewals } => {
                return Outcome::Renewed(self.leases.renew(&renewals));
            }
            Command::RevokeLease { lease } => return Outcome::Revoked(self.leases.remove(lease)),
            Command::ExpireLeases { leases } => {
                for lease in leases {
                    if self.leases.is_expired(lease) {
                        // It exists, so this can't fail.
                        let _ = self.leases.remove(lease);
                    }
                }
            }
        }
        Outcome::Done
    }

    /// Applies a step that [`Import::check`] has accepted.
    fn apply_import(&mut self, index: LogIndex, step: ImportStep) {
        let import = self.origin.import.get_or_insert_default();
        match step {
            ImportStep::Await | ImportStep::Writes { .. } => {}
            ImportStep::Adopt(_) => import.adopted_at = Some(index),
            ImportStep::Begin(source) => import.source = Some(source),
            ImportStep::Leases { leases, .. } => import.leases.extend(leases),
            ImportStep::Finish { missing_leases, .. } => self.finish_import(missing_leases, None),
            ImportStep::FinishWithUsers {
                missing_leases,
                users,
                key,
                ..
            } => self.finish_import(missing_leases, Some((users, key))),
            ImportStep::Move { source_id, step } => {
                if let Some((
                    MovePhase::Sealed {
                        missing_leases,
                        users,
                    },
                    key,
                )) = import.apply_move(source_id, step)
                {
                    self.finish_import(missing_leases, Some((users, key)));
                }
            }
        }
    }

    fn finish_import(&mut self, missing_leases: Vec<i64>, users: Option<(UserTable, TokenKey)>) {
        if let Some((users, key)) = users {
            // The size was checked. Without its users, the cluster must stay closed.
            let Ok(auth) = self.auth.import(users, key) else {
                return;
            };
            self.auth = Arc::new(auth);
        }
        let collected = std::mem::take(&mut self.origin.import.get_or_insert_default().leases);
        let missing = missing_leases.into_iter().map(|id| (id, LEASE_TTL_MAX_S));
        for (id, ttl_s) in collected.into_iter().chain(missing) {
            // The IDs differ, and their number was checked.
            let _ = self.leases.grant(id, ttl_s);
        }
        self.settings.is_open = true;
    }

    fn apply_conf_change(
        &mut self,
        index: LogIndex,
        change: &ConfChange,
    ) -> Result<(), CommandError> {
        match change {
            ConfChange::Bootstrap { members } => {
                for (id, context) in members {
                    self.members.insert(*id, MemberRecord::decode(context)?);
                }
            }
            ConfChange::AddLearner { id, context } => {
                self.members.insert(*id, MemberRecord::decode(context)?);
            }
            ConfChange::Promote { id } => self.on_promoted(*id),
            ConfChange::Change { changes } => {
                for change in changes {
                    match change {
                        MemberChange::AddLearner { id, context } => {
                            self.members.insert(*id, MemberRecord::decode(context)?);
                        }
                        MemberChange::Promote { id } => self.on_promoted(*id),
                        MemberChange::Demote { .. } | MemberChange::Remove { .. } => {}
                    }
                }
            }
            ConfChange::Remove { .. } | ConfChange::LeaveJoint => {}
        }
        let removed = self.membership.removed.clone();
        self.membership.apply_conf_change(index, change);
        // Delete the records of members that have left. A member that is being removed keeps its record
        // while the configuration is joint: it still votes in the outgoing configuration, so the others
        // need its URLs.
        for id in self.membership.removed.difference(&removed) {
            self.members.remove(id);
            self.alarms.report_space(*id, true);
            self.ledger.remove_member(raftery_behaviour::MemberId(id.0));
        }
        Ok(())
    }

    fn on_promoted(&mut self, id: MemberId) {
        if let Some(record) = self.members.get_mut(&id) {
            record.promote_when_ready = false;
        }
    }

    /// Binds a disk to a member ID. An ID belongs to the first disk that claims it, for ever.
    fn bind_disk(
        &mut self,
        incarnation: u64,
        urls: &[String],
    ) -> Result<MemberId, MembershipError> {
        let added = self
            .members
            .iter_mut()
            .find(|(_, record)| record.peer_urls.iter().any(|url| urls.contains(url)));
        let Some((id, record)) = added else {
            return Err(MembershipError::NotAdded {
                urls: urls.join(","),
            });
        };
        match record.incarnation {
            Some(bound) if bound != incarnation => {
                Err(MembershipError::IncarnationTaken { id: *id })
            }
            _ => {
                record.incarnation = Some(incarnation);
                Ok(*id)
            }
        }
    }

    fn set_peer_urls(&mut self, id: MemberId, urls: Vec<String>) -> Result<(), MembershipError> {
        if let Some(url) = peer_url_in_use(&self.members, Some(id), &urls) {
            return Err(MembershipError::PeerUrlTaken(url));
        }
        let record = self.members.get_mut(&id).ok_or(MembershipError::Conf(
            raftery_raft::ConfChangeError::NotMember(id),
        ))?;
        record.peer_urls = urls;
        Ok(())
    }
}

/// The first byte of an encoded [`Change`]: its kind.
const COMMAND_KIND: u8 = 0;
const MEMBERSHIP_KIND: u8 = 1;

impl Change {
    /// Encodes the change of `entry` as the store records it: a byte for the kind, then the entry's
    /// payload. Returns `None` for entries that don't change the state.
    #[must_use]
    pub fn encode(entry: &Entry) -> Option<Vec<u8>> {
        match &entry.payload {
            Payload::Blank => None,
            Payload::Data(data) => {
                let mut bytes = Vec::with_capacity(1 + data.len());
                bytes.push(COMMAND_KIND);
                bytes.extend_from_slice(data);
                Some(bytes)
            }
            Payload::ConfChange(change) => {
                let bytes = postcard::to_vec(&(MEMBERSHIP_KIND, change));
                Some(bytes.expect("numbers and lists always encode"))
            }
        }
    }

    /// Decodes the output of [`Change::encode`].
    ///
    /// # Errors
    /// If a newer build wrote the change.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        match bytes.split_first() {
            Some((&COMMAND_KIND, data)) => Ok(Self::Command(command::decode(data)?)),
            Some((&MEMBERSHIP_KIND, data)) => {
                let change = postcard::from_bytes(data)?;
                Ok(Self::Membership(change))
            }
            other => Err(CommandError::Layout(other.map(|(kind, _)| *kind))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftery_behaviour::{Rules, Window};
    use raftery_ledger::LedgerBatch;
    use raftery_raft::Term;

    fn at(index: u64) -> LogId {
        LogId {
            term: Term(1),
            index: LogIndex(index),
        }
    }

    fn with_learner(url: &str) -> ClusterState {
        let mut cluster = ClusterState::default();
        let record = MemberRecord {
            peer_urls: vec![url.into()],
            ..MemberRecord::default()
        };
        let change = ConfChange::AddLearner {
            id: MemberId(5),
            context: record.encode().unwrap(),
        };
        cluster.apply(at(1), Change::Membership(change)).unwrap();
        cluster
    }

    #[test]
    fn an_added_member_belongs_to_the_first_disk_with_its_urls() {
        let mut cluster = with_learner("http://a:1");
        let urls = vec!["http://a:1".to_owned()];
        assert_eq!(cluster.bind_disk(77, &urls), Ok(MemberId(5)));
        assert_eq!(
            cluster.bind_disk(77, &urls),
            Ok(MemberId(5)),
            "the same disk gets the same answer again"
        );
        assert_eq!(
            cluster.bind_disk(78, &urls),
            Err(MembershipError::IncarnationTaken { id: MemberId(5) })
        );
    }

    #[test]
    fn a_disk_with_unknown_urls_is_refused() {
        let mut cluster = with_learner("http://a:1");
        assert!(matches!(
            cluster.bind_disk(77, &["http://b:1".to_owned()]),
            Err(MembershipError::NotAdded { .. })
        ));
    }

    #[test]
    fn a_removed_member_loses_its_record_but_not_its_id() {
        let mut cluster = with_learner("http://a:1");
        let remove = ConfChange::Remove { id: MemberId(5) };
        cluster.apply(at(2), Change::Membership(remove)).unwrap();
        assert!(cluster.members.is_empty());
        assert!(cluster.membership.removed.contains(&MemberId(5)));
    }

    #[test]
    fn a_removed_member_no_longer_lacks_space() {
        let mut cluster = with_learner("http://a:1");
        let mut lack_space = |id| {
            let report = Command::ReportSpace {
                id,
                has_space: false,
            };
            cluster.apply(at(2), Change::Command(report)).unwrap();
            cluster.alarms.lacks_space(MemberId(id))
        };
        assert!(!lack_space(6), "member 6 doesn't exist");
        assert!(lack_space(5));
        let remove = ConfChange::Remove { id: MemberId(5) };
        cluster.apply(at(3), Change::Membership(remove)).unwrap();
        assert_eq!(cluster.alarms, Alarms::default());
    }

    #[test]
    fn a_removed_voter_keeps_its_record_while_the_configuration_is_joint() {
        let record = |promote_when_ready| MemberRecord {
            promote_when_ready,
            ..MemberRecord::default()
        };
        let context = |record: MemberRecord| record.encode().unwrap();
        let founders = [1, 2, 3].map(|id| (MemberId(id), context(record(false))));
        let found = ConfChange::Bootstrap {
            members: founders.to_vec(),
        };
        let add = |id| MemberChange::AddLearner {
            id: MemberId(id),
            context: context(record(true)),
        };
        let change = |changes| ConfChange::Change { changes };
        let swap = vec![
            MemberChange::Remove { id: MemberId(2) },
            MemberChange::Demote { id: MemberId(3) },
            MemberChange::Promote { id: MemberId(4) },
        ];
        let mut cluster = ClusterState::default();
        let mut index = 0;
        let mut apply = |cluster: &mut ClusterState, change| {
            index += 1;
            cluster
                .apply(at(index), Change::Membership(change))
                .unwrap();
        };
        apply(&mut cluster, found);
        apply(&mut cluster, change(vec![add(4), add(5)]));
        assert!(cluster.members[&MemberId(4)].promote_when_ready);
        apply(&mut cluster, change(swap));
        assert!(cluster.membership.is_joint());
        assert!(!cluster.members[&MemberId(4)].promote_when_ready);
        assert!(cluster.members[&MemberId(5)].promote_when_ready);
        assert_eq!(
            cluster.members.len(),
            5,
            "member 2 still votes in the old half"
        );
        apply(&mut cluster, ConfChange::LeaveJoint);
        let left: Vec<_> = cluster.members.keys().map(|id| id.0).collect();
        assert_eq!(left, [1, 3, 4, 5]);
        assert_eq!(cluster.membership.removed, [MemberId(2)].into());
    }

    #[test]
    fn an_encoded_state_decodes_to_the_same_state() {
        let mut cluster = with_learner("http://a:1");
        cluster.settings.is_open = true;
        cluster.settings.cluster_version = ClusterVersion(2);
        cluster.leases.grant(7, 60).unwrap();
        let read = ClusterState::decode(&cluster.encode().unwrap()).unwrap();
        assert_eq!(read.members, cluster.members);
        assert_eq!(read.ledger, cluster.ledger);
        assert_eq!(read.settings, cluster.settings);
        assert_eq!(read.membership, cluster.membership);
        assert_eq!(read.leases, cluster.leases);
        assert!(matches!(
            ClusterState::decode(&[200, 0]),
            Err(CommandError::StateLayout(Some(200)))
        ));
    }

    #[test]
    fn the_cluster_version_never_goes_down() {
        let mut cluster = ClusterState::default();
        for version in [2, 1].map(ClusterVersion) {
            let command = Command::SetClusterVersion { version };
            cluster.apply(at(3), Change::Command(command)).unwrap();
        }
        assert_eq!(cluster.settings.cluster_version, ClusterVersion(2));
    }

    #[test]
    fn a_batch_with_unknown_rules_is_an_error() {
        let mut cluster = with_learner("http://a:1");
        let mut batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: 1,
            window: Window(0),
            at_unix_ms: 0,
            window_ms: 1_000,
            scoring: None,
            verdicts: vec![],
            intervals: vec![],
        };
        let apply = |cluster: &mut ClusterState, index, batch: &LedgerBatch| {
            cluster.apply(at(index), Change::Command(Command::Ledger(batch.clone())))
        };
        assert!(apply(&mut cluster, 5, &batch).is_ok());
        let unknown = Rules(Rules::HIGHEST.0 + 1);
        (batch.rules, batch.window) = (unknown, Window(1));
        let refused = apply(&mut cluster, 6, &batch).unwrap_err();
        assert!(matches!(refused, CommandError::Rules { rules } if rules == unknown));
        assert_eq!(cluster.ledger.last_index(), 5);
    }

    #[test]
    fn an_encoded_change_decodes_to_the_same_change() {
        let change = ConfChange::Remove { id: MemberId(5) };
        let entry = Entry {
            id: at(3),
            payload: Payload::ConfChange(change.clone()),
        };
        let bytes = Change::encode(&entry).unwrap();
        assert!(matches!(Change::decode(&bytes), Ok(Change::Membership(read)) if read == change));
    }
}
