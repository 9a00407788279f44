//! Tests the Deployment, the status and the condition of backups and restores.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use k8s_openapi::ByteString;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use raftery_plan::ClusterId;
use raftery_status::CHECKING_FOR_WRITER;
use raftery_walks::Model;
use serde_json::{Value, from_value, json};

use super::pass::Pass;
use super::restore_test::in_phase;
use super::world_test::{APPS, CORE, DEMO, NETWORKING, POD, SET, World};
use crate::api::{BackupJob, DesiredCluster, Release};
use crate::observe::{BackupPod, BackupPodState};
use crate::resources::{BACKUP_URL_ANNOTATION, TEMPLATE_HASH_ANNOTATION};
use crate::status::is_worth_writing;

const URL: &str = "s3://b/demo";
const BACKUP_POD: &str = "/api/v1/namespaces/default/pods/demo-backup-1";

fn deployment_path() -> String {
    format!("{APPS}/deployments/demo-backup")
}

fn importing() -> Model {
    let mut model = Model::new(3);
    model.spec.awaits_import = true;
    model.run(60);
    model
}

fn put_secret(world: &World, name: &str, key: &str) {
    let secret = json!({"metadata": {"name": name}, "data": {key: ByteString("a".into())}});
    world.api.put(&format!("{CORE}/secrets/{name}"), secret);
}

/// Reconciles as if the members were those of the model, and the backup's pod gave this report. The report may
/// also set the pod's `restarts`. Returns the obstacle to a restore in place.
async fn run(world: &mut World, model: &Model, report: Option<Value>) -> Option<String> {
    let mut unfit = None;
    for _ in 0..4 {
        world.sync().await;
        let (context, cache) = (&world.operator.context, &world.operator.cache);
        let mut memory = world.operator.memories.take("u1");
        memory.secrets.forget_all();
        if let Some(failure) = &mut memory.backup_failure {
            failure.last_tried -= Duration::from_secs(10);
        }
        let cluster = Arc::clone(&cache.clusters.state()[0]);
        let mut pass = Pass::new(context, cache, "default", cluster, memory);
        pass.load().await.unwrap();
        let mut it = Box::pin(pass.prepare(pass.parse().unwrap()))
            .await
            .unwrap()
            .unwrap();
        it.snapshot.observed.ordinals = model.observe().ordinals;
        for seen in it.snapshot.observed.ordinals.values_mut() {
            let own = seen.node.as_mut().and_then(|node| node.identity.as_mut());
            own.unwrap().auth.get_or_insert_default();
        }
        it.plan.notes.cluster_id = Some(ClusterId(0xa));
        it.certificates = pass.plan_certificates(&it.desired, &it.snapshot);
        let mut seen = it.backup.planned.map(|(_, seen)| seen);
        if let (Some(seen), Some(report)) = (&mut seen, &report) {
            seen.pod_object =
                (world.api.get(BACKUP_POD)).map(|it| Arc::new(from_value(it).unwrap()));
            seen.pod = world.api.get(&deployment_path()).map(|deployment| {
                let annotations = &deployment["spec"]["template"]["metadata"]["annotations"];
                BackupPod {
                    name: "demo-backup-1".to_owned(),
                    template: from_value(annotations[TEMPLATE_HASH_ANNOTATION].clone()).unwrap(),
                    url: from_value(annotations[BACKUP_URL_ANNOTATION].clone()).unwrap(),
                    address: None,
                    state: BackupPodState::Reports(from_value(report.clone()).unwrap()),
                    restarts: from_value(report["restarts"].clone()).unwrap_or(0),
                    last_exit: report.get("restarts").map(|_| "OOMKilled".to_owned()),
                }
            });
        }
        let inputs = &it.template.inputs;
        let release = Release {
            version: inputs.version.clone(),
            image: inputs.image.clone(),
            is_custom: false,
        };
        it.backup = pass.plan_backup(&it.desired, &it.snapshot, seen, &release, inputs);
        Box::pin(pass.check_backup(&it.desired, &it.snapshot, &mut it.backup)).await;
        unfit = pass
            .observe_restore(&it.desired, &it.snapshot, &it.backup, &it.template)
            .unfit;
        Box::pin(pass.execute(&it)).await.unwrap();
        pass.publish_events().await;
        world.operator.memories.put("u1".to_owned(), pass.memory);
    }
    unfit
}

/// Lets each phase of a stop reach its time limit.
async fn finish_stop(world: &mut World, model: &Model, report: Option<Value>) {
    for _ in 0..3 {
        let stop = json!({"since": Timestamp::now() - SignedDuration::from_secs(60)});
        world
            .api
            .patch(DEMO, &json!({"status": {"operator": {"backupStop": stop}}}));
        run(world, model, report.clone()).await;
    }
}

