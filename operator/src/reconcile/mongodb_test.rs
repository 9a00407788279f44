//! Tests what the operator observes and writes for the image and the volume of a managed MongoDB.

use axum::http::Method;
use k8s_openapi::jiff::Timestamp;
use raftery_plan::mongodb::growth::spare_bytes;
use raftery_plan::{ClusterView, QuotaLimit, QuotaResource};
use raftery_walks::Model;
use serde_json::{Value, json};

use super::memory::Memory;
use super::pass::Pass;
use super::world_test::{CORE, DEMO, POD as MEMBER_POD, World};

const SET: &str = "/apis/apps/v1/namespaces/default/statefulsets/demo-mongodb";
const POD: &str = "/api/v1/namespaces/default/pods/demo-mongodb-0";
const CLAIM: &str = "/api/v1/namespaces/default/persistentvolumeclaims/demo-mongodb";

fn managed(fields: &Value) -> Value {
    json!({"ledger": {"mongodb": {"managed": fields}}})
}

fn restart(day: u32) -> Value {
    json!({"metadata": {"annotations": {"raftery.dev/restart": format!("2026-01-0{day}T00:00:00Z")}}})
}

fn ready() -> Value {
    json!({"conditions": [{"type": "Ready", "status": "True"}]})
}

fn exited(container: &str, code: i32) -> Value {
    let state = json!({"terminated": {"exitCode": code, "message": "error: the cause"}});
    json!({"initContainerStatuses": [{"name": container, "state": state}]})
}

/// Returns a cluster whose MongoDB is ready with the image `mongo:8`.
async fn serving(fields: &Value) -> World {
    let mut world = World::running(&managed(fields)).await;
    let bound = json!({"spec": {"volumeName": "pv"}, "status": {"capacity": {"storage": "8Gi"}}});
    world.api.patch(CLAIM, &bound);
    world
        .api
        .put("/api/v1/persistentvolumes/pv", json!({"spec": {}}));
    start_pod(&mut world, ready()).await;
    world
}

/// Lets the StatefulSet controller notice the template. Returns its revision.
fn notice_template(world: &World, ready_pods: u8) -> String {
    let generation = world.object(SET)["metadata"]["generation"].take();
    let status = json!({"observedGeneration": generation, "updateRevision": generation.to_string(),
        "updatedReplicas": ready_pods, "readyReplicas": ready_pods});
    world.api.patch(SET, &json!({"status": status}));
    generation.to_string()
}

async fn start_pod(world: &mut World, status: Value) {
    let (revision, set) = (
        notice_template(world, (status == ready()).into()),
        world.object(SET),
    );
    let mut pod = set["spec"]["template"].clone();
    pod["status"] = status;
    world.api.put(POD, pod);
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "demo-mongodb",
        "uid": set["metadata"]["uid"]});
    let metadata = json!({"name": "demo-mongodb-0", "ownerReferences": [owner],
        "labels": {"controller-revision-hash": revision}, "creationTimestamp": Timestamp::now()});
    world.edit(POD, json!({"metadata": metadata})).await;
}

/// Returns the images of the containers, in the order in which they run.
fn images(world: &World) -> Vec<Value> {
    let pod = world.object(SET)["spec"]["template"]["spec"].take();
    let lists = ["initContainers", "containers"].map(|key| pod[key].as_array().unwrap());
    lists
        .into_iter()
        .flatten()
        .map(|it| it["image"].clone())
        .collect()
}

fn assert_reports(world: &World, words: &str) {
    let (_, message) = world.condition("demo", "LedgerExported");
    assert!(message.contains(words), "{message}");
}

#[tokio::test]
async fn only_a_restart_brings_the_image_of_the_chart() {
    let mut world = serving(&json!({})).await;
    world.operator.context.images.allow_custom_images = false;
    for (day, old, new) in [
        (1, "mongo:8", "mongo:patched"),
        (2, "mongo:patched", "mongo:9.0"),
    ] {
        new.clone_into(&mut world.operator.context.images.mongodb_image);
        start_pod(&mut world, ready()).await;
        assert_eq!(images(&world), [old; 2]);
        world.edit(DEMO, restart(day)).await;
        assert_eq!(images(&world), [new, old, new, new]);
        start_pod(&mut world, ready()).await;
        assert_eq!(images(&world), [new; 2]);
    }
}

