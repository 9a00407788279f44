use raftery_store::{
    DeleteRangeOp, KeyRange, PutOp, RangeOp, StoreError, TxnOp, TxnRequestOp, WriteOp,
};

use super::state_test::{FULL_OPTIONS, StoredState, entry, write};
use super::*;
use crate::error::LeaseError;
use crate::leases::LeaseRenewal;
use crate::stored_memory::{Growth, MemoryNeed, StoredMemory};

impl StoredState {
    fn apply_next(&mut self, command: &Command, options: ApplyOptions) -> Option<Outcome> {
        let next = self.state.applied().index.next();
        let outcome = self.state.apply(&entry(next.0, command), options).unwrap();
        self.state.store.check_invariants();
        assert!(
            self.state
                .store
                .leases()
                .eq(self.state.cluster.leases.ids())
        );
        outcome
    }

    fn run(&mut self, command: &Command) -> Outcome {
        self.apply_next(command, FULL_OPTIONS).unwrap()
    }

    fn grant(&mut self, lease: i64, ttl_s: u64) {
        let granted = self.run(&Command::GrantLease { lease, ttl_s });
        let revision = self.state.store.revision();
        assert!(matches!(granted, Outcome::LeaseChanged(Ok(at)) if at == revision));
    }

    fn put(&mut self, key: String, lease: i64) -> Result<(), StoreError> {
        let put = PutOp {
            key: key.into(),
            lease,
            ..PutOp::default()
        };
        match self.run(&write(WriteOp::Put(put))) {
            Outcome::Write(result) => result.map(drop),
            other => panic!("{other:?}"),
        }
    }

    fn keys(&self) -> Vec<String> {
        let all = RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")));
        let found = self.state.store.range(&all).unwrap().kvs.into_iter();
        found
            .map(|kv| String::from_utf8_lossy(&kv.key).into_owned())
            .collect()
    }
}

fn expire(leases: &[i64]) -> Command {
    let leases = leases.to_vec();
    Command::ExpireLeases { leases }
}

#[test]
fn the_need_of_a_write_depends_on_the_existing_keys() {
    let mut stored = StoredState::new();
    stored.put("old".to_owned(), 0).unwrap();
    let put = |key: &'static str| {
        TxnRequestOp::Put(PutOp {
            key: key.into(),
            ..PutOp::default()
        })
    };
    let delete = |from: &'static str| {
        TxnRequestOp::DeleteRange(DeleteRangeOp {
            range: KeyRange::From(from.into()),
            prev_kv: false,
        })
    };
    let txn = |failure| TxnOp {
        failure,
        ..TxnOp::default()
    };
    let nested = TxnRequestOp::Txn(txn(vec![put("new")]));
    for (ops, growth, deletes) in [
        (vec![nested, put("old")], Growth::Create, false),
        (vec![put("old"), delete("p")], Growth::Overwrite, false),
        (vec![put("compact_rev_key")], Growth::Cleanup, false),
        (vec![delete("a")], Growth::Cleanup, true),
    ] {
        let need = MemoryNeed::of(&WriteOp::Txn(txn(ops)), &stored.state);
        assert_eq!((need.growth, need.range_bytes > 0), (growth, deletes));
    }
}

#[test]
fn kept_tombstones_do_not_count_as_uncompacted_writes() {
    let measure = |stored: &StoredState| {
        let memory = StoredMemory::of(&stored.state, 0);
        (memory.uncompacted_writes, memory.is_sweeping)
    };
    let mut stored = StoredState::new();
    stored.grant(1, 5);
    stored.put("a".to_owned(), 1).unwrap();
    stored.run(&Command::RevokeLease { lease: 1 });
    stored.run(&write(WriteOp::Compact { revision: 3 }));
    assert_eq!(measure(&stored), (2, true));
    while stored.state.store.sweep() {}
    assert_eq!(measure(&stored), (0, false));
    let mut stored = stored.restart();
    while stored.state.store.sweep() {}
    stored.put("b".to_owned(), 0).unwrap();
    assert_eq!(measure(&stored), (1, false));
}