fn variable(world: &World, name: &str) -> Value {
    let all: Vec<Value> = from_value(container(world)["env"].clone()).unwrap();
    (all.iter().find(|it| it["name"] == name)).map_or(Value::Null, |it| it["value"].clone())
}

/// The report of a pod that has stored this revision.
fn stored(revision: i64, errors: &[&str]) -> Value {
    let mut report = following(1, errors);
    report["revision"] = json!(revision);
    report
}

fn container(world: &World) -> Value {
    world.object(&deployment_path())["spec"]["template"]["spec"]["containers"][0].clone()
}

fn command(world: &World) -> String {
    let words: Vec<String> = from_value(container(world)["args"].clone()).unwrap();
    (words.join(" ")).replace(" --listen=:2381 --scratch-dir=/scratch", "")
}

#[track_caller]
fn assert_condition(world: &World, reason: &str, words: &str) {
    let found = world.condition("demo", "BackupCurrent");
    assert!(found.0 == reason && found.1.contains(words), "{found:?}");
}

fn following(lag: u32, errors: &[&str]) -> Value {
    json!({
        "phase": "Following", "history": "0001-a", "revision": 7, "lagSeconds": lag, "errors": errors,
        "current": errors.is_empty() && lag <= 80,
        "recoverableFrom": "2027-01-05T09:00:00.5Z", "recoverableUntil": "2027-01-05T10:00:00.5Z",
    })
}

#[tokio::test]
async fn one_deployment_restores_and_then_backs_up() {
    let restore = json!({"url": "s3://old/$(SECRET)", "ifMissing": "StartEmpty"});
    let backup = json!({"url": URL, "credentialsSecretRef": {"name": "s3"}, "retention": "1d"});
    let spec = json!({"backup": backup, "bootstrap": {"backup": restore}});
    let mut world = World::with_demo(&spec).await;
    put_secret(&world, "s3", "AWS_ACCESS_KEY_ID");
    world.reconcile("demo").await;
    assert_eq!(world.api.get(&deployment_path()), None);

    run(&mut world, &importing(), None).await;
    assert_eq!(
        command(&world),
        "backup restore s3://old/$$(SECRET) --start-empty"
    );
    assert_eq!(container(&world)["envFrom"][0]["secretRef"]["name"], "s3");
    let time = json!({"bootstrap": {"backup": {"url": null, "time": "2027-01-05 11:00+01:00"}}});
    world.api.patch(DEMO, &json!({"spec": time}));
    run(&mut world, &importing(), None).await;
    assert_eq!(
        command(&world),
        "backup restore s3://b/demo --time=2027-01-05T10:00:00Z"
    );

    let mut model = importing();
    (0..2).for_each(|_| model.import_half());
    run(&mut world, &model, None).await;
    let expected = "backup run s3://b/demo --interval=10s --retention=86400s --keep-trying";
    assert_eq!(command(&world), expected);
    assert_eq!(world.api.count_events("Restored"), 1);
    assert_eq!(world.api.count_events("BootstrapIgnored"), 1);

    // Members that don't answer change nothing.
    world.reconcile("demo").await;
    assert_eq!(command(&world), expected);
}

#[tokio::test]
async fn a_new_cluster_restores_its_own_backup_by_default() {
    let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
    // The operator records this before it lets the members wait for the import.
    (world.edit(DEMO, json!({"status": {"founded": true}}))).await;
    let check = format!("not yet: {CHECKING_FOR_WRITER} it. Or set --history");
    run(&mut world, &importing(), Some(json!({"errors": [check]}))).await;
    assert_condition(&world, "Restoring", "set spec.bootstrap.backup.history");
    let report = json!({"phase": "Restoring", "errors": ["cannot list it"]});
    run(&mut world, &importing(), Some(report.clone())).await;
    let expected = "backup restore s3://b/demo --start-empty --only-own";
    assert_eq!(command(&world), expected);
    age_conditions(&world);
    run(&mut world, &importing(), Some(report)).await;
    let (reason, message) = world.stalled("demo");
    assert_eq!(reason, "RestoreFailing");
    let start_empty = r#"backup restore demo "file://$(mktemp -d)" --start-empty -n default`"#;
    assert!(message.contains("cannot list it") && message.contains(start_empty));

    let mut model = importing();
    (0..2).for_each(|_| model.import_half());
    run(&mut world, &model, None).await;
    let expected = "backup run s3://b/demo --interval=10s --keep-trying";
    assert_eq!(command(&world), expected);
    assert_eq!(world.api.count_events("Restored"), 1);
}

#[tokio::test]
async fn no_other_cluster_restores_by_default() {
    let backup = json!({"spec": {"backup": {"url": URL}}});
    let mut founded = World::with_demo(&json!({})).await;
    (founded.edit(DEMO, json!({"status": {"founded": true}}))).await;
    let manual = World::with_demo(&json!({"bootstrap": {"manual": {}}})).await;
    for mut world in [founded, manual] {
        world.edit(DEMO, backup.clone()).await;
        run(&mut world, &importing(), None).await;
        assert_eq!(world.api.get(&deployment_path()), None);
    }
}

