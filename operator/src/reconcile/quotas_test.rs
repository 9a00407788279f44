//! Tests the status, the events and the pods of a cluster with `spec.quotas`.

use raftery_plan::quotas::{Level, Report, Rule, Usage};
use raftery_walks::Model;
use serde_json::{Value, json};

use super::pass::Pass;
use super::world_test::{DEMO, POD, SET, World};
use crate::observe::QuotaRefusals;

fn spec() -> Value {
    let rule = |name| json!({"name": name, "prefix": name, "size": 100});
    json!({"quotas": [rule("b"), rule("a")]})
}

/// Returns the report of a member that has the rules of `spec`.
fn report(bytes: [u64; 2]) -> Report {
    let usage = |(name, bytes): (&str, u64)| Usage {
        rule: Rule {
            name: name.into(),
            prefix: name.into(),
            bytes_max: Some(100),
            ..Rule::default()
        },
        bytes,
        ..Usage::default()
    };
    Report {
        is_enabled: true,
        rules: ["a", "b"].into_iter().zip(bytes).map(usage).collect(),
    }
}

/// Reconciles as if three healthy members had reported this, and returns the reasons of the events.
async fn with_members(world: &mut World, report: Option<Report>) -> String {
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let memory = world.operator.memories.take("u1");
    let cluster = cache.clusters.state().remove(0);
    let mut pass = Pass::new(context, cache, "default", cluster, memory);
    pass.load().await.unwrap();
    let prepared = Box::pin(pass.prepare(pass.parse().unwrap())).await;
    let mut it = prepared.unwrap().unwrap();
    it.snapshot.observed.ordinals = Model::founded(3).observe().ordinals;
    for (ordinal, seen) in &mut it.snapshot.observed.ordinals {
        seen.pod.as_mut().unwrap().template = it.template.hash.clone();
        let node = seen.node.as_mut().unwrap().identity.as_mut().unwrap();
        node.space.get_or_insert_default().quota_bytes = 2 << 30;
        it.snapshot
            .quotas
            .extend(report.clone().map(|it| (*ordinal, it)));
    }
    Box::pin(pass.execute(&it)).await.unwrap();
    world.operator.memories.put("u1".to_owned(), pass.memory);
    Vec::from_iter(pass.events.into_iter().map(|it| it.reason)).join(" ")
}

#[tokio::test]
async fn only_a_new_level_changes_the_status() {
    let mut world = World::running(&spec()).await;
    with_members(&mut world, Some(report([0, 0]))).await;
    assert_eq!(world.condition("demo", "QuotasApplied").0, "Applied");
    for (bytes, reason, events, is_written) in [
        ([79, 0], "Fits", "", false),
        ([80, 0], "PrefixNearlyFull", "PrefixNearlyFull", true),
        ([75, 9], "PrefixNearlyFull", "", false),
        ([100, 9], "PrefixFull", "PrefixFull", true),
        ([95, 50], "PrefixFull", "", false),
        ([110, 100], "PrefixFull", "PrefixFull", true),
        ([94, 0], "PrefixNearlyFull", "", true),
        ([74, 0], "Fits", "", true),
    ] {
        let before = world.object(DEMO);
        assert_eq!(with_members(&mut world, Some(report(bytes))).await, events);
        assert_eq!(world.object(DEMO) != before, is_written, "{bytes:?}");
        let reasons =
            ["QuotasFit", "Ready", "Writable", "Stalled"].map(|it| world.condition("demo", it).0);
        assert_eq!(
            reasons,
            [reason, "AllMembersReady", "Writable", "NotStalled"]
        );
    }
    let mut crowded = report([0, 0]);
    crowded.rules[0].prefix_count = 1 << 30;
    for events in ["QuotasOvercommitted", ""] {
        assert_eq!(
            with_members(&mut world, Some(crowded.clone())).await,
            events
        );
        assert_eq!(world.condition("demo", "QuotasFit").0, "Overcommitted");
    }
}

