//! Tests specs that still have removed fields.

use serde_json::{Value, json};

use super::world_test::{APPS, CORE, DEMO, POD, SET, World};
use crate::api::DesiredCluster;

/// Returns what the API server has added to every object under e2a9e84.
fn filled_in() -> Value {
    json!({
        "raft": {"heartbeatInterval": "100ms", "electionTimeout": "1s", "adaptive": true},
        "behaviour": {
            "window": "1s", "slowRatio": 3, "floor": "5ms", "halfLife": "10m", "recovery": "1m",
            "points": {
                "healthy": 1, "caughtUp": 5, "tookOver": 5, "missed": 20, "unreachable": 20,
                "slow": 3, "verySlow": 8, "farBehind": 4, "campaigned": 20, "restarted": 10,
                "snapshot": 15, "repaired": 100, "full": 50, "judged": 20,
            },
        },
        "pod": {},
    })
}

#[tokio::test]
async fn the_values_that_the_first_crd_filled_in_are_ignored() {
    let [plain, stored] = [json!({}), filled_in()];
    let world = World::with_demo(&stored).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
    assert_eq!(world.hash(), World::with_demo(&plain).await.hash());
    let [plain, stored] = [plain, stored].map(|it| DesiredCluster::example(it).unwrap().goal);
    assert_eq!(plain, stored);
}

#[test]
fn each_other_value_names_its_replacement() {
    for (spec, words) in [
        (
            json!({"raft": {"electionTimeout": "3s"}}),
            "spec.raft.electionTimeout to spec.options.electionTimeout",
        ),
        (
            json!({"raft": {"adaptive": false}}),
            "to spec.options.adaptiveTimers",
        ),
        (
            json!({"behaviour": {"slowRatio": "any"}}),
            "to spec.scoring.slowRatio",
        ),
        (
            json!({"behaviour": {"points": {"slow": 9}}}),
            "remove spec.behaviour.points",
        ),
        (json!({"pod": {"resources": {}}}), "to spec.resources"),
        (
            json!({"pod": {"labels": {"a": "b"}}}),
            "to spec.podTemplate.metadata.labels",
        ),
        (
            json!({"pod": {"tolerations": []}}),
            "to spec.podTemplate.spec.tolerations",
        ),
        (
            json!({"ledger": {"mongodb": {"managed": {}, "retention": "2h"}}}),
            "to spec.ledger.retention",
        ),
        (json!({"image": "node:0.12.0"}), "set spec.version"),
    ] {
        let message = DesiredCluster::example(spec)
            .unwrap()
            .removed_fields
            .unwrap();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn the_members_keep_their_scoring_until_it_is_moved() {
    let spec = json!({"behaviour": {"window": "2s", "slowRatio": 4}, "scoring": {"slowRatio": 5}});
    let scoring = DesiredCluster::example(spec).unwrap().goal.scoring;
    assert_eq!((scoring.window_ms, scoring.slow_ratio), (2000, 5));
}

/// The operator 0.12.0 gave a removed field the same template as its replacement.
#[tokio::test]
async fn a_removed_field_blocks_only_changes_of_the_template() {
    let pod = json!({"tolerations": [{"key": "a"}]});
    let moved = json!({
        "pod": null, "podTemplate": {"spec": pod}, "ledger": {"mongodb": {"managed": {}}},
    });
    let mut world = World::with_notes(&moved, &json!({})).await;
    let sets = [SET.to_owned(), format!("{APPS}/statefulsets/demo-mongodb")];
    let templates = |world: &World| {
        sets.each_ref()
            .map(|it| world.object(it)["spec"]["template"].take())
    };
    let before = templates(&world);

    let secret = format!("{CORE}/secrets/demo-client");
    world.api.delete(&secret);
    world.outdate_pod();
    let old = json!({"pod": pod, "podTemplate": null, "options": {"logLevel": "warn"}});
    for patch in [json!({"spec": old}), json!({"status": null})] {
        world.edit(DEMO, patch).await;
        let (reason, message) = world.stalled("demo");
        assert_eq!(reason, "InvalidSpec");
        assert!(
            message.contains("podTemplate.spec.tolerations"),
            "{message}"
        );
        assert_eq!(templates(&world), before);
    }
    assert_eq!(world.api.get(POD), None, "healing continues");
    assert!(world.api.get(&secret).is_some());

    world.api.patch(DEMO, &json!({"spec": {"options": null}}));
    world.edit(DEMO, json!({"spec": moved})).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
    assert_eq!(templates(&world), before);
}

#[tokio::test]
async fn a_new_cluster_does_not_start_without_its_removed_settings() {
    let world = World::with_demo(&json!({"pod": {"nodeSelector": {"disk": "ssd"}}})).await;
    assert_eq!(world.stalled("demo").0, "InvalidSpec");
    assert_eq!(world.api.get(SET), None);
}
