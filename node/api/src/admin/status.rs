//! The status of a node and its members, as the operator and administrators see it.

use std::collections::BTreeMap;

use raftery_config::VERSION;
use raftery_proto::admin as pb;
use raftery_raft::{DiskRollback, MemberId, Membership, RoleKind, Status as Raft};
use raftery_replica::availability::{Availability, Shedding};
use raftery_replica::handle::{Comparison, Handle, LedgerStatus};
use raftery_replica::moved::MovedMember;
use raftery_replica::volume::VolumeSpace;
use raftery_state::{Alarm, AlarmKind, Alarms, ClusterVersion, MemberRecord, Members};

use crate::etcd::quotas;
use crate::quarantine;

/// The status has so many of the fullest prefixes of each quota.
const FULLEST_PREFIXES: usize = 3;

pub(super) async fn status_response(handle: &Handle) -> pb::StatusResponse {
    let mut response = pb::StatusResponse {
        incarnation: handle.incarnation(),
        blank: true,
        can_reset: true,
        name: handle.name().to_owned(),
        version: VERSION.to_owned(),
        ..Default::default()
    };
    if let Some(moved) = handle.membership().moved() {
        return moved_response(handle, moved, response);
    }
    let Some(raft) = handle.current_status().await else {
        return response;
    };
    response.blank = false;
    response.cluster_id = handle.header().cluster_id;
    response.lineage = handle.lineage();
    response.member_id = raft.id.0;
    response.import = handle
        .imports()
        .import_progress()
        .await
        .map(|progress| pb::ImportStatus {
            revision: progress.revision,
            done_bytes: progress.done_bytes,
            total_bytes: progress.total_bytes,
        });
    response.open = handle.is_open();
    response.ended_lineages = handle.membership().ended_lineages();
    response.role = encode_role(raft.role).into();
    response.leader_id = raft.leader.map_or(0, |leader| leader.0);
    response.term = raft.term.0;
    response.commit_index = raft.commit.0;
    response.applied_index = raft.applied.0;
    response.last_index = raft.last_index.0;
    response.last_term = raft.last_term.0;
    response.revision = handle.header().revision;
    response.base_index = raft.base.index.0;
    // Callers plan with the members and pass the index back with their change. So both must describe
    // the same configuration, even if a newer one is committed already.
    let (membership, records) = handle.view().applied_membership().await;
    response.joint = membership.is_joint();
    response.config_index = membership.index.0;
    response.members_may_be_stale =
        !raft.has_committed_in_term || membership.index < raft.membership.index;
    let ledger = handle.view().ledger_status().await;
    response.members = encode_members(handle, &raft, &membership, records, &ledger);
    response.removed_ids = membership.removed.iter().map(|id| id.0).collect();
    response.cluster_config = Some(handle.scoring().await.into());
    response.rolled_back = raft.rolled_back.map(describe_rollback).unwrap_or_default();
    response.quarantined = quarantine::describe(handle.divergence(), raft.id);
    response.withheld_vote = handle.withheld_vote().unwrap_or_default();
    response.repairing = raft.repairing;
    response.db_bytes = handle.view().db_bytes();
    response.quota_bytes = handle.quota_bytes();
    response.compacted_for_quota = handle.view().compacted_for_quota();
    let usage = handle.prefix_quotas(FULLEST_PREFIXES).await.ok();
    response.prefix_quotas = usage.map(|usage| quotas::report(handle, usage));
    let memory = handle.view().stored_memory();
    response.memory_pressure = memory.is_nearly_full.then_some(pb::MemoryPressure {
        limit_bytes: memory.limit_bytes,
        is_full: memory.is_full,
    });
    response.alarms = encode_alarms(&handle.alarms());
    response.disk = encode_disk(handle.view().volume(), handle.view().lacks_disk_space());
    response.store_file_bytes = handle.view().store_file_bytes();
    response.behind = handle.availability() == Availability::Behind;
    let shedding = handle.shedding().filter(|_| handle.divergence().is_none());
    response.shedding = shedding.map(encode_shedding);
    response.comparison = Some(encode_comparison(handle.comparison()));
    response.cluster_version = handle.view().cluster_version().0;
    response.versions = Some(handle.versions());
    response.auth = Some(auth_status(&handle.auth()));
    let supported = handle.view().cluster_version_of(raft.id);
    response.cluster_version_max = supported.map_or(0, |supported| supported.0);
    let export = handle.view().export_status();
    response.ledger = Some(pb::LedgerStatus {
        mongodb: ledger.mongodb,
        last_index: ledger.last_index,
        exported_index: ledger.exported_index,
        pending: ledger.pending,
        error: export.last_error.clone().unwrap_or_default(),
        warning: export.warning.clone().unwrap_or_default(),
        lost: ledger.lost,
        judged_ago_ms: ledger.judged_ago_ms,
        is_denied: Some(export.is_denied()),
        full_volume_mib: export.full_volume_mib(),
    });
    response
}

