//! Tests what a reconciliation does with claims, pods and Secrets that differ from the spec.

use axum::http::Method;
use serde_json::{Value, json};

use super::world_test::{CLAIM, CORE, DEMO, POD, POLICY, SET, World};

const CA: &str = "/api/v1/namespaces/default/secrets/demo-ca";

fn claim_template(world: &World) -> Value {
    world.object(SET)["spec"]["volumeClaimTemplates"][0].take()
}

#[tokio::test]
async fn new_claims_get_the_class_and_the_labels_of_the_spec() {
    let mut world = World::running(&json!({"storage": {"storageClassName": "standart"}})).await;
    let spec = json!({
        "storage": {"storageClassName": "standard"},
        "inheritedMetadata": {"labels": {"team": "shop"}},
    });
    world
        .api
        .patch(CLAIM, &json!({"spec": {"volumeName": "pv-0"}}));
    // The labels would restart the pods first.
    for ordinal in 0..3 {
        world.api.delete(&format!("{CORE}/pods/demo-{ordinal}"));
    }
    world.edit(DEMO, json!({"spec": spec})).await;
    world.reconcile("demo").await;
    let template = claim_template(&world);
    assert_eq!(template["spec"]["storageClassName"], "standard");
    assert_eq!(template["metadata"]["labels"]["team"], "shop");
    assert_eq!(world.object(CLAIM)["metadata"]["labels"]["team"], "shop");
    assert_eq!(world.api.count_events("RecreateStatefulSet"), 1);
}

#[tokio::test]
async fn the_statefulset_stays_if_its_successor_would_be_refused() {
    let mut world = World::running(&json!({})).await;
    let before = world.object(SET);
    world.api.fail(Method::POST, "statefulsets", 403);
    let class = json!({"spec": {"storage": {"storageClassName": "fast"}}});
    world.edit(DEMO, class).await;
    assert_eq!(world.object(SET), before);
    assert_eq!(world.stalled("demo").0, "Refused");
}

#[tokio::test]
async fn a_claim_template_of_an_earlier_operator_stays() {
    let mut world = World::running(&json!({})).await;
    let mut template = claim_template(&world);
    let annotations = template["metadata"]["annotations"].as_object_mut().unwrap();
    annotations.remove("raftery.dev/rendered").unwrap();
    template["spec"]["resources"]["requests"]["storage"] = json!("8192Mi");
    let patch = json!({"spec": {"volumeClaimTemplates": [template]}});
    world.edit(SET, patch).await;
    assert_eq!(claim_template(&world), template);
}

#[tokio::test]
async fn a_volume_that_somebody_else_has_grown_is_a_warning() {
    let mut world = World::running(&json!({})).await;
    let size = json!({"storage": "16Gi"});
    let grown = json!({
        "metadata": {"annotations": {"raftery.dev/member-id": "a"}},
        "spec": {"resources": {"requests": size}}, "status": {"capacity": size},
    });
    world.edit(CLAIM, grown).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
    assert_eq!(world.condition("demo", "StorageFits").0, "VolumeLarger");
    let requests = claim_template(&world)["spec"]["resources"]["requests"].take();
    assert_eq!(requests["storage"], "16Gi");
    assert_eq!(world.object(CLAIM)["spec"]["resources"]["requests"], size);
}

#[tokio::test]
async fn an_adopted_pod_without_its_claim_is_reported_and_untouched() {
    let mut world = World::running(&json!({})).await;
    let volumes = json!([{"name": "data", "emptyDir": {}}]);
    world.outdate_pod();
    world.edit(POD, json!({"spec": {"volumes": volumes}})).await;
    let (reason, message) = world.stalled("demo");
    assert!(reason == "NameTaken" && message.contains("Pod demo-0"));
    assert!(world.api.get(POD).is_some());
}

