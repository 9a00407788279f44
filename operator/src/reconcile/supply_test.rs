//! Tests what the operator observes and writes when storage is scarce.

use raftery_plan::{QuotaResource, Supply};
use serde_json::{Value, json};

use super::growth_test::{growing, prepare};
use super::world_test::{CLAIM, CORE, DEMO, SET, World};

const GIB: u64 = 1 << 30;
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";
const LONG_AGO: &str = "2020-01-01T00:00:00Z";

fn put_quota(world: &World, key: &str, hard: &str, used: &str) {
    let status = json!({"hard": {key: hard}, "used": {key: used}});
    let quota = json!({"metadata": {"name": "team"}, "status": status});
    world.api.put(&format!("{CORE}/resourcequotas/team"), quota);
}

fn note(world: &World, grown: &Value) {
    let member = |at: u32| json!({"id": format!("a{at}"), "ordinal": at, "isLearner": false});
    let members = [0, 1, 2].map(member);
    let status = json!({"founded": true, "operator": {"grown": grown, "members": members}});
    world.api.patch(DEMO, &json!({"status": status}));
}

async fn supply_for_a_new_volume(world: &mut World) -> Supply {
    note(world, &json!({"lackingSince": LONG_AGO}));
    prepare(world).await.snapshot.observed.supply
}

#[tokio::test]
async fn claims_only_grow_if_a_spare_volume_still_fits() {
    let of_class = |name| format!("{name}.storageclass.storage.k8s.io/requests.storage");
    for (key, hard, neighbour_gib, grows) in [
        ("requests.storage", "64Gi", 0, true),
        ("requests.storage", "63Gi", 0, false),
        ("requests.storage", "108Gi", 30, true),
        ("requests.storage", "107Gi", 30, false),
        (of_class("fast").as_str(), "63Gi", 0, false),
        (of_class("slow").as_str(), "0", 0, true),
    ] {
        let mut world = growing(true).await;
        let mut other = world.object(CLAIM);
        other["metadata"]["name"] = json!("data-other-0");
        other["metadata"]["labels"]["raftery.dev/cluster"] = json!("other");
        other["spec"]["resources"]["requests"]["storage"] = json!(format!("{neighbour_gib}Gi"));
        world.api.put(&CLAIM.replace("demo", "other"), other);
        put_quota(&world, key, hard, &format!("{}Gi", 24 + neighbour_gib));
        note(&world, &json!({"requestedBytes": 16 * GIB}));
        world.reconcile("demo").await;
        let size = world.object(CLAIM)["spec"]["resources"]["requests"]["storage"].take();
        assert_eq!(size, if grows { "16Gi" } else { "8Gi" }, "{key} {hard}");
        let (reason, _) = world.condition("demo", "StorageFits");
        assert_eq!(reason != "ResourceQuotaReached", grows, "{key} {hard}");
    }
}

#[tokio::test]
async fn quotas_are_read_on_demand_unless_they_have_scopes() {
    let mut world = growing(true).await;
    put_quota(&world, "count/pods", "1k", "0");
    assert_eq!(
        prepare(&mut world).await.snapshot.observed.supply.limits,
        []
    );
    let limit = supply_for_a_new_volume(&mut world).await.limits.remove(0);
    assert_eq!(
        (limit.resource, limit.hard, limit.used),
        (QuotaResource::Pods, 1000, 0)
    );
    let scoped = json!({"spec": {"scopes": ["Terminating"]}});
    world
        .api
        .patch(&format!("{CORE}/resourcequotas/team"), &scoped);
    assert_eq!(supply_for_a_new_volume(&mut world).await.limits, []);
}

#[tokio::test]
async fn a_deleted_class_provides_nothing() {
    let mut world = growing(true).await;
    assert_eq!(supply_for_a_new_volume(&mut world).await.pool, None);
    world.api.delete(&format!("{CLASSES}/fast"));
    let pool = supply_for_a_new_volume(&mut world).await.pool;
    assert_eq!(pool, Some(raftery_plan::Pool::default()));
    world
        .api
        .fail(axum::http::Method::GET, "storageclasses", 403);
    assert_eq!(supply_for_a_new_volume(&mut world).await.pool, None);
}