#[tokio::test]
async fn an_earlier_template_stays_until_a_restart() {
    let mut world = serving(&json!({})).await;
    let pod = json!({"containers": [{"name": "mongodb", "image": "mongo:8"}]});
    let earlier = json!({"metadata": {"annotations": {"raftery.dev/rendered": "earlier"}},
        "spec": {"template": {"spec": pod}}});
    world.edit(SET, earlier).await;
    assert!(!world.object(SET).to_string().contains("cache_size"));
    world.edit(DEMO, restart(1)).await;
    let current = world.object(SET)["spec"].take();
    assert!(current.to_string().contains("cache_size=64M"));
    world.edit(DEMO, restart(2)).await;
    assert_eq!(world.object(SET)["spec"], current);
}

#[tokio::test]
async fn a_skipped_major_version_changes_nothing() {
    let mut world = serving(&json!({})).await;
    let before = world.object(SET);
    world
        .edit(
            DEMO,
            json!({"spec": managed(&json!({"image": "mongo:10.0"}))}),
        )
        .await;
    assert_eq!(world.object(SET), before);
    assert_reports(&world, "MongoDB 9.0 first");
    assert_eq!(world.api.count_events("MongodbImageRefused"), 1);
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn an_image_that_fails_is_rolled_back_with_its_pod() {
    for (container, code, image) in [
        ("version", 127, "mongo:8"),
        ("prepare", 65, "mongo:8"),
        ("prepare", 1, "mongo:latest"),
    ] {
        let mut world = serving(&json!({})).await;
        // The failure of an earlier pod does not count.
        start_pod(&mut world, exited("setup", 1)).await;
        world
            .edit(
                DEMO,
                json!({"spec": managed(&json!({"image": "mongo:latest"}))}),
            )
            .await;
        let trial = images(&world);
        assert_eq!(trial.len(), 4);
        start_pod(&mut world, exited(container, code)).await;
        notice_template(&world, 0);
        world = World::install(world.api, "default/first");
        world.reconcile("demo").await;
        assert_eq!(world.api.get(POD), None);
        start_pod(&mut world, ready()).await;
        assert_eq!(images(&world), [image; 2]);
        if image == "mongo:8" {
            assert_reports(&world, "the cause");
            assert_reports(&world, "`kubectl raftery restart demo -n default`");
            world.edit(DEMO, restart(1)).await;
            assert_eq!(images(&world), trial);
        }
    }
}

#[tokio::test]
async fn a_refused_restart_is_no_failure_of_the_export() {
    let mut world = serving(&json!({})).await;
    let spec = |world: &World| world.object(SET)["spec"].take();
    let reason = |world: &World| world.condition("demo", "LedgerExported").0;
    let before = (spec(&world), reason(&world));
    world.api.refuse_pods(403, "a policy forbids it");
    let change = managed(&json!({"resources": {"requests": {"memory": "1Gi"}}}));
    world.edit(DEMO, json!({"spec": change})).await;
    assert_eq!((spec(&world), reason(&world)), before);
    assert_reports(&world, "a policy forbids it");
    let annotations = json!({"raftery.dev/skip-admission-check": "true"});
    let skip = json!({"metadata": {"annotations": annotations}});
    world.edit(DEMO, skip).await;
    assert_ne!(spec(&world), before.0);
}

#[tokio::test]
async fn a_refusal_holds_only_the_renewal_of_usable_certificates() {
    let mut world = serving(&json!({})).await;
    let tls = format!("{CORE}/secrets/demo-mongodb-tls");
    let data = |world: &World| world.object(&tls)["data"].take();
    let spec = |world: &World| world.object(SET)["spec"].take();
    let before = (data(&world), spec(&world));
    world.api.refuse_pods(403, "a policy forbids it");
    let annotations = json!({"raftery.dev/rotate-ca": "2026-01-01T00:00:00Z"});
    let rotate = json!({"metadata": {"annotations": annotations}});
    world.edit(DEMO, rotate).await;
    assert_eq!((data(&world), spec(&world)), before);
    assert_reports(&world, "a policy forbids it");
    world.edit(&tls, json!({"data": {"ca.crt": null}})).await;
    assert!(data(&world)["ca.crt"].is_string());
    assert_ne!(spec(&world), before.1);
}

#[tokio::test]
async fn a_refusal_holds_a_requested_restart() {
    let mut world = serving(&json!({})).await;
    let pod = json!({"containers": [{"name": "mongodb", "image": "mongo:8"}]});
    let earlier = json!({"metadata": {"annotations": {"raftery.dev/rendered": "earlier"}},
        "spec": {"template": {"spec": pod}}});
    world.edit(SET, earlier).await;
    let before = world.object(SET)["spec"].take();
    world.api.refuse_pods(403, "a policy forbids it");
    world.edit(DEMO, restart(1)).await;
    assert_eq!(world.object(SET)["spec"], before);
    assert_reports(&world, "a policy forbids it");
}

#[tokio::test]
async fn mongodb_stays_in_the_pool_of_its_volume() {
    let mut world = serving(&json!({})).await;
    world.create_pools();
    world.api.patch(POD, &json!({"spec": {"nodeName": "old"}}));
    let template = |world: &World| world.object(SET)["spec"]["template"].take();
    let selector = |world: &World| template(world)["spec"]["nodeSelector"].take();
    let before = template(&world);
    let pod = json!({"spec": {"nodeSelector": {"pool": "new"}}});
    (world.edit(DEMO, json!({"spec": {"podTemplate": pod}}))).await;
    assert_eq!(template(&world), before);
    assert_reports(
        &world,
        "delete pvc/demo-mongodb pod/demo-mongodb-0 -n default",
    );

    // Neither new certificates nor a restart take the pod away from its volume.
    let tls = format!("{CORE}/secrets/demo-mongodb-tls");
    world.edit(&tls, json!({"data": {"ca.crt": null}})).await;
    assert_ne!(template(&world), before);
    start_pod(&mut world, json!({})).await;
    assert_eq!(selector(&world), Value::Null);

    world.api.delete(CLAIM);
    world.api.delete(POD);
    for _ in 0..2 {
        world.reconcile("demo").await;
        world.api.collect_garbage();
    }
    assert_eq!(selector(&world), json!({"pool": "new"}));
}

#[tokio::test]
async fn an_upgrade_leaves_a_working_mongodb_its_unproven_template() {
    let mut world = World::with_demo(&managed(&json!({}))).await;
    let status = json!({"founded": true, "operator": {"provenTemplate": world.hash()}});
    let template = json!({"spec": {"nodeSelector": {"pool": "new"}}});
    (world.edit(DEMO, json!({"spec": {"podTemplate": template}}))).await;
    start_pod(&mut world, ready()).await;
    let unproven = world.object(SET)["spec"].take();
    world.edit(DEMO, json!({"status": status})).await;
    assert_eq!(world.object(SET)["spec"], unproven);
    // After its first complete rollout, this operator takes MongoDB back with the members.
    let status = json!({"operator": {"inheritedMetadata": {}}});
    world.edit(DEMO, json!({"status": status})).await;
    assert_ne!(world.object(SET)["spec"], unproven);
}

/// Tags such as `latest` name no version, so the script has to refuse as well.
#[test]
fn an_impossible_upgrade_never_raises_the_compatibility_version() {
    let stand_ins = r#"mongod() { echo "db version v$OWN.1"; }; mongosh() { echo raised; }"#;
    let script = include_str!("../resources/mongodb/prepare.sh");
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("WiredTiger"), "").unwrap();
    for (own, next, code, words) in [
        ("8.2", "9.0", 65, "upgrade to 8.3 first"),
        ("8.1", "8.3", 65, "upgrade to 8.2 first"),
        ("7.0", "8.2", 65, "upgrade to 8.0 first"),
        ("8.0", "8.3", 0, "raised"),
        ("8.0", "9.0", 0, "raised"),
        ("8.2", "8.3", 0, "raised"),
        ("8.3", "9.0", 0, "raised"),
    ] {
        std::fs::write(home.path().join("next"), format!("db version v{next}.0\n")).unwrap();
        let output = std::process::Command::new("sh")
            .args([
                "-c",
                &format!("{stand_ins}\n{script}"),
                "prepare.sh",
                ".",
                "1",
                "next",
            ])
            .current_dir(home.path())
            .env("HOME", home.path())
            .env("OWN", own)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(code), "{own} to {next}: {text}");
        assert!(text.contains(words), "{own} to {next}: {text}");
        assert_eq!(text.contains("raised"), code == 0);
    }
}

