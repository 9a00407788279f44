//! Validates the status that nodes report.

use std::time::Duration;

use raftery_behaviour::Scoring;
use raftery_plan::{
    Alarm, AuthReport, ClusterId, Comparison, Disk, Identity, Import, Incarnation, LedgerExport,
    Lineage, Member, MemberId, MemoryPressure, NodeReport, Role, Shedding, Space,
};
use raftery_proto::admin;

/// The highest cluster version of 0.11.0, the oldest release that this operator supports.
const OLDEST_VERSION_MAX: u32 = 10;
/// The cluster version that has users, and limits the certificate of the monitoring.
const USERS_VERSION: u32 = 4;
/// The status repeats the proof of a quarantine several times, so a longer one is cut.
const PROOF_BYTES_MAX: usize = 256;
/// The same for the reason of a withheld vote, which ends with a command.
const REASON_BYTES_MAX: usize = 1024;

/// Returns whether a member is too old. Its cluster version says nothing, because a trial may hold it low.
pub(super) fn is_too_old(answer: &admin::StatusResponse) -> bool {
    !answer.blank && answer.cluster_version_max < OLDEST_VERSION_MAX
}

/// Converts a node's answer. Returns `None` for an invalid answer, which counts as no answer.
///
/// Settings that the node does not report count as `wanted`: an older node can never accept them.
pub(super) fn from_wire(answer: admin::StatusResponse, wanted: Scoring) -> Option<NodeReport> {
    let incarnation = Incarnation::from_wire(answer.incarnation)?;
    if answer.blank {
        return Some(NodeReport {
            incarnation,
            identity: None,
        });
    }
    let role = match answer.role() {
        admin::Role::Leader => Role::Leader,
        admin::Role::Candidate => Role::Candidate,
        admin::Role::Learner => Role::Learner,
        admin::Role::Follower | admin::Role::Unspecified => Role::Follower,
    };
    let (alarms, space) = (alarms(&answer), space(&answer));
    let ledger = answer.ledger.unwrap_or_default();
    let auth = (answer.auth).filter(|_| answer.cluster_version >= USERS_VERSION);
    let identity = Identity {
        last_entry: (answer.last_term, answer.last_index),
        moved_from: Some(answer.moved_from).filter(|from| !from.is_empty()),
        alarms,
        space,
        comparison: answer.comparison.map_or(Comparison::NotAsked, comparison),
        shedding: answer.shedding.map(shedding),
        cluster_id: ClusterId::from_wire(answer.cluster_id)?,
        lineage: Lineage::from_wire(answer.lineage)?,
        member_id: MemberId::from_wire(answer.member_id)?,
        open: answer.open,
        import: answer.import.map(|import| Import {
            revision: import.revision,
            done_bytes: import.done_bytes,
            total_bytes: import.total_bytes,
        }),
        auth: auth.map(|auth| AuthReport {
            is_enabled: auth.enabled,
            digest: auth.declared_digest,
            declared: auth.declared_users,
        }),
        ended: answer.ended_lineages.into_iter().map(Lineage).collect(),
        revision: answer.revision,
        role,
        leader: MemberId::from_wire(answer.leader_id),
        term: answer.term,
        config_index: answer.config_index,
        members: answer
            .members
            .into_iter()
            .map(member_from_wire)
            .collect::<Option<_>>()?,
        removed: answer.removed_ids.into_iter().map(MemberId).collect(),
        is_joint: answer.joint,
        members_may_be_stale: answer.members_may_be_stale,
        rolled_back: !answer.rolled_back.is_empty(),
        withheld_vote: (!answer.withheld_vote.is_empty()).then(|| {
            let why = &answer.withheld_vote;
            why[..why.floor_char_boundary(REASON_BYTES_MAX)].to_owned()
        }),
        quarantined: (!answer.quarantined.is_empty()).then(|| {
            let proof = &answer.quarantined;
            proof[..proof.floor_char_boundary(PROOF_BYTES_MAX)].to_owned()
        }),
        scoring: answer.cluster_config.unwrap_or_default().scoring(wanted),
        ledger: LedgerExport {
            mongodb: ledger.mongodb,
            error: ledger.error,
            warning: ledger.warning,
            lost: ledger.lost,
            judged_ago: ledger.judged_ago_ms.map(Duration::from_millis),
        },
    };
    Some(NodeReport {
        incarnation,
        identity: Some(identity),
    })
}

fn comparison(found: admin::Comparison) -> Comparison {
    use admin::comparison::Outcome;
    match found.outcome() {
        Outcome::Unspecified => Comparison::NotAsked,
        Outcome::Unknown => Comparison::Unknown(found.evidence),
        Outcome::Equal => Comparison::Equal(found.evidence),
        Outcome::Different => {
            let witnesses = found.witness_ids.into_iter().map(MemberId).collect();
            Comparison::Different(found.evidence, witnesses)
        }
    }
}

