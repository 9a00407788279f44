//! Tests what the operator observes and writes for volumes that grow, or leave a cordoned node.

use serde_json::{Value, json};

use super::memory::Memory;
use super::pass::Pass;
use super::prepare::Prepared;
use super::world_test::{CLAIM, CORE, DEMO, SET, World};

const GIB: i64 = 1 << 30;

fn spec() -> Value {
    json!({"storage": {"storageClassName": "fast", "maxSize": "64Gi"}})
}

pub(super) async fn growing(can_expand: bool) -> World {
    let mut world = World::with_demo(&spec()).await;
    let class = json!({"provisioner": "p", "allowVolumeExpansion": can_expand});
    world
        .api
        .put("/apis/storage.k8s.io/v1/storageclasses/fast", class);
    world.create_pods();
    world.bind_claims();
    world.reconcile("demo").await;
    world
}

pub(super) async fn prepare(world: &mut World) -> Prepared {
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let cluster = cache.clusters.state().remove(0);
    let mut pass = Pass::new(context, cache, "default", cluster, Memory::default());
    pass.load().await.unwrap();
    Box::pin(pass.prepare(pass.parse().unwrap()))
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test]
async fn claims_grow_unless_their_class_forbids_it() {
    for (can_expand, size, reason) in [(true, "16Gi", "NoLeader"), (false, "8Gi", "CannotGrow")] {
        let mut world = growing(can_expand).await;
        assert_eq!(world.condition("demo", "StorageFits").0, reason);
        let grown = json!({"requestedBytes": 16 * GIB});
        world
            .edit(DEMO, json!({"status": {"operator": {"grown": grown}}}))
            .await;
        assert_eq!(
            world.object(CLAIM)["spec"]["resources"]["requests"]["storage"],
            size
        );
    }
}

#[tokio::test]
async fn a_grown_quota_stays_without_the_maximum() {
    let mut world = growing(true).await;
    assert_eq!(world.hash(), World::with_demo(&json!({})).await.hash());
    let status = json!({"operator": {"grown": {"quotaBytes": 3 * GIB}}});
    world
        .edit(
            DEMO,
            json!({"spec": {"storage": {"maxSize": null}}, "status": status}),
        )
        .await;
    assert_eq!(
        prepare(&mut world).await.template.inputs.quota_bytes,
        Some(3 * GIB)
    );
}

#[tokio::test]
async fn the_old_manifest_fits_retained_volumes_that_have_grown() {
    let mut world = growing(true).await;
    let size = json!({"storage": "16Gi"});
    for ordinal in 0..3 {
        let grown =
            json!({"spec": {"resources": {"requests": size}}, "status": {"capacity": size}});
        world.api.patch(
            &format!("{CORE}/persistentvolumeclaims/data-demo-{ordinal}"),
            &grown,
        );
    }
    world.recreate(&spec()).await;
    let claim = world.object(SET)["spec"]["volumeClaimTemplates"][0].take();
    assert_eq!(claim["spec"]["resources"]["requests"], size);
    assert!(prepare(&mut world).await.template.inputs.quota_bytes > Some(7 * GIB));
    assert_eq!(world.condition("demo", "StorageFits").0, "NoLeader");
    let without = json!({"spec": {"storage": {"maxSize": null}}});
    world.edit(DEMO, without).await;
    assert_eq!(world.condition("demo", "StorageFits").0, "VolumeLarger");
}

#[tokio::test]
async fn a_volume_must_move_if_all_its_nodes_are_cordoned() {
    let asked = json!({"healing": {"leaveCordonedNodes": true}});
    let mut tolerant = asked.clone();
    tolerant["podTemplate"] = json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
    for (spec, nodes, moves) in [
        (&asked, [true, true], true),
        (&asked, [true, false], false),
        (&tolerant, [true, true], false),
        (&json!({}), [true, true], false),
    ] {
        let mut world = World::running(spec).await;
        world.bind_claims();
        world.operator.context.fleet = Default::default();
        let bound = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [{}]}}}});
        world.api.put("/api/v1/persistentvolumes/pv-0", bound);
        world
            .api
            .put("/api/v1/persistentvolumes/pv-1", json!({"spec": {}}));
        for (name, is_cordoned) in ["a", "b"].into_iter().zip(nodes) {
            let node = json!({"metadata": {"name": name}, "spec": {"unschedulable": is_cordoned}});
            world.api.put(&format!("/api/v1/nodes/{name}"), node);
        }
        let seen = prepare(&mut world).await.snapshot.observed.ordinals;
        assert_eq!(
            (seen[&0].is_cordoned, seen[&1].is_cordoned),
            (moves, false),
            "{spec}"
        );
    }
}