#[tokio::test]
async fn the_command_for_a_lost_node_gives_a_new_volume() {
    let mut world = serving(&json!({})).await;
    let on_node =
        json!({"matchExpressions": [{"key": "host", "operator": "In", "values": ["n2"]}]});
    let local = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}}}});
    world.api.put("/api/v1/persistentvolumes/pv", local);
    start_pod(&mut world, json!({})).await;
    assert_reports(&world, "node n2, which is gone");
    assert_reports(
        &world,
        "`kubectl delete pvc/demo-mongodb pod/demo-mongodb-0 -n default`",
    );
    assert_eq!(world.object(CLAIM)["spec"]["volumeName"], "pv");

    world.api.delete(CLAIM);
    world.api.delete(POD);
    world.reconcile("demo").await;
    world.api.collect_garbage();
    world.reconcile("demo").await;
    let secret = world.object(&format!("{CORE}/secrets/demo-mongodb"));
    assert_eq!(
        secret["metadata"]["ownerReferences"][0]["uid"],
        world.object(CLAIM)["metadata"]["uid"]
    );
}

#[tokio::test]
async fn members_heal_while_the_volume_cannot_be_read() {
    let mut world = serving(&json!({})).await;
    world.api.fail(Method::GET, "persistentvolumes/pv", 403);
    world.outdate_pod();
    start_pod(&mut world, exited("setup", 1)).await;
    assert_eq!(world.api.get(MEMBER_POD), None);
    assert_reports(&world, "the cause");
}

