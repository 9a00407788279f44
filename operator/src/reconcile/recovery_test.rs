//! Tests the fence of the client Service, and the version that an import needs.

use raftery_plan::{Fence, Lineage, Notes};
use raftery_proto::admin::TlsStatus;
use raftery_walks::Model;
use serde_json::{Value, json};

use super::world_test::{CORE, DEMO, POD, World};
use crate::api::DesiredCluster;
use crate::observe::{Credentials, Snapshot};
use crate::resources::LABEL_REPLACES_LINEAGE;

fn demanded_label(world: &World) -> Value {
    let service = world.object(&format!("{CORE}/services/demo-client"));
    service["spec"]["selector"][LABEL_REPLACES_LINEAGE].clone()
}

#[tokio::test]
async fn the_service_keeps_its_fence_without_the_status() {
    let mut world = World::with_demo(&json!({})).await;
    world.create_pods();
    let with_fence = |fence| json!({"status": {"founded": true, "operator": {"fence": fence}}});
    let label = json!({"metadata": {"labels": {LABEL_REPLACES_LINEAGE: "1f"}}});
    world.api.patch(POD, &label);
    world.edit(DEMO, with_fence(json!({"ended": ["1f"]}))).await;
    assert_eq!(demanded_label(&world), "1f");

    world.edit(DEMO, json!({"status": null})).await;
    assert_eq!(demanded_label(&world), "1f");
    let labels = |world: &World| world.object(POD)["metadata"]["labels"].clone();
    assert_eq!(labels(&world)[LABEL_REPLACES_LINEAGE], "1f");

    world.edit(DEMO, with_fence(Value::Null)).await;
    assert_eq!(demanded_label(&world), Value::Null);
    assert_eq!(labels(&world)[LABEL_REPLACES_LINEAGE], Value::Null);
}

#[test]
fn members_of_an_ended_lineage_get_no_certificates() {
    let mut snapshot = Snapshot {
        observed: Model::founded(3).observe(),
        tls: (0..3).map(|at| (at, TlsStatus::default())).collect(),
        ..Snapshot::default()
    };
    let node = snapshot
        .observed
        .ordinals
        .get_mut(&1)
        .unwrap()
        .node
        .as_mut();
    node.unwrap().identity.as_mut().unwrap().lineage = Lineage(1);
    let mut notes = Notes::default();
    notes.fence.get_or_insert_with(Fence::default).ended = vec![Lineage(1)];
    let desired = DesiredCluster::example(json!({})).unwrap();
    let seen = snapshot.certificates(&desired, &Credentials::default(), &notes);
    let is_absent = |contact| matches!(contact, raftery_plan::certificates::Contact::Absent);
    let absent: Vec<bool> = seen.nodes.into_values().map(is_absent).collect();
    assert_eq!(absent, [false, true, false]);
}

#[tokio::test]
async fn an_import_restarts_no_pod() {
    let mut world = World::with_demo(&json!({"bootstrap": {"manual": {}}})).await;
    let hash = world.hash();
    world.edit(DEMO, json!({"spec": {"bootstrap": null}})).await;
    assert_eq!(world.hash(), hash);
}
