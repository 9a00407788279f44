//! Tests the rules, counters and admission of quotas by prefix. The simulator adds faults and concurrent members.

use std::time::Duration;

use fastrand::Rng;
use raftery_raft::{Instant, MemberId};
use raftery_store::{DeleteRangeOp, KeyRange, LiveCount, PutOp, RangeOp, TxnOp, TxnRequestOp};

use super::state_import_test::{Member, original, steps};
use super::state_test::write;
use super::*;
use crate::auth::Need;
use crate::command::{ForwardError, NO_CLIENT};
use crate::{
    Quota, QuotaAdmission, QuotaChange, QuotaRuleError, QuotaRules, QuotaScan, QuotaUsage,
    QuotaVerdict, SpaceAlarm, SpaceUsage, SpaceWork,
};

const ENABLE: Command = Command::SetClusterVersion {
    version: ClusterVersion::PREFIX_QUOTAS,
};

/// Allows each child 1,000 bytes in five keys.
fn rule(name: &str, prefix: &str) -> QuotaRule {
    QuotaRule {
        name: name.into(),
        prefix: prefix.to_owned().into(),
        each: true,
        bytes_max: Some(1_000),
        keys_max: Some(5),
    }
}

/// Returns a put after which the key counts for `bytes`.
fn put_op(key: &str, bytes: usize) -> PutOp {
    PutOp {
        key: key.to_owned().into(),
        value: vec![0; bytes - 64 - key.len()].into(),
        ..PutOp::default()
    }
}

fn put(key: &str, bytes: usize) -> WriteOp {
    WriteOp::Put(put_op(key, bytes))
}

fn txn(success: Vec<TxnRequestOp>, failure: Vec<TxnRequestOp>) -> TxnOp {
    TxnOp {
        compare: Vec::new(),
        success,
        failure,
    }
}

fn delete_all() -> DeleteRangeOp {
    DeleteRangeOp {
        range: KeyRange::From("/".into()),
        prev_kv: false,
    }
}

impl Member {
    fn with_tenants(keys: &[(&str, usize)]) -> Self {
        let mut member = Self::new();
        member.run(&ENABLE);
        member.set(rule("tenants", "/"));
        for (key, bytes) in keys {
            member.run(&write(put(key, *bytes)));
        }
        member
    }

    fn change(&mut self, change: QuotaChange) -> Result<(), QuotaRuleError> {
        match self.run(&Command::ChangeQuotas(change)) {
            Outcome::Quotas(result) => result,
            other => panic!("{other:?}"),
        }
    }

    fn set(&mut self, rule: QuotaRule) {
        self.change(QuotaChange::Set(rule)).unwrap();
    }

    fn admits(&self, op: &WriteOp) -> bool {
        let verdict = QuotaAdmission::default().admit(&self.state, op);
        matches!(verdict, QuotaVerdict::Admit(_))
    }

    fn usage(&self) -> Vec<QuotaUsage> {
        let mut scan = QuotaScan::new(&self.state.cluster.quota_rules, 3);
        scan.step(&self.state, usize::MAX, |_| true).unwrap()
    }

    /// Writes keys of 100 bytes, each in its own child of `/a/`.
    fn fill(&mut self, keys: u64) {
        let puts = (0..keys).map(|at| TxnRequestOp::Put(put_op(&format!("/a/{at:05}/k"), 100)));
        self.run(&write(WriteOp::Txn(txn(puts.collect(), Vec::new()))));
    }
}

#[test]
fn bad_rules_are_refused_with_their_cause() {
    use QuotaRuleError as E;
    let many =
        |count: usize| Vec::from_iter((0..count).map(|n| rule(&n.to_string(), &n.to_string())));
    let unlimited = QuotaRule {
        bytes_max: None,
        keys_max: None,
        ..rule("a", "/")
    };
    let mut cases = vec![
        (vec![rule("a", "")], E::EmptyPrefix("a".into())),
        (
            vec![rule("a", &"/".repeat(1_025))],
            E::LongPrefix("a".into()),
        ),
        (vec![unlimited], E::NoLimit("a".into())),
        (
            vec![rule("a", "/"), rule("a", "/b")],
            E::DuplicateName("a".into()),
        ),
        (
            vec![rule("b", "/"), rule("a", "/")],
            E::DuplicatePrefix("a".into(), "b".into()),
        ),
        (many(257), E::TooMany),
    ];
    for name in ["", "A", "-a", "a-", "a.b", "ä", &"a".repeat(64)] {
        cases.push((vec![rule(name, "/")], E::InvalidName(name.into())));
    }
    let mut member = Member::with_tenants(&[]);
    for (rules, error) in cases {
        assert_eq!(member.change(QuotaChange::Replace(rules)), Err(error));
        assert_eq!(*member.state.cluster.quota_rules, [rule("tenants", "/")]);
    }
    member.change(QuotaChange::Replace(many(256))).unwrap();
    member.set(rule("7", &"/".repeat(1_024)));
    assert_eq!(
        member.change(QuotaChange::Set(rule("a", "/"))),
        Err(E::TooMany)
    );
    assert_eq!(
        member.change(QuotaChange::Delete("a".into())),
        Err(E::NotFound("a".into()))
    );
}