/// Reconciles once, with a leader that warns about a volume of 8Gi.
async fn reconcile_nearly_full(world: &mut World) {
    let model = Model::founded(3);
    let mut observed = model.observe();
    for node in observed.ordinals.values_mut().flat_map(|it| &mut it.node) {
        node.identity.as_mut().unwrap().ledger.warning = "MongoDB's volume of 8000 MiB".into();
    }
    let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
    world.operator.context.fleet = Default::default();
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let cluster = cache.clusters.state().remove(0);
    let mut pass = Pass::new(context, cache, "default", cluster, Memory::default());
    pass.load().await.unwrap();
    let mut it = Box::pin(pass.prepare(pass.parse().unwrap()))
        .await
        .unwrap()
        .unwrap();
    it.mongodb_plan = pass
        .plan_mongodb(&it.desired, &view, it.mongodb.as_ref(), &mut it.notes)
        .await;
    Box::pin(pass.execute(&it)).await.unwrap();
}

#[tokio::test]
async fn a_full_volume_grows_but_leaves_room_for_a_member() {
    for (max, can_expand, quota, size, report) in [
        (None, true, "1Ti", "8Gi", None),
        (Some("64Gi"), true, "1Ti", "16Gi", None),
        (Some("64Gi"), true, "44Gi", "12Gi", None),
        (Some("64Gi"), true, "40Gi", "8Gi", Some("ResourceQuota")),
        (Some("64Gi"), false, "1Ti", "8Gi", Some("storage class")),
    ] {
        let mut world =
            serving(&json!({"storage": {"maxSize": max, "storageClassName": "fast"}})).await;
        let class = json!({"metadata": {"name": "fast"}, "provisioner": "p", "allowVolumeExpansion": can_expand});
        world
            .api
            .put("/apis/storage.k8s.io/v1/storageclasses/fast", class);
        let hard = json!({"requests.storage": quota});
        let quota = json!({"metadata": {"name": "disks"}, "spec": {"hard": hard},
            "status": {"hard": hard, "used": {"requests.storage": "32Gi"}}});
        world
            .api
            .put(&format!("{CORE}/resourcequotas/disks"), quota);
        reconcile_nearly_full(&mut world).await;
        if let Some(words) = report {
            assert_reports(&world, words);
        }
        // Neither the same warning nor its end changes the request again.
        reconcile_nearly_full(&mut world).await;
        world.reconcile("demo").await;
        assert_eq!(
            world.object(CLAIM)["spec"]["resources"]["requests"]["storage"],
            size
        );
    }
}