#[tokio::test]
async fn adopting_the_secret_with_the_cas_is_reported_once() {
    let mut world = World::running(&json!({})).await;
    assert_eq!(world.api.count_events("AdoptedCA"), 0);
    let orphaned = json!({"metadata": {"ownerReferences": null}});
    world
        .edit(&format!("{CORE}/secrets/demo-ca"), orphaned)
        .await;
    assert_eq!(world.api.count_events("AdoptedCA"), 1);
}

#[tokio::test]
async fn a_limit_range_that_comes_later_reaches_refused_pods() {
    let mut world = World::with_demo(&json!({})).await;
    let cpu = |world: &World| {
        let pod = world.object(SET)["spec"]["template"]["spec"].take();
        pod["containers"][0]["resources"]["requests"]["cpu"].clone()
    };
    assert_eq!(cpu(&world), "50m");
    let limits = json!([{"type": "Container", "min": {"cpu": "100m"}}]);
    let range = json!({"metadata": {"name": "team"}, "spec": {"limits": limits}});
    world.api.put(&format!("{CORE}/limitranges/team"), range);
    let refusal =
        json!({"metadata": {"name": "e"}, "involvedObject": {}, "reason": "FailedCreate"});
    world.api.put(&format!("{CORE}/events/e"), refusal);
    world.change_memory("demo", |memory| *memory = Default::default());
    world.reconcile("demo").await;
    assert_eq!(cpu(&world), Value::Null);
}

#[tokio::test]
async fn the_operators_pull_secrets_apply_unless_the_spec_names_some() {
    let own = json!({"podTemplate": {"spec": {"imagePullSecrets": [{"name": "own"}]}}});
    for (spec, expected) in [(json!({}), "shared"), (own, "own")] {
        let mut world = World::new();
        world.operator.context.images.image_pull_secrets = vec!["shared".to_owned()];
        world.create("demo", "u1", &spec);
        world.reconcile("demo").await;
        let pod = world.object(SET)["spec"]["template"]["spec"].take();
        assert_eq!(pod["imagePullSecrets"], json!([{"name": expected}]));
    }
}

#[tokio::test]
async fn the_cas_stay_exactly_as_long_as_retained_volumes() {
    let mut world = World::running(&json!({})).await;
    let keys = world.object(CA)["data"].take();
    world.recreate(&json!({})).await;
    assert_eq!(world.object(CA)["data"], keys);
    assert_eq!(
        world.object(CA)["metadata"]["ownerReferences"][0]["uid"],
        "u2"
    );
    assert_eq!(world.api.count_events("AdoptedCA"), 1);
    world.api.delete(DEMO);
    for ordinal in 0..3 {
        world.api.delete(&format!(
            "{CORE}/persistentvolumeclaims/data-demo-{ordinal}"
        ));
        world.api.collect_garbage();
        assert_eq!(world.api.get(CA).is_some(), ordinal < 2);
    }
}

#[tokio::test]
async fn the_cas_of_an_older_cluster_stay_after_opting_in() {
    for is_protected in [false, true] {
        let mut world = World::running(&json!({})).await;
        world
            .edit(CA, json!({"metadata": {"annotations": null}}))
            .await;
        for value in [is_protected, false] {
            world
                .edit(DEMO, json!({"spec": {"deletionProtection": value}}))
                .await;
        }
        world.api.delete(DEMO);
        world.api.collect_garbage();
        assert_eq!(world.api.get(CA).is_some(), is_protected);
    }
}

#[tokio::test]
async fn the_eviction_policy_comes_and_goes_without_a_restart() {
    let mut world = World::running(&json!({})).await;
    let hash = world.hash();
    for policy in [json!("AlwaysAllow"), Value::Null] {
        world
            .edit(
                DEMO,
                json!({"spec": {"unhealthyPodEvictionPolicy": policy}}),
            )
            .await;
        let budget = world.object(&format!("{POLICY}/poddisruptionbudgets/demo"));
        assert_eq!(budget["spec"]["unhealthyPodEvictionPolicy"], policy);
        assert_eq!(world.hash(), hash);
    }
}