#[tokio::test]
async fn a_class_without_a_provisioner_has_its_unclaimed_volumes() {
    let mut world = World::running(&json!({})).await;
    world.bind_claims();
    let default = json!({"storageclass.kubernetes.io/is-default-class": "true"});
    let class = json!({"metadata": {"name": "local", "annotations": default},
        "provisioner": "kubernetes.io/no-provisioner"});
    world.api.put(CLASSES, json!({"items": [class]}));
    let volume = |name: &str, class: &str, policy: &str| {
        let creator = json!({"pv.kubernetes.io/provisioned-by": "local-volume-provisioner-a"});
        let claim = name.starts_with("pv-").then(|| json!({"name": "a"}));
        json!({"metadata": {"name": name, "annotations": creator}, "spec": {"claimRef": claim,
            "storageClassName": class, "persistentVolumeReclaimPolicy": policy,
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "9Gi"}}})
    };
    let bound_to = |name: &str, host: &str| {
        let rule = json!({"key": "host", "operator": "In", "values": [host]});
        let mut volume = volume(name, "local", "Delete");
        volume["spec"]["nodeAffinity"] =
            json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}});
        volume
    };
    let node = json!({"metadata": {"name": "a.internal", "labels": {"host": "a"}}});
    world.api.put("/api/v1/nodes/a.internal", node);
    world.operator.context.fleet = Default::default();
    let items = [
        bound_to("reachable", "a"),
        bound_to("left-behind", "deleted"),
        bound_to("pv-2", "deleted"),
        volume("pv-0", "local", "Retain"),
        volume("pv-1", "local", "Delete"),
        volume("free", "local", "Retain"),
        volume("foreign", "other", "Retain"),
    ];
    world
        .api
        .put("/api/v1/persistentvolumes", json!({"items": items}));
    let pool = supply_for_a_new_volume(&mut world).await.pool.unwrap();
    assert_eq!(pool.free_bytes, [9 * GIB; 2]);
    assert_eq!(Vec::from_iter(pool.recycled_bytes), [(1, 9 * GIB)]);
}

#[tokio::test]
async fn only_a_lack_of_capacity_counts_as_a_refusal() {
    for (message, count) in [("code = ResourceExhausted", 1), ("code = Unavailable", 0)] {
        let mut world = growing(true).await;
        world
            .api
            .patch(CLAIM, &json!({"spec": {"volumeName": null}}));
        let event = json!({"reason": "ProvisioningFailed", "message": message});
        world.api.put(&format!("{CORE}/events/a"), event);
        assert_eq!(
            supply_for_a_new_volume(&mut world).await.refusals.len(),
            count
        );
    }
}

#[tokio::test]
async fn the_statefulset_gets_the_fallback_size() {
    let mut world = growing(true).await;
    world.api.delete(CLAIM);
    note(&world, &json!({"fallbackBytes": 5 * GIB}));
    world.reconcile("demo").await;
    let claim = world.object(SET)["spec"]["volumeClaimTemplates"][0].take();
    assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "5Gi");
}

#[tokio::test]
async fn a_stuck_expansion_quotes_the_driver() {
    for (type_, cause) in [
        ("ControllerResizeError", "too large"),
        ("FileSystemResizePending", "FileSystemResizePending"),
        ("Resizing", "wait six hours"),
    ] {
        let mut world = growing(true).await;
        let event = json!({"reason": "VolumeResizeFailed", "message": "wait six hours"});
        world.api.put(&format!("{CORE}/events/a"), event);
        let condition = json!({"type": type_, "status": "True", "message": "too large",
            "lastTransitionTime": LONG_AGO});
        note(&world, &json!({"expandingSince": LONG_AGO}));
        let patch = json!({"spec": {"resources": {"requests": {"storage": "16Gi"}}},
            "status": {"conditions": [condition]}});
        world.edit(CLAIM, patch).await;
        let (reason, message) = world.condition("demo", "StorageFits");
        assert_eq!(reason, "GrowthStuck");
        assert!(message.contains(cause), "{message}");
    }
}

#[tokio::test]
async fn small_grown_volumes_get_a_quota_that_they_hold() {
    let spec = json!({"storage": {"size": "128Mi", "maxSize": "512Mi"}});
    let mut world = World::running(&spec).await;
    world.bind_claims();
    let size = json!({"storage": "256Mi"});
    let grown = json!({"spec": {"resources": {"requests": size}}, "status": {"capacity": size}});
    for name in ["demo-0", "demo-1", "demo-2"] {
        world.api.patch(&CLAIM.replace("demo-0", name), &grown);
    }
    world.recreate(&spec).await;
    assert_eq!(
        prepare(&mut world).await.template.inputs.quota_bytes,
        Some(80 << 20)
    );
}