#[tokio::test]
async fn members_without_the_option_restore_with_the_operators_image() {
    let mut world = World::with_demo(&json!({"version": "0.12.0", "backup": {"url": URL}})).await;
    run(&mut world, &importing(), None).await;
    assert!(command(&world).ends_with("--only-own"));
    assert_eq!(container(&world)["image"], "node:1");
    run(&mut world, &Model::founded(3), None).await;
    assert_eq!(container(&world)["image"], "node:0.12.0");
}

/// These values are part of the hash whose change restarts the pod.
#[test]
fn the_tasks_of_older_operators_keep_their_form() {
    let backup = json!({"url": URL, "retention": "168h"});
    let spec = json!({"backup": backup, "bootstrap": {"backup": {}}});
    let spec = DesiredCluster::example(spec).unwrap().spec;
    let tasks = [BackupJob::run(&spec), BackupJob::restore(&spec)];
    let seconds = |secs| json!({"secs": secs, "nanos": 0});
    assert_eq!(
        json!(tasks.map(|it| it.unwrap().unwrap().task)),
        json!([
            {"Run": {"interval": seconds(10), "retention": seconds(604_800)}},
            {"Restore": {"time": null, "revision": null, "history": null, "may_start_empty": false}},
        ])
    );
}

#[tokio::test]
async fn the_defaults_restore_the_backup_of_the_same_cluster() {
    for (spec, url) in [
        (json!({}), "s3://all/default/demo"),
        (json!({"backup": {"url": URL}}), URL),
    ] {
        let mut world = World::new();
        let defaults = json!({
            "backup": {"url": "s3://all/{namespace}/{name}"},
            "bootstrap": {"backup": {"ifMissing": "StartEmpty"}},
        });
        world.operator.context.defaults = from_value(defaults).unwrap();
        world.create("demo", "u1", &spec);
        world.reconcile("demo").await;
        run(&mut world, &importing(), None).await;
        assert_eq!(
            command(&world),
            format!("backup restore {url} --start-empty")
        );
        assert_eq!(variable(&world, "RAFTERY_BACKUP_OWNER"), "default/demo");
    }
}

#[tokio::test]
async fn a_restore_in_place_overrules_the_bootstrap() {
    let restore = json!({"url": "s3://old/demo", "ifMissing": "StartEmpty"});
    let spec = json!({"backup": {"url": URL}, "bootstrap": {"backup": restore}});
    let mut world = World::with_demo(&spec).await;
    world.api.patch(DEMO, &in_phase("Restoring"));
    run(&mut world, &importing(), None).await;
    assert_eq!(
        command(&world),
        "backup restore s3://b/demo --revision=7 --history=0001-a"
    );
    assert_eq!(variable(&world, "RAFTERY_BACKUP_OWN_URL"), Value::Null);
    assert_eq!(
        world.object(DEMO)["status"]["restore"]["progress"]["step"],
        "Import"
    );
}

#[tokio::test]
async fn a_receipt_reaches_the_fenced_pod_with_its_settings() {
    let (mut orders, mut model) = (Vec::new(), Model::founded(3));
    model.ask_for_restore("id=1");
    for (phase, url) in [
        ("Fencing", URL),
        ("Storing", URL),
        ("Storing", "s3://b/other"),
    ] {
        let spec = json!({"version": "0.11.0", "backup": {"url": url}});
        let mut world = World::with_demo(&spec).await;
        let mut patch = in_phase(phase);
        let note = &mut patch["status"]["operator"]["restore"];
        note["order"] = json!({"id": Timestamp::now(), "storesLastWrite": phase == "Storing"});
        note["receipt"] = json!("text");
        note["request"] = json!(model.spec.restore);
        world.api.patch(DEMO, &patch);
        run(&mut world, &model, None).await;
        let order = variable(&world, "RAFTERY_BACKUP_ORDER");
        orders.push(serde_json::from_str::<Value>(order.as_str().unwrap()).unwrap());
    }
    assert_eq!(orders[0]["receipt"], Value::Null);
    assert_eq!(orders[1]["receipt"], "text");
    assert_eq!(orders[0]["settings"], orders[1]["settings"]);
    assert_ne!(orders[1]["settings"], orders[2]["settings"]);
}

/// Returns a world in which the backup has a pod, and the spec of its Deployment.
async fn with_backup_pod(model: &Model) -> (World, Value) {
    let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
    let spec = start_backup_pod(&mut world, model).await;
    (world, spec)
}

/// Lets the operator write the Deployment, and gives that a pod. Returns its spec.
async fn start_backup_pod(world: &mut World, model: &Model) -> Value {
    run(world, model, None).await;
    let spec = world.object(&deployment_path())["spec"].take();
    let mut pod = spec["template"].clone();
    pod["metadata"]["name"] = json!("demo-backup-1");
    world.api.put(BACKUP_POD, pod);
    spec
}

