//! Tests the dry run before a member restarts, and the changes of pods that can be undone.

use std::sync::Arc;

use raftery_plan::Plan;
use raftery_walks::Model;
use serde_json::{Value, json};

use super::admission::explain;
use super::pass::Pass;
use super::world_test::{APPS, CORE, DEMO, SET, World};

const NO_PERMISSION: &str = r#"pods is forbidden: User "operator" cannot create resource "pods""#;

/// Plans as if three working members had an older template. Also returns whether the rollout begins.
async fn plan_rollout(world: &mut World) -> (Plan, bool) {
    plan_after(world, Model::set_template).await
}

/// The same after any `change` of three working members, which gets the hash of the spec's template.
async fn plan_after(world: &mut World, change: fn(&mut Model, &str)) -> (Plan, bool) {
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let (cluster, memory) = (
        Arc::clone(&cache.clusters.state()[0]),
        world.operator.memories.take("u1"),
    );
    let mut pass = Pass::new(context, cache, "default", cluster, memory);
    pass.load().await.unwrap();
    let prepared = Box::pin(pass.prepare(pass.parse().unwrap())).await;
    let (mut it, mut model) = (prepared.unwrap().unwrap(), Model::founded(3));
    change(&mut model, &it.template.hash);
    it.snapshot.observed = model.observe();
    it.desired.goal.clone_from(&model.spec);
    pass.status.set_notes(model.notes.clone());
    Box::pin(pass.check_members(&it.desired, &mut it.snapshot, &it.template, model.now)).await;
    let mut plan = it
        .snapshot
        .plan(&it.desired, pass.status.notes(), model.now);
    explain(&mut plan, &it.desired, &it.snapshot);
    pass.publish_events().await;
    world.operator.memories.put("u1".to_owned(), pass.memory);
    let begins = plan.workload.as_ref().unwrap().template == it.template.hash;
    (plan, begins)
}

fn count_dry_runs(world: &World) -> usize {
    let (requests, create) = (world.api.take_requests(), format!("POST {CORE}/pods"));
    requests.iter().filter(|it| **it == create).count()
}

/// Three pods use 384Mi, and the quota refuses another one that has `requested` this much.
fn fill_quota(world: &World, requested: &str, hard: &str, pods: &str) {
    for (name, key, hard, used) in [
        ("memory", "requests.memory", hard, "384Mi"),
        ("pods", "pods", pods, "3"),
    ] {
        let status = json!({"hard": {key: hard}, "used": {key: used}});
        let quota = json!({"metadata": {"name": name}, "status": status});
        (world.api).put(&format!("{CORE}/resourcequotas/{name}"), quota);
    }
    let message = format!(
        "pods \"a\" is forbidden: exceeded quota: memory, requested: requests.memory={requested}, \
         used: requests.memory=384Mi, limited: requests.memory={hard}"
    );
    world.api.refuse_pods(403, &message);
}

#[tokio::test]
async fn only_a_due_restart_causes_a_dry_run() {
    let mut world = World::running(&json!({})).await;
    assert_eq!(count_dry_runs(&world), 0);
    assert!(plan_rollout(&mut world).await.1);
    assert_eq!(count_dry_runs(&world), 1);
}

#[tokio::test]
async fn only_a_lasting_lack_of_dry_runs_lets_a_rollout_pass() {
    for (code, message, begins) in [
        (403, "maximum memory usage per Container is 1Gi", false),
        (400, "admission webhook \"a\" denied the request", false),
        (500, "failed calling webhook \"a\"", false),
        (
            400,
            "admission webhook \"a\" does not support dry run",
            true,
        ),
        (403, NO_PERMISSION, true),
        (429, "too many requests", false),
        (503, "the server is shutting down", false),
        (504, "the request did not complete", false),
    ] {
        let mut world = World::running(&json!({})).await;
        world.api.refuse_pods(code, message);
        let (plan, has_begun) = plan_rollout(&mut world).await;
        assert!(
            has_begun == begins && plan.summary.contains(message),
            "{plan}"
        );
        assert_eq!(world.api.count_events("NoDryRun"), usize::from(begins));
        if !begins {
            let command = "raftcluster demo raftery.dev/skip-admission-check=true -n default";
            assert!(plan.advice.unwrap().contains(command));
            let annotations = json!({"raftery.dev/skip-admission-check": "true"});
            let patch = json!({"metadata": {"annotations": annotations}});
            world.api.patch(DEMO, &patch);
            assert!(plan_rollout(&mut world).await.1);
        }
    }
}