#[test]
fn an_expired_lease_takes_its_keys_along_unless_it_was_renewed() {
    let mut stored = StoredState::new();
    for lease in [1, 2, 3] {
        stored.grant(lease, 5);
        stored.put(format!("key-{lease}"), lease).unwrap();
    }
    stored.run(&Command::AdvanceLeaseClock { to_ms: 5_100 });
    let renewals = vec![LeaseRenewal {
        lease: 2,
        waited_ms: 0,
    }];
    let renewed = stored.run(&Command::RenewLeases { renewals });
    assert!(matches!(renewed, Outcome::Renewed(ttls) if ttls == [5]));
    stored.run(&expire(&[1, 2, 9, 1]));
    assert_eq!(stored.keys(), ["key-2", "key-3"]);
    let mut stored = stored.restart();
    assert_eq!(stored.keys(), ["key-2", "key-3"]);
    assert_eq!(
        stored.put("new".to_owned(), 1),
        Err(StoreError::LeaseNotFound { lease: 1 })
    );
    stored.put("new".to_owned(), 2).unwrap();
    stored.run(&expire(&[2, 3]));
    assert_eq!(stored.keys(), ["key-2", "new"]);
}

#[test]
fn a_revoked_lease_is_gone_after_a_checkpoint_and_a_snapshot() {
    let mut leader = StoredState::new();
    leader.grant(1, 60);
    leader.grant(-2, 60);
    leader.put("a".to_owned(), 1).unwrap();
    leader.checkpoint();
    let revoke = Command::RevokeLease { lease: 1 };
    let revoked = leader.run(&revoke);
    assert!(matches!(revoked, Outcome::LeaseChanged(Ok(3))));
    let revoked = leader.run(&revoke);
    assert!(matches!(
        revoked,
        Outcome::LeaseChanged(Err(LeaseError::NotFound(1)))
    ));
    leader.put("b".to_owned(), -2).unwrap();
    let mut leader = leader.restart();
    assert_eq!(leader.keys(), ["b"]);

    let mut member = StoredState::new();
    member.install_from(&mut leader);
    assert_eq!(member.keys(), ["b"]);
    member.run(&Command::RevokeLease { lease: -2 });
    assert!(member.keys().is_empty());
}

#[test]
fn a_restart_of_many_leases_may_block_and_is_durable() {
    let mut stored = StoredState::new();
    for lease in (1..).take(QUICK_VISITS_MAX + 1) {
        stored.grant(lease, 5);
    }
    stored.put("key".to_owned(), 1).unwrap();
    let restart = Command::RestartLeases { to_ms: 60_000 };
    let quick = ApplyOptions {
        may_take_long: false,
        ..FULL_OPTIONS
    };
    assert!(stored.apply_next(&restart, quick).is_none());
    stored.run(&restart);
    let mut stored = stored.restart();
    for (to_ms, keys) in [(65_099, 1), (65_100, 0)] {
        stored.run(&Command::AdvanceLeaseClock { to_ms });
        stored.run(&expire(&[1]));
        assert_eq!(stored.keys().len(), keys);
    }
}

#[test]
fn a_revocation_of_many_keys_waits_for_a_thread_that_may_block() {
    let mut stored = StoredState::new();
    stored.grant(1, 60);
    for key in 0..=QUICK_VISITS_MAX {
        stored.put(format!("{key:04}"), 1).unwrap();
    }
    let revision = stored.state.store.revision();
    let revoke = Command::RevokeLease { lease: 1 };
    let quick = ApplyOptions {
        may_take_long: false,
        ..FULL_OPTIONS
    };
    assert!(stored.apply_next(&revoke, quick).is_none());
    assert_eq!(stored.state.store.revision(), revision);
    let last = DeleteRangeOp {
        range: KeyRange::Key(Bytes::from_static(b"0000")),
        prev_kv: false,
    };
    stored.run(&write(WriteOp::DeleteRange(last)));
    assert!(stored.apply_next(&revoke, quick).is_some());
    assert_eq!(stored.state.store.revision(), revision + 2);
    assert!(stored.keys().is_empty());
}
