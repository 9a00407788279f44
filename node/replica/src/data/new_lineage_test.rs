use std::path::Path;

use bytes::Bytes;
use raftery_raft::{LogId, LogIndex, MemberChange};
use raftery_wal::{WalIdentity, WalOptions};

use super::*;
use crate::start::{open_wal, wal_dir};

fn entry(term: u64, index: u64, payload: Payload) -> Entry {
    Entry {
        id: LogId {
            term: Term(term),
            index: LogIndex(index),
        },
        payload,
    }
}

/// The log of member 1. The last two entries may not be committed: a write, and the change that adds
/// learner 4.
fn recovered() -> RecoveredState {
    let members = [1, 2, 3].map(|id| (MemberId(id), Bytes::new())).to_vec();
    RecoveredState {
        identity: WalIdentity {
            cluster_id: 7,
            lineage: 8,
            member_id: MemberId(1),
        },
        hard_state: HardState {
            term: Term(5),
            vote: Some(MemberId(2)),
            commit: LogIndex(1),
            is_rolled_back: true,
            has_promised: false,
        },
        base: LogId::default(),
        entries: vec![
            entry(1, 1, Payload::ConfChange(ConfChange::Bootstrap { members })),
            entry(3, 2, Payload::Data(Bytes::from_static(b"acknowledged"))),
            entry(
                3,
                3,
                Payload::ConfChange(ConfChange::AddLearner {
                    id: MemberId(4),
                    context: Bytes::new(),
                }),
            ),
        ],
        repair_until: Some(LogId {
            term: Term(4),
            index: LogIndex(9),
        }),
        torn_tail: None,
    }
}

/// Returns the membership after all entries.
fn membership_after(recovered: &RecoveredState) -> Membership {
    let mut membership = Membership::default();
    for entry in &recovered.entries {
        if let Payload::ConfChange(change) = &entry.payload {
            membership.apply_conf_change(entry.id.index, change);
        }
    }
    membership
}

#[test]
fn a_member_that_continues_alone_keeps_its_entries_and_removes_the_others() {
    let alone = continue_alone(recovered(), 99, Membership::default()).unwrap();
    assert_eq!(alone.identity.lineage, 99);
    assert_eq!(alone.entries[..3], recovered().entries[..]);
    let membership = membership_after(&alone);
    assert_eq!(membership.voters, [MemberId(1)].into());
    assert!(membership.learners.is_empty());
    assert_eq!(membership.removed, [2, 3, 4].map(MemberId).into());
    assert_eq!(alone.hard_state.commit, LogIndex(6));
    assert_eq!(
        (alone.hard_state.term, alone.hard_state.vote),
        (Term(6), None)
    );
    assert!(!alone.hard_state.is_rolled_back && alone.repair_until.is_none());
}

#[test]
fn a_learner_is_promoted_and_a_removed_member_is_refused() {
    let with_identity = |id| {
        let mut recovered = recovered();
        recovered.identity.member_id = MemberId(id);
        continue_alone(recovered, 99, Membership::default())
    };
    let alone = with_identity(4).unwrap();
    assert_eq!(membership_after(&alone).voters, [MemberId(4)].into());
    assert!(matches!(
        with_identity(5),
        Err(StartError::NotMember(MemberId(5)))
    ));
}

#[test]
fn a_joint_configuration_is_left_first() {
    let joint = Membership {
        voters: [1, 4].map(MemberId).into(),
        outgoing: [1, 2].map(MemberId).into(),
        ..Membership::default()
    };
    let changes = changes_to_be_alone(MemberId(1), &joint).unwrap();
    let remove = ConfChange::Remove { id: MemberId(4) };
    assert_eq!(changes, [ConfChange::LeaveJoint, remove]);
}

#[test]
fn a_member_whose_removal_is_incomplete_continues_alone() {
    let id = MemberId(1);
    let swap = ConfChange::Change {
        changes: vec![
            MemberChange::Promote { id: MemberId(4) },
            MemberChange::Remove { id },
        ],
    };
    for changes in [
        vec![ConfChange::Remove { id }],
        vec![swap.clone()],
        vec![swap, ConfChange::LeaveJoint],
    ] {
        let mut recovered = recovered();
        for (index, change) in (4..).zip(changes) {
            recovered
                .entries
                .push(entry(3, index, Payload::ConfChange(change)));
        }
        let alone = continue_alone(recovered, 99, Membership::default()).unwrap();
        assert!(membership_after(&alone).members().eq([id]));
    }
}

fn config(data_dir: &Path, force_new_cluster: bool) -> NodeConfig {
    NodeConfig {
        data_dir: data_dir.to_owned(),
        segment_bytes: 1 << 20,
        force_new_cluster,
        ..NodeConfig::default()
    }
}

/// Starts with or without the flag, and returns the lineage.
fn start(data_dir: &Path, force_new_cluster: bool) -> u64 {
    let config = config(data_dir, force_new_cluster);
    let (wal, recovered) = open_wal(&config).unwrap().unwrap();
    let (before, mut is_scrubbed) = (recovered.identity.lineage, false);
    let scrub = || {
        is_scrubbed = true;
        Ok(())
    };
    let (wal, recovered) =
        begin_lineage_if_forced(&config, wal, recovered, Membership::default(), scrub).unwrap();
    assert_eq!(is_scrubbed, recovered.identity.lineage != before);
    assert_eq!(wal.identity(), recovered.identity);
    recovered.identity.lineage
}

#[test]
fn the_flag_has_an_effect_once_until_it_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path();
    let RecoveredState {
        identity,
        hard_state,
        base,
        entries,
        ..
    } = recovered();
    let dir = wal_dir(&config(data_dir, false));
    let options = WalOptions {
        segment_bytes: 1 << 20,
    };
    drop(Wal::create(RealFs, &dir, identity, options, base, &entries, hard_state).unwrap());

    assert_eq!(start(data_dir, false), 8);
    let forced = start(data_dir, true);
    assert_ne!(forced, 8);
    assert_eq!(
        start(data_dir, true),
        forced,
        "members may have joined since"
    );
    assert_eq!(start(data_dir, false), forced);
    assert_ne!(
        start(data_dir, true),
        forced,
        "the cluster was lost once more"
    );
}
