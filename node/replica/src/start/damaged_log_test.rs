use raftery_fs::Fs;
use raftery_raft::{ConfChange, Entry, HardState, LogId, MemberId, Term};
use raftery_state::command::{self, Command, NO_CLIENT};
use raftery_state::{ClusterVersion, MemberRecord};
use raftery_store::{PutOp, StoreOptions, WriteOp};
use raftery_wal::WalIdentity;
use tempfile::TempDir;

use super::*;
use crate::data::recovery::apply_committed;
use crate::data::salvage::{Salvaged, salvage};
use crate::data::state_lock::State;

const OPTIONS: WalOptions = WalOptions {
    segment_bytes: 64 << 10,
};
const APPLIED: usize = 11;

/// A stopped member. The entries 2 to 21 are puts whose revisions equal their indexes.
struct Disk {
    config: NodeConfig,
    entries: Vec<Entry>,
    directory: TempDir,
}

fn data(command: &Command) -> Payload {
    Payload::Data(command::encode(NO_CLIENT, command).unwrap())
}

fn value(index: u64) -> String {
    format!("the value {index:02}")
}

fn put(index: u64) -> Payload {
    let op = WriteOp::Put(PutOp {
        key: format!("key{index}").into(),
        value: value(index).into(),
        ..PutOp::default()
    });
    data(&Command::Write {
        op,
        answer_bytes_max: None,
    })
}

impl Disk {
    /// `later` follows the puts, and a bit flips in the put with the index `damaged`.
    fn new(voters: u64, later: Vec<Payload>, damaged: u64) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let config = NodeConfig {
            data_dir: directory.path().join("data"),
            segment_bytes: OPTIONS.segment_bytes,
            ..NodeConfig::default()
        };
        let member = |id| (MemberId(id), MemberRecord::default().encode().unwrap());
        let members = (1..=voters).map(member).collect();
        let first = Payload::ConfChange(ConfChange::Bootstrap { members });
        let payloads = [first].into_iter().chain((2..=21).map(put)).chain(later);
        let entry = |(index, payload)| Entry {
            id: LogId {
                term: Term(1),
                index: LogIndex(index),
            },
            payload,
        };
        let entries = Vec::from_iter((1..).zip(payloads).map(entry));
        let identity = WalIdentity {
            cluster_id: 7,
            lineage: 8,
            member_id: MemberId(1),
        };
        let hard_state = HardState {
            term: Term(1),
            vote: Some(MemberId(1)),
            commit: LogIndex(APPLIED as u64),
            ..HardState::default()
        };
        let (dir, base) = (wal_dir(&config), LogId::default());
        drop(Wal::create(RealFs, &dir, identity, OPTIONS, base, &entries, hard_state).unwrap());
        let (_, log) = open(&config).unwrap().unwrap();
        let (options, version) = (StoreOptions::default(), ClusterVersion::HIGHEST);
        let mut state = State::open(RealFs, &config.data_dir, options, version, 0).unwrap();
        apply_committed(&log, &mut state).unwrap();

        let (segment, wanted) = (dir.join("0000000000000001.wal"), value(damaged));
        let mut bytes = std::fs::read(&segment).unwrap();
        let at = (bytes.windows(wanted.len())).position(|it| it == wanted.as_bytes());
        bytes[at.unwrap()] ^= 1;
        std::fs::write(&segment, bytes).unwrap();
        Self {
            config,
            entries,
            directory,
        }
    }

    /// Returns a disk as it is, and another one on which the repair has begun.
    fn before_and_during_repair(voters: u64, later: &[Payload], damaged: u64) -> [Self; 2] {
        let disks = [(); 2].map(|()| Self::new(voters, later.to_vec(), damaged));
        drop(Wal::begin_repair(RealFs, &wal_dir(&disks[1].config), OPTIONS).unwrap());
        disks
    }

    fn open(&self) -> RecoveredState {
        open(&self.config).unwrap().unwrap().1
    }

    fn salvage(&self) -> (Salvaged, Option<u64>) {
        let output = self.directory.path().join("snapshot.db");
        salvage(&self.config.data_dir, None, &output).unwrap()
    }
}

#[test]
fn the_only_voter_ignores_damage_in_applied_entries() {
    for disk in Disk::before_and_during_repair(1, &[], 3) {
        let (salvaged, first_lost_entry) = disk.salvage();
        assert_eq!((salvaged.keys, salvaged.revision), (20, 21));
        assert_eq!(first_lost_entry, None);
        assert_eq!(salvaged.unapplied_writes.unwrap(), Some(0));
        for _ in 0..2 {
            let log = disk.open();
            assert_eq!(log.entries, disk.entries[APPLIED..]);
            assert_eq!(log.repair_until, None);
        }
    }
}

#[test]
fn the_only_voter_exits_if_later_entries_are_lost() {
    let later = [data(&Command::RevokeLease { lease: 1 })];
    for disk in Disk::before_and_during_repair(1, &later, 15) {
        let names = || RealFs.list(&disk.config.data_dir).unwrap().len();
        let before = names();
        let error = open(&disk.config).unwrap_err();
        assert!(error.is_unusable_log(), "{error}");
        assert!(error.to_string().contains("revision 14 "), "{error}");
        assert_eq!(names(), before, "the log stays in place");

        let (salvaged, first_lost_entry) = disk.salvage();
        assert_eq!((salvaged.keys, salvaged.revision), (13, 14));
        assert_eq!(first_lost_entry, Some(15));
        assert_eq!(salvaged.unapplied_writes.unwrap(), Some(7));
    }
}

#[test]
fn any_sign_of_another_voter_leaves_the_repair_to_the_leader() {
    let promote = Payload::ConfChange(ConfChange::Promote { id: MemberId(2) });
    let remove = Payload::ConfChange(ConfChange::Remove { id: MemberId(2) });
    for (voters, later, damaged) in [
        (3, vec![], 3),
        (1, vec![promote.clone()], 3),
        (1, vec![promote], 15),
        (2, vec![remove], 3),
    ] {
        for disk in Disk::before_and_during_repair(voters, &later, damaged) {
            let log = disk.open();
            assert_eq!(log.repair_until, disk.entries.last().map(|it| it.id));
            assert!(log.entries.is_empty(), "their batch is damaged");
        }
    }
}

#[test]
fn a_forced_recovery_keeps_the_entries_before_the_first_lost_one() {
    for (damaged, kept) in [(3, 21), (15, 14)] {
        for mut disk in Disk::before_and_during_repair(3, &[], damaged) {
            disk.config.force_new_cluster = true;
            let log = disk.open();
            assert_eq!(log.entries, disk.entries[APPLIED..kept]);
            assert_eq!(log.repair_until.is_some(), kept < 21);
        }
    }
}