#[test]
fn only_a_state_with_rules_has_layout_13() {
    let mut member = Member::new();
    let early = member.change(QuotaChange::Set(rule("a", "/")));
    assert_eq!(early, Err(QuotaRuleError::NotEnabled));
    member.run(&ENABLE);
    member.run(&Command::MarkLeadership { id: 7 });
    let before = member.state.cluster.encode().unwrap();
    assert_eq!(before[0], 12);
    member.set(rule("a", "/"));
    let encoded = member.state.cluster.encode().unwrap();
    let rules = [13, 1, 1, b'a', 1, b'/', 1, 1, 0xe8, 7, 1, 5];
    assert_eq!(encoded, [&rules[..], &before].concat());
    assert_eq!(
        ClusterState::decode(&encoded).unwrap().encode().unwrap(),
        encoded
    );
    member.change(QuotaChange::Delete("a".into())).unwrap();
    assert_eq!(member.state.cluster.encode().unwrap(), before);
}

#[test]
fn peers_forward_only_valid_changes_of_one_rule() {
    let forward = |change| {
        let command = Command::ChangeQuotas(change);
        assert!(command.is_administrative() && matches!(command.need(), Some(Need::Root)));
        command::check_forwarded(
            NO_CLIENT.origin,
            &command::encode(NO_CLIENT, &command).unwrap(),
        )
    };
    assert!(
        forward(QuotaChange::Set(rule("a", "/")))
            .unwrap()
            .is_forwarded()
    );
    assert!(
        forward(QuotaChange::Delete("a".into()))
            .unwrap()
            .is_forwarded()
    );
    let invalid = forward(QuotaChange::Set(rule("a", "")));
    assert!(matches!(invalid, Err(ForwardError::Quota(_))));
    let all = forward(QuotaChange::Replace(Vec::new()));
    assert!(matches!(all, Err(ForwardError::LeaderOnly)));
}

#[test]
fn new_keys_stop_at_the_limit_and_growth_later() {
    let mut member = Member::with_tenants(&[("/a/1", 900)]);
    for key in ["/b/1", "/b/2", "/b/3", "/b/4", "/b/5"] {
        assert!(member.admits(&put(key, 100)));
        member.run(&write(put(key, 100)));
    }
    for (key, bytes_max) in [
        ("/a/2", 100),
        ("/a/1", 900 + 1_024),
        ("/b/1", 100 + 1_024),
        ("/c/", 1_000),
    ] {
        assert!(member.admits(&put(key, bytes_max)), "{key}");
        assert!(!member.admits(&put(key, bytes_max + 1)), "{key}");
    }
    assert!(!member.admits(&put("/b/6", 100)));
    assert!(member.admits(&put("/no-child", 5_000)));
    member.set(QuotaRule {
        bytes_max: Some(10_000),
        ..rule("tenants", "/")
    });
    assert!(member.admits(&put("/a/1", 11_000)));
    assert!(!member.admits(&put("/a/1", 11_001)));
    member.set(QuotaRule {
        bytes_max: Some(u64::MAX),
        ..rule("tenants", "/")
    });
    assert!(member.admits(&put("/a/1", 5_000)));
}

#[test]
fn writes_without_growth_pass_far_above_a_lowered_limit() {
    let mut member = Member::with_tenants(&[("/a/1", 900)]);
    member.set(QuotaRule {
        bytes_max: Some(0),
        keys_max: Some(0),
        ..rule("tenants", "/")
    });
    let keep = WriteOp::Put(PutOp {
        ignore_value: true,
        ..put_op("/a/1", 68)
    });
    for op in [
        put("/a/1", 900),
        put("/a/1", 100),
        keep.clone(),
        WriteOp::DeleteRange(delete_all()),
    ] {
        assert!(member.admits(&op), "{op:?}");
    }
    assert!(!member.admits(&put("/a/1", 900 + 1_025)));
    member.run(&write(keep));
    assert_eq!(member.usage()[0].prefixes[0].1.bytes, 900);
}