#[tokio::test]
async fn a_node_that_is_too_small_takes_no_pod() {
    // Each row has the request, the label to which the volumes are bound, and the number of members.
    for (cpu, key, replicas, begins) in [
        ("500m", "kubernetes.io/hostname", 3, true),
        ("500", "kubernetes.io/hostname", 3, false),
        ("500", "zone", 3, true),
        ("500", "zone", 1, false),
    ] {
        let mut world = World::running(&json!({"resources": {"requests": {"cpu": cpu}}})).await;
        let metadata = json!({"name": "n", "labels": {key: "a"}});
        let node =
            json!({"metadata": metadata, "status": {"allocatable": {"cpu": "2", "memory": "1Gi"}}});
        world.api.put("/api/v1/nodes/n", node);
        let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": ["a"]}]});
        let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
        world.bind_claims();
        for ordinal in 0..3 {
            (world.api).put(
                &format!("/api/v1/persistentvolumes/pv-{ordinal}"),
                volume.clone(),
            );
            (world.api).patch(
                &format!("{CORE}/pods/demo-{ordinal}"),
                &json!({"spec": {"nodeName": "n"}}),
            );
        }
        world.operator.context.fleet = Arc::default();
        let single: fn(&mut Model, &str) = |model, hash| {
            *model = Model::founded(1);
            model.set_template(hash);
        };
        let (plan, has_begun) = plan_after(
            &mut world,
            if replicas == 1 {
                single
            } else {
                Model::set_template
            },
        )
        .await;
        assert_eq!(has_begun, begins, "{cpu} {key} {replicas}: {plan}");
    }
}

#[tokio::test]
async fn a_full_quota_holds_only_what_would_not_fit() {
    for (requested, hard, pods, begins) in [
        ("128Mi", "384Mi", "3", true),
        ("200Mi", "456Mi", "3", true),
        ("129Mi", "384Mi", "3", false),
        ("128Mi", "383Mi", "3", false),
        ("128Mi", "384Mi", "2", false),
    ] {
        let mut world = World::running(&json!({})).await;
        fill_quota(&world, requested, hard, pods);
        let (plan, has_begun) = plan_rollout(&mut world).await;
        assert_eq!(has_begun, begins, "{requested} {hard} {pods}: {plan}");
    }
}

/// Makes the quota `name` exactly full, and lets the dry run fail for it.
fn fill_pod_quota(world: &World, name: &str, spec: &Value) {
    let status = json!({"hard": {"pods": "3"}, "used": {"pods": "3"}});
    let quota = json!({"metadata": {"name": name}, "spec": spec, "status": status});
    (world.api).put(&format!("{CORE}/resourcequotas/{name}"), quota);
    let message =
        format!("exceeded quota: {name}, requested: pods=1, used: pods=3, limited: pods=3");
    world.api.refuse_pods(403, &message);
}

#[tokio::test]
async fn a_full_quota_does_not_hide_another_one() {
    for (memory, begins) in [("128Mi", true), ("129Mi", false)] {
        let mut world = World::running(&json!({})).await;
        fill_quota(&world, memory, "384Mi", "3");
        fill_pod_quota(&world, "pods", &json!({}));
        let resources = json!({"requests": {"memory": memory}});
        (world.api).patch(DEMO, &json!({"spec": {"resources": resources}}));
        let (plan, has_begun) = plan_rollout(&mut world).await;
        assert_eq!(has_begun, begins, "{memory}: {plan}");
    }
}

#[tokio::test]
async fn a_pod_frees_only_the_quota_of_its_own_priority_class() {
    for (operator, class, begins) in [
        ("In", "low", true),
        ("In", "high", false),
        ("NotIn", "low", false),
    ] {
        let template = json!({"spec": {"priorityClassName": "low"}});
        let mut world = World::running(&json!({"podTemplate": template})).await;
        let rule = json!({"scopeName": "PriorityClass", "operator": operator, "values": [class]});
        let spec = json!({"scopeSelector": {"matchExpressions": [rule]}});
        fill_pod_quota(&world, "class", &spec);
        let (plan, has_begun) = plan_rollout(&mut world).await;
        assert_eq!(has_begun, begins, "{operator} {class}: {plan}");
    }
}