#[tokio::test]
async fn a_dry_run_of_a_restore_restarts_no_pod() {
    let mut model = Model::founded(3);
    model.ask_for_restore("id=1,dry-run");
    let (mut world, before) = with_backup_pod(&model).await;
    for (phase, has_order) in [("Proven", true), ("Cancelled", false)] {
        let mut patch = in_phase(phase);
        let note = &mut patch["status"]["operator"]["restore"];
        let order = json!({"id": Timestamp::now(), "storesLastWrite": false});
        note["order"] = json!(has_order.then_some(order));
        note["request"] = json!(model.spec.restore);
        world.api.patch(DEMO, &patch);
        run(&mut world, &model, Some(following(1, &[]))).await;
        let annotations = world.object(BACKUP_POD)["metadata"]["annotations"].take();
        let order = annotations["raftery.dev/backup-order"].as_str();
        assert_eq!(
            order.map(|it| it.contains("settings")),
            has_order.then_some(true)
        );
        assert_eq!(world.object(&deployment_path())["spec"], before);
    }
}

#[tokio::test]
async fn a_refused_successor_holds_only_a_working_backup() {
    let model = Model::founded(3);
    let (mut world, before) = with_backup_pod(&model).await;
    world.api.refuse_pods(403, "a policy forbids it");
    let change = json!({"spec": {"backup": {"retention": "1d"}}});
    world.api.patch(DEMO, &change);
    run(&mut world, &model, Some(following(1, &[]))).await;
    assert_condition(&world, "NeedsAttention", "follows the cluster; pod");
    assert_condition(&world, "NeedsAttention", "a policy forbids it");
    assert_eq!(world.object(&deployment_path())["spec"], before);

    run(&mut world, &model, Some(following(1, &["denied"]))).await;
    assert_eq!(world.object(&deployment_path())["spec"], before);
    age_conditions(&world);
    run(&mut world, &model, Some(following(1, &["denied"]))).await;
    assert!(command(&world).contains("--retention=86400s"));
}

#[tokio::test]
async fn a_missing_pvc_keeps_the_working_pod() {
    let model = Model::founded(3);
    let (mut world, before) = with_backup_pod(&model).await;
    (world.api).patch(
        DEMO,
        &json!({"spec": {"backup": {"scratchClaimName": "typo"}}}),
    );
    run(&mut world, &model, Some(following(1, &[]))).await;
    assert_condition(&world, "NeedsAttention", "PVC typo does not exist");
    assert_eq!(world.object(&deployment_path())["spec"], before);
}

/// Lets each condition have had its status for five minutes.
fn age_conditions(world: &World) {
    let mut all = world.object(DEMO)["status"]["conditions"].take();
    for condition in all.as_array_mut().unwrap() {
        condition["lastTransitionTime"] = json!(Timestamp::now() - SignedDuration::from_mins(5));
    }
    (world.api).patch(DEMO, &json!({"status": {"conditions": all}}));
}

#[tokio::test]
async fn the_backup_leaves_a_pool_when_it_leaves_its_volume() {
    let backup = json!({"url": "file:///backup/demo", "volumeClaimName": "share"});
    let (mut world, model) = (
        World::with_demo(&json!({"backup": backup})).await,
        Model::founded(3),
    );
    let claim = json!({"metadata": {"name": "share"}, "spec": {"volumeName": "pv"}});
    (world.api).put(&format!("{CORE}/persistentvolumeclaims/share"), claim);
    world.create_pools();
    let before = start_backup_pod(&mut world, &model).await;
    (world.api).patch(BACKUP_POD, &json!({"spec": {"nodeName": "old"}}));
    let template = json!({"spec": {"nodeSelector": {"pool": "new"}}});
    (world.api).patch(DEMO, &json!({"spec": {"podTemplate": template}}));
    run(&mut world, &model, Some(following(1, &[]))).await;
    assert_eq!(world.object(&deployment_path())["spec"], before);

    let backup = json!({"url": URL, "volumeClaimName": null});
    world.api.patch(DEMO, &json!({"spec": {"backup": backup}}));
    run(&mut world, &model, Some(following(1, &[]))).await;
    assert!(command(&world).starts_with("backup run s3://b/demo"));
}

#[tokio::test]
async fn a_refused_successor_holds_a_restore_until_it_is_finished() {
    let spec = json!({"backup": {"url": URL}, "bootstrap": {"backup": {"url": "s3://old/a"}}});
    let (mut world, mut model) = (World::with_demo(&spec).await, importing());
    let before = start_backup_pod(&mut world, &model).await;
    world.api.refuse_pods(403, "a policy forbids it");
    let change = json!({"spec": {"backup": {"url": "s3://b/other"}}});
    world.api.patch(DEMO, &change);
    run(&mut world, &model, Some(json!({}))).await;
    assert_eq!(world.object(&deployment_path())["spec"], before);

    (0..2).for_each(|_| model.import_half());
    run(&mut world, &model, Some(json!({}))).await;
    assert!(command(&world).starts_with("backup run s3://b/other"));
}