#[test]
fn small_updates_pass_far_above_the_limit_up_to_a_bound() {
    let mut member = Member::with_tenants(&[("/a/1", 20_000), ("/a/2", 20_000)]);
    // Kubernetes sets `deletionTimestamp` in a transaction.
    let marked = vec![TxnRequestOp::Put(put_op("/a/2", 20_050))];
    assert!(member.admits(&WriteOp::Txn(txn(marked, vec![]))));
    assert!(!member.admits(&put("/a/3", 100)));
    let mut bytes = 20_000;
    for step in [1_024, 32, 1] {
        while bytes < 100_000 && member.admits(&put("/a/1", bytes + step)) {
            bytes += step;
            member.run(&write(put("/a/1", bytes)));
        }
    }
    assert_eq!(bytes + 20_000, 1_100 + 2 * (32 << 10));
}

#[test]
fn a_transaction_counts_its_larger_branch_for_each_prefix() {
    let member = Member::with_tenants(&[("/a/1", 500)]);
    let new = |key| TxnRequestOp::Put(put_op(key, 300));
    let admits = |success, failure| member.admits(&WriteOp::Txn(txn(success, failure)));
    assert!(admits(vec![new("/a/2"), new("/b/2")], vec![new("/a/3")]));
    assert!(!admits(vec![], vec![new("/a/2"), new("/a/3")]));
    let nested = TxnRequestOp::Txn(txn(vec![], vec![new("/a/3")]));
    assert!(!admits(vec![new("/a/2"), nested], vec![]));
}

#[test]
fn writes_in_flight_hold_back_only_their_own_prefix() {
    let mut member = Member::with_tenants(&[("/a/1", 100)]);
    // Two rules count the same prefix, and must not reserve its room twice.
    member.set(QuotaRule {
        each: false,
        ..rule("a", "/a/")
    });
    let mut admission = QuotaAdmission::default();
    let [first, ..] =
        [("/a/2", 450), ("/a/3", 450), ("/a/1", 100), ("/b/1", 1_000)].map(|(key, bytes)| {
            match admission.admit(&member.state, &put(key, bytes)) {
                QuotaVerdict::Admit(reservation) => reservation,
                other => panic!("{key}: {other:?}"),
            }
        });
    member
        .change(QuotaChange::Replace(vec![rule("renamed", "/")]))
        .unwrap();
    let next = put("/a/4", 450);
    assert!(matches!(
        admission.admit(&member.state, &next),
        QuotaVerdict::Wait(_)
    ));
    admission.release(first);
    assert!(matches!(
        admission.admit(&member.state, &next),
        QuotaVerdict::Admit(_)
    ));
}

#[test]
fn admitting_a_put_without_counted_growth_allocates_nothing() {
    let op = put("/a/1", 100);
    for member in [Member::new(), Member::with_tenants(&[("/a/1", 100)])] {
        let allocated = allocation_counter::measure(|| assert!(member.admits(&op)));
        assert_eq!(allocated.count_total, 0);
    }
}

#[test]
fn a_new_rule_is_counted_in_steps_between_entries() {
    let mut member = Member::with_tenants(&[]);
    member.fill(6_000);
    member.set(rule("children", "/a/"));
    let progress = |member: &Member| {
        Vec::from_iter(
            member
                .usage()
                .iter()
                .map(|it| (it.is_counting, it.prefix_count)),
        )
    };
    assert_eq!(progress(&member), [(true, 1_000), (false, 1)]);
    for key in ["/a/0/behind", "/a/9/ahead"] {
        member.run(&write(put(key, 500)));
    }
    while let SpaceWork::Swept = member.state.next_space_work(false) {}
    assert_eq!(progress(&member), [(false, 6_002), (false, 1)]);
    let count = LiveCount {
        bytes: 500,
        keys: 1,
    };
    assert_eq!(
        member.usage()[0].prefixes[..2],
        [("/a/0/".into(), count), ("/a/9/".into(), count)]
    );
}

#[test]
fn large_deletes_their_rollback_and_a_recovery_keep_counts() {
    let mut member = Member::with_tenants(&[("!outside", 100)]);
    member.set(rule("children", "/a/"));
    member.fill(2_000);
    let before = member.usage();
    let read = TxnRequestOp::Range(RangeOp::new(KeyRange::From("!".into())));
    let op = WriteOp::Txn(txn(
        vec![TxnRequestOp::DeleteRange(delete_all()), read],
        vec![],
    ));
    let refused = member.run(&Command::Write {
        op,
        answer_bytes_max: Some(1),
    });
    assert!(matches!(refused, Outcome::Write(Err(_))));
    member.run(&Command::EndLineage {
        lineage: 1,
        bump: 1_000,
    });
    assert_eq!(member.usage(), before);
    member.state.store.flush().unwrap();
    member.state.store.sync_point().run().map(drop).unwrap();
    member.fs.crash_at_random(&mut Rng::with_seed(1));
    member = Member::open(member.fs);
    assert_eq!(member.usage(), before);
    member.run(&write(WriteOp::DeleteRange(delete_all())));
    assert!(member.usage().iter().all(|it| it.prefix_count == 0));
}