/// Describes the data of a node that runs no member. `node` has the fields that every node reports.
fn moved_response(
    handle: &Handle,
    moved: &MovedMember,
    node: pb::StatusResponse,
) -> pb::StatusResponse {
    let (cluster, me) = (&moved.cluster, moved.identity.member_id);
    let membership = &cluster.membership;
    let role = if membership.is_voter(me) {
        pb::Role::Follower
    } else {
        pb::Role::Learner
    };
    let members = cluster.members.clone().into_iter();
    let rollback = (moved.hard_state.is_rolled_back).then_some(DiskRollback::KnownBeforeStart);
    let supported = handle.config().cluster_version_max;
    pb::StatusResponse {
        blank: false,
        moved_from: moved.from.clone(),
        cluster_id: moved.identity.cluster_id,
        lineage: moved.identity.lineage,
        member_id: me.0,
        open: cluster.settings.is_open,
        import: cluster.origin.import.as_ref().map(|import| {
            let total_bytes = import.source.map_or(0, |source| source.logical_bytes());
            pb::ImportStatus {
                revision: import.source.map_or(0, |source| source.revision),
                done_bytes: if cluster.is_importing() {
                    moved.db_bytes
                } else {
                    total_bytes
                },
                total_bytes,
            }
        }),
        ended_lineages: cluster.origin.ended_lineages.clone(),
        role: role.into(),
        term: moved.hard_state.term.0,
        commit_index: moved.hard_state.commit.max(moved.applied.index).0,
        applied_index: moved.applied.index.0,
        last_index: moved.last.index.0,
        last_term: moved.last.term.0,
        base_index: moved.base.index.0,
        revision: moved.revision,
        config_index: membership.index.0,
        joint: membership.is_joint(),
        members: (members.map(|(id, record)| encode_record(id, record, membership))).collect(),
        members_may_be_stale: true,
        removed_ids: membership.removed.iter().map(|id| id.0).collect(),
        cluster_config: Some(cluster.settings.scoring.into()),
        rolled_back: rollback.map(describe_rollback).unwrap_or_default(),
        quarantined: quarantine::describe(moved.divergence, moved.identity.member_id),
        repairing: moved.is_repairing,
        cluster_version: cluster.settings.cluster_version.0,
        cluster_version_max: supported.unwrap_or(ClusterVersion::HIGHEST.0),
        db_bytes: moved.db_bytes,
        quota_bytes: handle.quota_bytes(),
        alarms: encode_alarms(&cluster.alarms),
        disk: encode_disk(moved.volume, false),
        ..node
    }
}

fn encode_shedding(shedding: Shedding) -> pb::Shedding {
    match shedding {
        Shedding::Behind => pb::Shedding::default(),
        Shedding::Slow(felt) => pb::Shedding {
            delay_micros: felt.delay_micros,
            usual_micros: felt.usual_micros,
        },
    }
}

fn encode_comparison(comparison: Option<Comparison>) -> pb::Comparison {
    use pb::comparison::Outcome;
    let (outcome, evidence, witnesses) = match comparison {
        None => return pb::Comparison::default(),
        Some(Comparison::Unknown(evidence)) => (Outcome::Unknown, evidence, Vec::new()),
        Some(Comparison::Equal(evidence)) => (Outcome::Equal, evidence, Vec::new()),
        Some(Comparison::Different(evidence, witnesses)) => {
            (Outcome::Different, evidence, witnesses)
        }
    };
    pb::Comparison {
        outcome: outcome.into(),
        evidence,
        witness_ids: witnesses.iter().map(|id| id.0).collect(),
    }
}