#[tokio::test]
async fn an_upgrade_leaves_a_working_backup_its_unproven_template() {
    let model = Model::founded(3);
    let (mut world, _) = with_backup_pod(&model).await;
    let status = json!({"founded": true, "operator": {"provenTemplate": world.hash()}});
    let template = json!({"spec": {"nodeSelector": {"pool": "new"}}});
    (world.api).patch(DEMO, &json!({"spec": {"podTemplate": template}}));
    let unproven = start_backup_pod(&mut world, &model).await;
    world.api.patch(DEMO, &json!({"status": status}));
    for (errors, stays) in [(&[][..], true), (&["denied"], true), (&["denied"], false)] {
        age_conditions(&world);
        run(&mut world, &model, Some(following(1, errors))).await;
        assert_eq!(world.object(&deployment_path())["spec"] == unproven, stays);
    }
}

#[tokio::test]
async fn only_a_crash_loop_during_the_proofs_refuses_a_restore() {
    let mut model = Model::founded(3);
    model.ask_for_restore("id=1");
    for (phase, restarts, is_refused) in [
        ("Storing", 2, false),
        ("Storing", 3, true),
        ("Cancelled", 3, false),
    ] {
        let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
        let (mut patch, mut report) = (in_phase(phase), following(1, &[]));
        let note = &mut patch["status"]["operator"]["restore"];
        note["request"] = json!(model.spec.restore);
        if phase == "Storing" {
            note["order"] = json!({"id": Timestamp::now(), "storesLastWrite": true});
        }
        world.api.patch(DEMO, &patch);
        report["restarts"] = json!(restarts);
        let unfit = run(&mut world, &model, Some(report)).await;
        assert_eq!(
            unfit.map(|it| it.contains("OOMKilled")),
            is_refused.then_some(true),
            "{phase}, {restarts}"
        );
    }
}

#[tokio::test]
async fn a_backup_comes_and_goes_without_touching_the_members() {
    let (mut world, model) = (World::with_demo(&json!({})).await, Model::founded(3));
    run(&mut world, &model, None).await;
    let (template, paths) = (world.hash(), world.api.paths());
    assert!(!world.api.take_requests().concat().contains("demo-backup"));

    let spec = json!({"backup": {"url": URL}, "network": {"clients": []}});
    world.api.patch(DEMO, &json!({"spec": spec}));
    run(&mut world, &model, None).await;
    let labels = &world.object(&deployment_path())["spec"]["template"]["metadata"]["labels"];
    assert_eq!(labels["raftery.dev/component"], "backup");
    let policy = world.object(&format!("{NETWORKING}/networkpolicies/demo"));
    let rule = policy["spec"]["ingress"]
        .as_array()
        .unwrap()
        .last()
        .unwrap();
    assert_eq!(rule["ports"][0]["port"], 2379);
    assert!(rule["from"].to_string().contains("backup"));

    world.api.patch(DEMO, &json!({"spec": {"replicas": 0}}));
    run(&mut world, &model, None).await;
    finish_stop(&mut world, &model, None).await;
    assert_eq!(world.object(&deployment_path())["spec"]["replicas"], 0);

    world
        .api
        .patch(DEMO, &json!({"spec": {"replicas": 3, "backup": null}}));
    run(&mut world, &model, None).await;
    assert_eq!((world.hash(), world.api.paths()), (template, paths));
    assert!(!world.object(DEMO).to_string().contains("BackupCurrent"));
}

#[tokio::test]
async fn the_condition_follows_the_pod_and_the_figures_outlast_it() {
    let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
    let model = Model::founded(3);
    let mut of_predecessor = following(81, &[]);
    of_predecessor["history"] = json!("0001-000000000000000b");
    let mut unproven = following(1, &[]);
    unproven["current"] = json!(false);
    for (report, reason, words) in [
        (stored(7, &[]), "Current", URL),
        (unproven, "Starting", URL),
        (json!({"phase": "Starting"}), "Starting", URL),
        (of_predecessor, "Starting", URL),
        (following(80, &[]), "Current", URL),
        (following(81, &[]), "Lagging", "more than 80 s"),
        (
            following(1, &["no key in --key-file"]),
            "BackupFailing",
            "no key in keySecretRef",
        ),
    ] {
        run(&mut world, &model, Some(report)).await;
        assert_condition(&world, reason, words);
        assert_eq!(world.stalled("demo").0, "NotStalled");
    }
    assert_eq!(world.api.count_events("BackupFailing"), 1);
    world.reconcile("demo").await;
    run(&mut world, &model, Some(json!({"errors": ["no leader"]}))).await;
    let expected = json!({"url": URL, "history": "0001-a", "revision": 7,
        "recoverableFrom": "2027-01-05T09:00:01Z", "recoverableUntil": "2027-01-05T10:00:00Z"});
    assert_eq!(world.object(DEMO)["status"]["backup"], expected);

    world
        .edit(DEMO, json!({"spec": {"backup": {"url": "s3://b/other"}}}))
        .await;
    assert_eq!(world.object(DEMO)["status"]["backup"], Value::Null);
}