#[test]
fn an_import_keeps_the_rules_and_may_exceed_them() {
    let blocked = |key| QuotaRule {
        each: false,
        keys_max: Some(0),
        ..rule(key, key)
    };
    let rules = QuotaChange::Replace(["a", "b", "c", "d"].map(blocked).into());
    let setup = [ENABLE, Command::ChangeQuotas(rules)];
    let mut keys = 0;
    for seed in 0..10 {
        let rng = &mut Rng::with_seed(seed);
        let (mut original, source, writes) = original(rng);
        for command in &setup {
            original.run(command);
        }
        let import = [ImportStep::Await]
            .into_iter()
            .chain(steps(source, &writes, 5));
        let log = Vec::from_iter(setup.iter().cloned().chain(import.map(Command::Import)));
        let usage = Member::new().follow(&log, rng).usage();
        assert_eq!(usage, original.usage(), "seed {seed}");
        keys += usage[0].prefixes[0].1.keys;
    }
    assert!(keys > 0);
}

#[test]
fn children_count_for_the_memory_that_they_allocate() {
    let mut member = Member::with_tenants(&[]);
    member.fill(5_000);
    let before = member.state.store.index_memory();
    let allocated = allocation_counter::measure(|| {
        let store = &mut member.state.store;
        store.set_count_scopes(["/", "/a/"].map(|it| rule("a", it).scope()).into_iter());
        store.count_prefixes(usize::MAX);
    });
    let counted = member.state.store.index_memory().live_bytes - before.live_bytes;
    let real = allocated.bytes_current.unsigned_abs();
    println!("{real} bytes count as {counted}");
    assert!((counted * 3 / 4..=counted).contains(&real));
    member.set(rule("tenants", "/"));
    assert_eq!(member.state.store.index_memory(), before);
}

#[test]
fn a_scan_in_steps_finds_the_fullest_selected_prefixes() {
    let keys = [
        ("/a/1", 300),
        ("/b/1", 100),
        ("/b/2", 100),
        ("/c/1", 900),
        ("/d/1", 500),
    ];
    let member = Member::with_tenants(&keys);
    let rules = QuotaRules::new(vec![rule("deleted", "/x"), rule("tenants", "/")]);
    let mut scan = QuotaScan::new(&rules.unwrap(), 2);
    let steps = [(); 4].map(|()| scan.step(&member.state, 1, |prefix| prefix != b"/c/"));
    let count = |bytes, keys| LiveCount { bytes, keys };
    let expected = QuotaUsage {
        rule: rule("tenants", "/"),
        is_counting: false,
        prefixes: vec![("/d/".into(), count(500, 1)), ("/b/".into(), count(200, 2))],
        prefix_count: 3,
    };
    assert_eq!(steps, [None, None, None, Some(vec![expected])]);
}

/// Overwrites one key with three times the cluster's quota, beside live data and a retention that frees nothing.
/// Returns true if the largest write of another tenant always fits or waits for a compaction, without an alarm.
fn others_can_write(live_bytes: usize, at_quota: Option<bool>, has_rules: bool) -> bool {
    let mut member = Member::with_tenants(&[("/b/1", live_bytes - 1_000)]);
    let configured = Quota {
        bytes: 100_000,
        request_bytes_max: 3_000,
        compacts: false,
    };
    let (quota, now) = (
        configured.beside_retention(at_quota, has_rules),
        Instant::default(),
    );
    let mut alarm = SpaceAlarm::new(now, MemberId(1), configured, Duration::from_secs(7));
    alarm.set_quota(quota);
    (0..300).all(|_| {
        member.run(&write(put("/a/1", 1_000)));
        let (store, alarms) = (&member.state.store, &member.state.cluster.alarms);
        let (bytes, live_bytes) = (store.logical_bytes(), store.live_bytes());
        let usage = SpaceUsage {
            bytes,
            live_bytes,
            refuses_new_data: false,
            alarms,
        };
        let has_alarm = alarm.check(now, usage).is_some();
        if let Some(bytes) = quota.bytes_to_free(bytes, live_bytes) {
            let revision = store.revision_that_frees(bytes);
            member.run(&write(WriteOp::Compact { revision }));
        }
        !has_alarm && quota.fits(member.state.store.logical_bytes(), quota.request_bytes_max)
    })
}

#[test]
fn one_key_overwritten_without_end_stops_no_other_tenant() {
    for live_bytes in [2_000, 50_000, 77_000] {
        assert!(others_can_write(live_bytes, None, true), "{live_bytes}");
    }
    assert!(others_can_write(2_000, Some(true), false));
    assert!(!others_can_write(2_000, None, false));
    assert!(!others_can_write(2_000, Some(false), true));
}