fn encode_alarms(alarms: &Alarms) -> Vec<pb::Alarm> {
    let encode = |alarm: Alarm| pb::Alarm {
        kind: match alarm.kind {
            AlarmKind::NoSpace => pb::alarm::Kind::NoSpace.into(),
            AlarmKind::Corrupt => pb::alarm::Kind::Corrupt.into(),
        },
        member_id: alarm.member.0,
    };
    alarms.active().into_iter().map(encode).collect()
}

/// A lack of space is reported even if the file system tells no sizes.
fn encode_disk(volume: Option<VolumeSpace>, is_full: bool) -> Option<pb::DiskStatus> {
    (volume.is_some() || is_full).then(|| pb::DiskStatus {
        free_bytes: volume.map_or(0, |volume| volume.free_bytes),
        total_bytes: volume.map_or(0, |volume| volume.total_bytes),
        is_full,
    })
}

fn encode_record(id: MemberId, record: MemberRecord, membership: &Membership) -> pb::Member {
    pb::Member {
        id: id.0,
        name: record.name,
        peer_urls: record.peer_urls,
        client_urls: record.client_urls,
        incarnation: record.incarnation.unwrap_or(0),
        is_learner: membership.learners.contains(&id),
        ..Default::default()
    }
}

fn describe_rollback(evidence: DiskRollback) -> String {
    match evidence {
        DiskRollback::LogEndsEarly { term, acknowledged } => format!(
            "this member acknowledged entries up to index {acknowledged} in term {term}, but its \
             log ends earlier"
        ),
        DiskRollback::BootCounterWentBack => {
            "a peer has seen a later start of this member than the present one".to_owned()
        }
        DiskRollback::LostCommitted { held, last } => format!(
            "a peer has seen this member store entries up to index {held}, but its log ended at {last} when it started"
        ),
        DiskRollback::KnownBeforeStart => {
            "the rollback was detected before the last restart".to_owned()
        }
    }
}

fn encode_role(role: RoleKind) -> pb::Role {
    match role {
        RoleKind::Learner => pb::Role::Learner,
        RoleKind::Follower => pb::Role::Follower,
        RoleKind::PreCandidate | RoleKind::Candidate => pb::Role::Candidate,
        RoleKind::Leader => pb::Role::Leader,
    }
}

fn encode_members(
    handle: &Handle,
    raft: &Raft,
    membership: &Membership,
    records: Members,
    ledger: &LedgerStatus,
) -> Vec<pb::Member> {
    let progress: BTreeMap<_, _> = handle
        .view()
        .progress()
        .into_iter()
        .map(|p| (p.id, p))
        .collect();
    let member = |(id, record): (MemberId, MemberRecord)| {
        let (score, verdict) = ledger.scores.get(&id.0).cloned().unwrap_or_default();
        let mut member = pb::Member {
            score: score.slow().into(),
            fast_score: score.fast().into(),
            last_verdict: verdict
                .map(|verdict| format!("{:+} {}", verdict.points, verdict.reason.name()))
                .unwrap_or_default(),
            is_cut_off: id != raft.id
                && !(handle.view().is_connected_to(id) && handle.view().round_trip(id).is_some()),
            ..encode_record(id, record, membership)
        };
        if raft.role == RoleKind::Leader {
            let highest = handle.view().cluster_version_of(id);
            member.cluster_version_max = highest.map_or(0, |highest| highest.0);
        }
        if raft.role == RoleKind::Leader && id == raft.id {
            member.match_index = Some(raft.last_index.0);
            member.last_heard_ms = Some(0);
            member.active = true;
            member.caught_up = true;
        } else if let Some(seen) = progress.get(&id) {
            member.match_index = Some(seen.matched);
            member.last_heard_ms = seen
                .last_heard
                .map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
            member.active = seen.active;
            member.caught_up = seen.caught_up;
        }
        member
    };
    records.into_iter().map(member).collect()
}

fn auth_status(auth: &raftery_state::auth::Auth) -> pb::AuthStatus {
    pb::AuthStatus {
        enabled: auth.is_enabled(),
        revision: auth.revision(),
        declared_digest: auth.declared_digest().to_owned(),
        declared_users: auth.declared_users().map(str::to_owned).collect(),
    }
}