#[test]
fn a_new_refusal_by_any_member_shows_a_full_prefix() {
    let mut memory = QuotaRefusals::default();
    for (bytes, refusals, expected) in [
        (90, 7, Level::NearlyFull),
        (90, 0, Level::NearlyFull),
        (90, 1, Level::Full),
        (90, 1, Level::Full),
        (50, 1, Level::Fits),
    ] {
        let (leader, mut follower) = (report([bytes, 90]), report([bytes, 90]));
        follower.rules[0].refusals = refusals;
        let mut reports = [(0, leader), (1, follower)].into();
        memory.mark(&mut reports);
        let levels = [0, 1].map(|at| reports[&0].rules[at].level(Level::Fits));
        assert_eq!(levels, [expected, Level::NearlyFull]);
    }
}

#[tokio::test]
async fn rules_wait_for_the_cluster_version_and_restart_no_pod() {
    let mut world = World::running(&json!({})).await;
    let set = world.object(SET)["spec"].clone();
    world.edit(DEMO, json!({"spec": spec()})).await;
    assert_eq!(world.object(SET)["spec"], set);
    with_members(&mut world, Some(Report::default())).await;
    let (_, message) = world.condition("demo", "QuotasApplied");
    assert!(message.contains("higher cluster version"), "{message}");
}

#[tokio::test]
async fn rules_beside_a_retention_ask_for_a_choice() {
    let no_rules = Report {
        is_enabled: true,
        rules: Vec::new(),
    };
    for retention in ["24h", "Off"] {
        let mut spec = spec();
        spec["options"] = json!({"autoCompaction": retention});
        let mut world = World::running(&spec).await;
        for (report, reason) in [
            (no_rules.clone(), "InvalidSpec"),
            (report([0, 0]), "NeedsAttention"),
        ] {
            with_members(&mut world, Some(report)).await;
            let found = world.condition("demo", "QuotasApplied");
            let asks = found.1.contains("autoCompactionAtQuota");
            assert!(found.0 == reason && asks, "{found:?}");
            assert_eq!(world.stalled("demo").0, "NotStalled");
        }
        let choice = json!({"spec": {"options": {"autoCompactionAtQuota": false}}});
        world.edit(DEMO, choice).await;
        with_members(&mut world, Some(no_rules.clone())).await;
        let (_, message) = world.condition("demo", "QuotasApplied");
        assert!(message.contains("have restarted"), "{message}");
    }
}

#[tokio::test]
async fn a_new_retention_beside_rules_needs_the_choice() {
    let mut world = World::running(&spec()).await;
    let before = world.hash();
    let options = |options| json!({"spec": {"options": options}});
    (world.edit(DEMO, options(json!({"autoCompaction": "24h"})))).await;
    let (reason, message) = world.stalled("demo");
    assert!(reason == "InvalidSpec" && message.contains("autoCompactionAtQuota"));
    assert_eq!(world.hash(), before);
    (world.edit(DEMO, options(json!({"autoCompactionAtQuota": false})))).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn a_failed_request_is_reported_and_holds_up_nothing() {
    let mut world = World::running(&spec()).await;
    world.outdate_pod();
    let mut outdated = report([0, 0]);
    outdated.rules.pop();
    with_members(&mut world, Some(outdated)).await;
    assert_eq!(world.api.get(POD), None);
    let (_, message) = world.condition("demo", "Reconciling");
    assert!(message.contains("ConfigureQuotas"), "{message}");
}

#[tokio::test]
async fn invalid_rules_are_reported_and_hold_up_nothing() {
    for (field, value, cause) in [
        ("prefix", "a", "rules b and a"),
        ("size", "9e99", "below 8Ei in the rule b"),
    ] {
        let mut spec = spec();
        spec["quotas"][0][field] = value.into();
        let mut world = World::running(&spec).await;
        world.outdate_pod();
        world.reconcile("demo").await;
        assert_eq!(world.api.get(POD), None);
        let (_, message) = world.condition("demo", "QuotasApplied");
        assert!(message.contains(cause), "{message}");
    }
}

#[tokio::test]
async fn compaction_at_the_quota_reaches_the_members_as_a_variable() {
    let world = World::running(&json!({"options": {"autoCompactionAtQuota": false}})).await;
    let node = &world.object(SET)["spec"]["template"]["spec"]["containers"][0];
    let variable = json!({"name": "ETCD_AUTO_COMPACTION_AT_QUOTA", "value": "false"});
    assert_eq!(node["env"][2], variable);
    let file = world.object(&world.config_map_path())["data"]["node.yaml"].to_string();
    assert!(!file.contains("at-quota"), "{file}");
}