#[test]
fn the_members_come_first_in_a_quota() {
    for (replicas, class, neighbour_gib, spare_gib) in [
        (3, None, 0, Some(22)),
        (5, None, 0, Some(6)),
        (7, None, 0, Some(0)),
        (3, None, 20, Some(10)),
        (3, Some("of-mongodb"), 0, Some(30)),
        (3, Some("of-members"), 0, None),
    ] {
        let mut model = Model::founded(3);
        (model.spec.replicas, model.spec.storage_class) = (replicas, Some("of-members".into()));
        let observed = model.observe();
        let view = ClusterView::new(&model.spec, &observed, model.notes.clone(), model.now);
        let limit = QuotaLimit {
            quota: "disks".to_owned(),
            resource: QuotaResource::Storage,
            class: class.map(str::to_owned),
            hard: 62 << 30,
            used: 32 << 30,
            neighbour_bytes: neighbour_gib << 30,
        };
        let spare = spare_bytes(&view, &[limit], Some("of-mongodb"));
        assert_eq!(spare.map(|it| it >> 30), spare_gib, "{replicas} {class:?}");
    }
}

#[tokio::test]
async fn an_offline_expansion_restarts_the_pod_once() {
    let mut world = serving(&json!({"storage": {"maxSize": "64Gi"}})).await;
    world.api.patch(
        POD,
        &json!({"metadata": {"creationTimestamp": "2020-01-01T00:00:00Z"}}),
    );
    let pending = json!({"type": "FileSystemResizePending", "status": "True",
        "lastTransitionTime": "2020-01-02T00:00:00Z"});
    world
        .edit(CLAIM, json!({"status": {"conditions": [pending]}}))
        .await;
    assert_eq!(world.api.get(POD), None);
    start_pod(&mut world, ready()).await;
    assert!(world.api.get(POD).is_some());
}

#[tokio::test]
async fn resources_that_stop_mongodb_are_rolled_back() {
    let mut world = serving(&json!({})).await;
    let cpu =
        |world: &World| world.container("demo-mongodb")["resources"]["requests"]["cpu"].take();
    let (before, typo) = (
        cpu(&world),
        json!({"resources": {"requests": {"cpu": "500"}}}),
    );
    world.edit(DEMO, json!({"spec": managed(&typo)})).await;
    for retry in [1, 2] {
        let pending = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no cpu"});
        start_pod(&mut world, json!({"conditions": [pending]})).await;
        assert_eq!(cpu(&world), "500", "a new pod gets some time");
        let created = Timestamp::now() - std::time::Duration::from_secs(300);
        (world.edit(POD, json!({"metadata": {"creationTimestamp": created}}))).await;
        assert_eq!(cpu(&world), before);
        start_pod(&mut world, ready()).await;
        let (reason, message) = world.stalled("demo");
        assert!(
            reason == "RolloutFailed" && message.contains("no cpu"),
            "{message}"
        );
        world.edit(DEMO, restart(retry)).await;
    }
}

#[tokio::test]
async fn refused_resources_of_mongodb_count_as_not_applied() {
    let mut world = serving(&json!({})).await;
    world.api.refuse_pods(403, "a policy forbids it");
    let more = json!({"resources": {"requests": {"cpu": "3"}}});
    world.edit(DEMO, json!({"spec": managed(&more)})).await;
    assert_reports(&world, "a policy forbids it");
    world.change_memory("demo", |it| assert!(it.is_mongodb_refused));
}