#[tokio::test]
async fn the_dry_run_replaces_the_pod_that_stops_next() {
    // The leader has ordinal 0, and restarts last.
    for (small, begins) in [(0, true), (1, false), (2, true)] {
        let mut world = World::running(&json!({})).await;
        let container = json!({"name": "a", "resources": {"requests": {"memory": "64Mi"}}});
        let patch = json!({"spec": {"containers": [container]}});
        (world.api).patch(&format!("{CORE}/pods/demo-{small}"), &patch);
        fill_quota(&world, "128Mi", "384Mi", "3");
        let (plan, has_begun) = plan_rollout(&mut world).await;
        assert_eq!(has_begun, begins, "{small}: {plan}");
    }
}

#[tokio::test]
async fn a_dry_run_precedes_the_advice_to_discard_a_disk() {
    fn replace_without_room(model: &mut Model, _: &str) {
        model.scarcity.pods = Some(3);
        model.spec.replace = model.member_at(1);
        model.run(200);
    }
    for (is_refused, words) in [(false, "To discard the disk"), (true, "skip-admission")] {
        let mut world = World::running(&json!({})).await;
        if is_refused {
            world.api.refuse_pods(403, "a policy forbids it");
        }
        let (plan, _) = plan_after(&mut world, replace_without_room).await;
        let advice = plan.advice.unwrap();
        assert!(advice.contains(words), "{advice}");
        assert_eq!(advice.contains("delete pvc/"), !is_refused, "{advice}");
    }
}

#[tokio::test]
async fn a_stale_account_stays_until_a_change_or_a_refusal() {
    let accounts = |world: &World| {
        let pod = world.object(SET)["spec"]["template"]["spec"].take();
        ["serviceAccountName", "serviceAccount"].map(|it| pod[it].clone())
    };
    for is_refused in [false, true] {
        let mut world = World::with_demo(&json!({})).await;
        let pod = json!({"serviceAccountName": "old", "serviceAccount": "old"});
        let patch = json!({"spec": {"template": {"spec": pod}}});
        world.edit(SET, patch).await;
        assert_eq!(accounts(&world), ["old", "old"]);
        if is_refused {
            let event =
                json!({"metadata": {"name": "e"}, "involvedObject": {}, "reason": "FailedCreate"});
            world.api.put(&format!("{CORE}/events/e"), event);
        } else {
            let resources = json!({"requests": {"memory": "1Gi"}});
            (world.api).patch(DEMO, &json!({"spec": {"resources": resources}}));
        }
        world.reconcile("demo").await;
        assert_eq!(accounts(&world), [Value::Null, Value::Null]);
    }
}

#[tokio::test]
async fn only_a_statefulset_with_refused_pods_is_made_to_retry() {
    let mut world = World::with_demo(&json!({})).await;
    let retried = |world: &World| {
        world.object(SET)["metadata"]["annotations"]["raftery.dev/retried-in-minute"].take()
    };
    assert_eq!(retried(&world), Value::Null);
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {}, "reason": "FailedCreate"});
    world.api.put(&format!("{CORE}/events/e"), event);
    let annotations = json!({"raftery.dev/retried-in-minute": "1"});
    (world.edit(SET, json!({"metadata": {"annotations": annotations}}))).await;
    assert!(retried(&world).is_string() && retried(&world) != "1");
}

#[tokio::test]
async fn mongodb_goes_back_to_the_proven_template() {
    let mut world = World::with_demo(&json!({"ledger": {"mongodb": {"managed": {}}}})).await;
    let template = |world: &World| {
        world.object(&format!("{APPS}/statefulsets/demo-mongodb"))["spec"]["template"].take()
    };
    let (proven, before) = (world.hash(), template(&world));
    let spec = json!({
        "podTemplate": {"spec": {"nodeSelector": {"pool": "typo"}}},
        "inheritedMetadata": {"labels": {"team": "shop"}},
    });
    world.edit(DEMO, json!({"spec": spec})).await;
    assert_ne!(
        template(&world),
        before,
        "nothing is proven before the bootstrap"
    );
    let notes = json!({"provenTemplate": proven, "inheritedMetadata": {}});
    let status = json!({"founded": true, "operator": notes});
    world.edit(DEMO, json!({"status": status})).await;
    assert_eq!(template(&world), before);
}