#[tokio::test]
async fn a_restart_of_a_member_excuses_only_a_short_failure() {
    let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
    let model = Model::founded(3);
    world.create_pods();
    for (pod_age, errors, reason, warnings) in [
        (900, &[][..], "Current", 0),
        (5, &["no leader"], "MembersRestarting", 0),
        (9, &[], "Current", 0),
        (5, &["denied"], "MembersRestarting", 0),
        (61, &["denied"], "BackupFailing", 1),
        (5, &["denied"], "BackupFailing", 1),
    ] {
        let created = Timestamp::now() - SignedDuration::from_secs(pod_age);
        let mut conditions = world.object(DEMO)["status"]["conditions"].take();
        for condition in conditions.as_array_mut().unwrap() {
            condition["lastTransitionTime"] = json!(created);
        }
        let api = &world.api;
        api.patch(DEMO, &json!({"status": {"conditions": conditions}}));
        api.patch(POD, &json!({"metadata": {"creationTimestamp": created}}));
        run(&mut world, &model, Some(stored(7, errors))).await;
        assert_eq!(world.condition("demo", "BackupCurrent").0, reason);
        assert_eq!(world.api.count_events("BackupFailing"), warnings);
    }
}

#[tokio::test]
async fn new_figures_alone_are_written_rarely() {
    let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
    run(
        &mut world,
        &Model::founded(3),
        Some(following(1, &["no answer in 41 ms"])),
    )
    .await;
    let before = world.object(DEMO)["status"].to_string();
    let is_written = |from: &str, to: &str, seconds| {
        let [before, after] =
            [&before, &before.replace(from, to)].map(|it| serde_json::from_str(it).unwrap());
        is_worth_writing(&before, &after, Duration::from_secs(seconds))
    };
    for (from, to) in [
        (r#"Until":"2027-01-05T10"#, r#"Until":"2027-01-05T11"#),
        ("41 ms", "5 ms"),
    ] {
        assert!(
            !is_written(from, to, 29) && is_written(from, to, 30),
            "{from}"
        );
    }
    assert!(!is_written("41 ms", "c0ffee-7a ms", 29), "a request ID");
    assert!(is_written("no answer", "denied", 0));
}

#[tokio::test]
async fn a_restore_that_keeps_failing_stalls() {
    let mut world = World::with_demo(&json!({"bootstrap": {"backup": {"url": URL}}})).await;
    let report = json!({"phase": "Restoring", "errors": ["it has no backup"]});
    run(&mut world, &importing(), Some(report.clone())).await;
    assert_condition(&world, "RestoreFailing", "it has no backup");
    assert_eq!(world.stalled("demo").0, "NotStalled");

    let mut conditions = world.object(DEMO)["status"]["conditions"].clone();
    for condition in conditions.as_array_mut().unwrap() {
        condition["lastTransitionTime"] = json!(Timestamp::now() - SignedDuration::from_secs(31));
    }
    world
        .api
        .patch(DEMO, &json!({"status": {"conditions": conditions}}));
    run(&mut world, &importing(), Some(report)).await;
    let (reason, message) = world.stalled("demo");
    assert!(
        reason == "RestoreFailing" && message.contains("it has no backup"),
        "{message}"
    );

    run(&mut world, &Model::founded(3), None).await;
    assert_eq!(world.api.get(&deployment_path()), None);
    assert_eq!(world.stalled("demo").0, "NotStalled");
}

#[tokio::test]
async fn secrets_are_checked_and_their_changes_restart_the_pod() {
    let backup = json!({"url": URL, "credentialsSecretRef": {"name": "s3"}, "keySecretRef": {"name": "age"}});
    let (mut world, model) = (
        World::with_demo(&json!({"backup": backup})).await,
        Model::founded(3),
    );
    for (words, name, key) in [
        (
            "Secret s3 of credentialsSecretRef does not exist",
            "s3",
            "accessKey",
        ),
        (
            "has no key such as AWS_ACCESS_KEY_ID",
            "s3",
            "AWS_ACCESS_KEY_ID",
        ),
        (
            "Secret age of keySecretRef does not exist",
            "age",
            "key.txt",
        ),
        ("has no key key", "age", "key"),
    ] {
        run(&mut world, &model, None).await;
        assert_condition(&world, "SecretMissing", words);
        assert_eq!(world.api.get(&deployment_path()), None);
        put_secret(&world, name, key);
    }
    run(&mut world, &model, None).await;
    let before = world.object(&deployment_path());
    run(&mut world, &model, None).await;
    assert_eq!(world.object(&deployment_path()), before);
    put_secret(&world, "s3", "AWS_ACCESS_KEY_ID");
    run(&mut world, &model, None).await;
    assert_ne!(world.object(&deployment_path())["spec"], before["spec"]);
}

#[tokio::test]
async fn missing_rights_and_taken_names_stop_only_the_backup() {
    let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
    world.api.fail(Method::GET, "deployments", 403);
    world.create_pods();
    world.outdate_pod();
    world.reconcile("demo").await;
    assert_eq!(world.api.get(POD), None);
    assert_condition(&world, "Refused", "cannot read Deployment demo-backup");
    assert_eq!(world.stalled("demo").0, "NotStalled");

    world.api.recover();
    world.api.put(
        &deployment_path(),
        json!({"metadata": {"name": "demo-backup"}}),
    );
    let foreign = world.object(&deployment_path());
    run(&mut world, &Model::founded(3), None).await;
    assert_condition(&world, "NameTaken", "Deployment demo-backup");
    world.api.patch(DEMO, &json!({"spec": {"backup": null}}));
    run(&mut world, &Model::founded(3), None).await;
    assert_eq!(world.object(&deployment_path()), foreign);
}

#[tokio::test]
async fn a_fork_is_reported_with_both_revisions() {
    let (mut world, model) = (
        World::with_demo(&json!({"backup": {"url": URL}})).await,
        Model::founded(3),
    );
    let mut report = stored(7, &["a fork"]);
    report["history"] = json!("0002-a");
    report["fork"] = json!({"history": "0001-a", "revision": 90, "clusterRevision": 5});
    run(&mut world, &model, Some(report.clone())).await;
    for words in [
        "has revision 90, but the cluster went on from revision 5",
        "raftery restore demo --history 0001-a",
        "backup choose 's3://b/demo' --history 0002-a",
    ] {
        assert_condition(&world, "Forked", words);
    }
    assert_eq!(world.api.count_events("Forked"), 1);
    assert_eq!(
        world.object(DEMO)["status"]["backup"]["fork"],
        report["fork"]
    );

    run(&mut world, &model, Some(stored(7, &[]))).await;
    assert_condition(&world, "Current", URL);
    assert_eq!(world.object(DEMO)["status"]["backup"]["fork"], Value::Null);
}

#[tokio::test]
async fn the_outcome_of_a_stop_outlasts_the_pod() {
    let model = Model::founded(3);
    for (report, reason, words, complete, pods) in [
        (stored(7, &[]), "Stopped", "has revision 7", json!(true), 0),
        (
            stored(5, &["denied"]),
            "Incomplete",
            "at revision 7, but the backup has revision 5",
            json!(false),
            1,
        ),
        (
            stored(7, &["no key"]),
            "Unconfirmed",
            "not current",
            Value::Null,
            0,
        ),
    ] {
        let mut world = World::with_demo(&json!({"backup": {"url": URL}})).await;
        let replicas = |world: &World, path: &str| world.object(path)["spec"]["replicas"].clone();
        run(&mut world, &model, Some(stored(4, &[]))).await;
        world.api.patch(DEMO, &json!({"spec": {"replicas": 0}}));
        run(&mut world, &model, Some(stored(4, &[]))).await;
        assert_eq!(
            [replicas(&world, SET), replicas(&world, &deployment_path())],
            [3, 1]
        );
        assert_eq!(world.condition("demo", "Ready").0, "Stopping");

        finish_stop(&mut world, &model, Some(report)).await;
        assert_eq!(
            [replicas(&world, SET), replicas(&world, &deployment_path())],
            [0, pods]
        );
        world.reconcile("demo").await;
        assert_condition(&world, reason, words);
        let backup = &world.object(DEMO)["status"]["backup"];
        assert_eq!(
            (&backup["complete"], &backup["stoppedAtRevision"]),
            (&complete, &json!(7))
        );

        world.edit(DEMO, json!({"spec": {"replicas": 3}})).await;
        assert_eq!(
            world.object(DEMO)["status"]["backup"]["complete"],
            Value::Null
        );
        assert_eq!(replicas(&world, &deployment_path()), 1);
    }
}

#[tokio::test]
async fn a_restore_from_elsewhere_also_gets_the_own_backup() {
    let backup = json!({
        "url": URL, "env": [{"name": "AWS_REGION", "value": "own"}], "credentialsSecretRef": {"name": "s3"},
        "keySecretRef": {"name": "age"}, "caSecretRef": {"name": "ca"},
    });
    let source = json!({"url": "s3://old/a", "credentialsSecretRef": {"name": "old"}});
    let mut world =
        World::with_demo(&json!({"backup": backup, "bootstrap": {"backup": source}})).await;
    let mut model = importing();
    for (name, key) in [("old", "AWS_A"), ("age", "key"), ("ca", "ca.crt")] {
        put_secret(&world, name, key);
    }
    run(&mut world, &model, None).await;
    assert_condition(&world, "SecretMissing", "Secret s3");
    put_secret(&world, "s3", "AWS_A");
    run(&mut world, &model, None).await;
    for (name, value) in [
        ("RAFTERY_BACKUP_OWNER", "default/demo"),
        ("RAFTERY_BACKUP_OWN_URL", URL),
        ("RAFTERY_OWN_AWS_REGION", "own"),
        (
            "RAFTERY_OWN_RAFTERY_BACKUP_KEY_FILE",
            "/etc/raftery/own-backup.key",
        ),
        ("RAFTERY_OWN_SSL_CERT_FILE", "/etc/raftery/own-store-ca.crt"),
    ] {
        assert_eq!(variable(&world, name), value);
    }
    let secrets = json!([{"secretRef": {"name": "old"}}, {"prefix": "RAFTERY_OWN_", "secretRef": {"name": "s3"}}]);
    assert_eq!(container(&world)["envFrom"], secrets);

    let before = world.object(&deployment_path());
    put_secret(&world, "s3", "AWS_B");
    run(&mut world, &model, Some(json!({"errors": ["denied"]}))).await;
    assert_ne!(
        world.object(&deployment_path())["spec"],
        before["spec"],
        "corrected credentials restart the pod"
    );

    for revision in [json!(5), Value::Null] {
        world.api.patch(
            DEMO,
            &json!({"spec": {"bootstrap": {"backup": {"revision": revision}}}}),
        );
        run(&mut world, &model, None).await;
        assert_eq!(variable(&world, "RAFTERY_BACKUP_OWN_URL"), URL);
    }

    (0..2).for_each(|_| model.import_half());
    run(&mut world, &model, Some(json!({"restoredFrom": URL}))).await;
    assert!(
        world.api.event_notes("Restored")[0]
            .contains("revision 7 from s3://b/demo, the cluster's own backup")
    );
    assert_eq!(world.api.count_events("BootstrapIgnored"), 1);
    assert!(!container(&world).to_string().contains("OWN_"));
    assert_eq!(variable(&world, "RAFTERY_BACKUP_OWNER"), "default/demo");
}

#[tokio::test]
async fn the_own_backup_on_a_volume_is_mounted_too() {
    for (url, claim, volume, claims) in [
        ("file:///backup/new/", "own", None, 1),
        ("file:///backup/old", "own", Some("backup"), 1),
        ("file:///backup/new", "other", Some("own-backup"), 2),
    ] {
        let mut world = World::with_demo(&json!({
            "backup": {"url": "file:///backup/new", "volumeClaimName": "own"},
            "bootstrap": {"backup": {"url": url, "volumeClaimName": claim}},
        }))
        .await;
        run(&mut world, &importing(), None).await;
        let mount = volume.map(|name| json!({"name": name, "mountPath": "/own-backup/new", "subPath": "new", "readOnly": true}));
        assert_eq!(container(&world)["volumeMounts"][3], json!(mount));
        assert_eq!(
            variable(&world, "RAFTERY_BACKUP_OWN_URL"),
            json!(volume.map(|_| "file:///own-backup/new"))
        );
        let spec = world.object(&deployment_path())["spec"].to_string();
        assert_eq!(spec.matches("claimName").count(), claims);
    }
}

#[tokio::test]
async fn temporary_files_can_have_a_volume() {
    let mut world =
        World::with_demo(&json!({"backup": {"url": URL, "scratchClaimName": "large"}})).await;
    run(&mut world, &Model::founded(3), None).await;
    assert_eq!(
        world.object(&deployment_path())["spec"]["template"]["spec"]["volumes"][1],
        json!({"name": "scratch", "persistentVolumeClaim": {"claimName": "large"}})
    );
}

#[tokio::test]
async fn the_pod_of_an_older_operator_keeps_running() {
    for model in [importing(), Model::founded(3)] {
        let spec = json!({"backup": {"url": URL}, "bootstrap": {"backup": {"url": "s3://old/a"}}});
        let mut world = World::with_demo(&spec).await;
        run(&mut world, &model, None).await;
        let mut old = container(&world);
        (old["env"].as_array_mut().unwrap()).retain(|it| !it["name"].to_string().contains("OWN"));
        world.api.patch(&deployment_path(), &json!({
            "metadata": {"annotations": {"raftery.dev/rendered": "old", "raftery.dev/own-backup-hash": null}},
            "spec": {"template": {
                "metadata": {"annotations": {"raftery.dev/own-backup-hash": null}},
                "spec": {"containers": [old]},
            }},
        }));
        let before = world.object(&deployment_path());
        run(&mut world, &model, Some(following(1, &[]))).await;
        assert_eq!(world.object(&deployment_path())["spec"], before["spec"]);
    }
}