fn shedding(waits: admin::Shedding) -> Shedding {
    match waits.delay_micros {
        0 => Shedding::Behind,
        delay => Shedding::Slow {
            delay: Duration::from_micros(delay),
            usual: Duration::from_micros(waits.usual_micros),
        },
    }
}

fn alarms(answer: &admin::StatusResponse) -> Vec<Alarm> {
    let convert = |alarm: &admin::Alarm| {
        let member = MemberId::from_wire(alarm.member_id);
        match alarm.kind() {
            admin::alarm::Kind::NoSpace => Some(Alarm::NoSpace(member)),
            admin::alarm::Kind::Corrupt => Some(Alarm::Corrupt(member)),
            admin::alarm::Kind::Unspecified => None,
        }
    };
    answer.alarms.iter().filter_map(convert).collect()
}

fn space(answer: &admin::StatusResponse) -> Option<Space> {
    (answer.quota_bytes > 0).then(|| Space {
        data_bytes: answer.db_bytes,
        quota_bytes: answer.quota_bytes,
        disk: answer.disk.map(|disk| Disk {
            free_bytes: disk.free_bytes,
            total_bytes: disk.total_bytes,
            is_full: disk.is_full,
        }),
        compacted_for_quota: answer.compacted_for_quota,
        memory_pressure: answer.memory_pressure.map(|it| MemoryPressure {
            limit_bytes: it.limit_bytes,
            is_full: it.is_full,
        }),
    })
}

fn member_from_wire(member: admin::Member) -> Option<Member> {
    Some(Member {
        id: MemberId::from_wire(member.id)?,
        name: member.name,
        incarnation: Incarnation::from_wire(member.incarnation),
        is_learner: member.is_learner,
        last_heard_ms: member.last_heard_ms,
        active: member.active,
        caught_up: member.caught_up,
        score: member.score,
        fast_score: Some(member.fast_score).filter(|score| *score != 0),
        last_verdict: member.last_verdict,
        is_cut_off: member.is_cut_off,
    })
}

/// Members before 0.12.0 report this only in the text of the error.
pub(super) fn is_export_denied(ledger: &admin::LedgerStatus) -> bool {
    (ledger.is_denied).unwrap_or_else(|| ledger.error.contains("denied access"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_members_report_a_denial_by_its_text() {
        let old = "MongoDB at db:27017 denied access: Authentication failed";
        for (is_denied, error, expected) in [
            (Some(true), "other words", true),
            (Some(false), old, false),
            (None, old, true),
            (None, "cannot reach MongoDB", false),
        ] {
            let ledger = admin::LedgerStatus {
                is_denied,
                error: error.to_owned(),
                ..Default::default()
            };
            assert_eq!(is_export_denied(&ledger), expected, "{ledger:?}");
        }
    }

    #[test]
    fn a_blank_node_only_reports_its_disk() {
        let answer = admin::StatusResponse {
            incarnation: 7,
            blank: true,
            ..Default::default()
        };
        let report = from_wire(answer, Scoring::default()).expect("valid");
        assert_eq!(
            report,
            NodeReport {
                incarnation: Incarnation(7),
                identity: None
            }
        );
    }

    #[test]
    fn settings_that_a_node_does_not_know_count_as_matching() {
        let wanted = Scoring {
            window_ms: 777,
            slow_ratio: 77,
            ..Scoring::default()
        };
        let mut answer = admin::StatusResponse {
            incarnation: 7,
            cluster_id: 1,
            lineage: 1,
            member_id: 1,
            ..Default::default()
        };
        answer.cluster_config.get_or_insert_default().window_ms = Some(500);
        let scoring = from_wire(answer, wanted).unwrap().identity.unwrap().scoring;
        assert_eq!((scoring.window_ms, scoring.slow_ratio), (500, 77));
    }

    #[test]
    fn a_member_is_judged_by_its_highest_cluster_version() {
        for (blank, cluster_version, cluster_version_max, expected) in [
            (false, 7, 7, true),
            (false, 7, 9, true),
            (false, 0, 0, true),
            (false, 1, 10, false),
            (false, 7, 11, false),
            (true, 0, 0, false),
        ] {
            let answer = admin::StatusResponse {
                blank,
                cluster_version,
                cluster_version_max,
                ..Default::default()
            };
            assert_eq!(is_too_old(&answer), expected, "{answer:?}");
        }
    }

    #[test]
    fn an_invalid_answer_counts_as_none() {
        let answer = admin::StatusResponse {
            incarnation: 7,
            ..Default::default()
        };
        assert_eq!(from_wire(answer, Scoring::default()), None);
        assert_eq!(
            from_wire(admin::StatusResponse::default(), Scoring::default()),
            None
        );
    }
}
