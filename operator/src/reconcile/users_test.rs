//! Tests the Secrets, the declaration and the status of `spec.auth`.

use axum::http::Method;
use k8s_openapi::ByteString;
use raftery_plan::AuthReport;
use raftery_proto::admin::DeclareUsersRequest;
use raftery_tls::Certificate;
use raftery_walks::Model;
use serde_json::{Value, json};

use super::growth_test::prepare;
use super::pass::Pass;
use super::world_test::{CORE, DEMO, POD, World};
use crate::act::declaration;
use crate::api::ClientAccess;
use crate::observe::data_of;

const PASSWORD: &str = "correct horse";

fn path(secret: &str) -> String {
    format!("{CORE}/secrets/{secret}")
}

fn auth(names: &[&str]) -> Value {
    let user =
        |name: &&str| json!({"name": name, "read": ["/a/"], "passwordSecretRef": {"name": name}});
    json!({"users": Vec::from_iter(names.iter().map(user))})
}

fn put_password(world: &World, name: &str, text: &str) {
    let data = json!({"password": ByteString(text.into())});
    world.api.put(
        &path(name),
        json!({"metadata": {"name": name}, "data": data}),
    );
}

/// Reconciles as if a leader had reported this. Returns the declaration that it would get.
async fn with_leader(world: &mut World, auth: Option<AuthReport>) -> DeclareUsersRequest {
    world.sync().await;
    let (context, cache) = (&world.operator.context, &world.operator.cache);
    let mut memory = world.operator.memories.take("u1");
    memory.secrets.forget_all();
    let cluster = cache.clusters.state().remove(0);
    let mut pass = Pass::new(context, cache, "default", cluster, memory);
    pass.load().await.unwrap();
    let mut it = Box::pin(pass.prepare(pass.parse().unwrap()))
        .await
        .unwrap()
        .unwrap();
    let mut model = Model::founded(3);
    model.raft.auth = auth;
    it.snapshot.observed.ordinals = model.observe().ordinals;
    let view = it.snapshot.view(&it.desired, &it.plan.notes);
    it.notes.users = pass.noted_users(&view, &it.snapshot);
    it.certificates = pass.plan_certificates(&it.desired, &it.snapshot);
    let teams = pass.admit_teams(&it.desired, &it.snapshot, &it.plan);
    it.users = pass.plan_users(
        &it.desired,
        &it.snapshot,
        &it.plan,
        it.users.passwords,
        teams,
    );
    Box::pin(pass.execute(&it)).await.unwrap();
    pass.publish_events().await;
    world.operator.memories.put("u1".to_owned(), pass.memory);
    declaration(&it.desired, &it.users.passwords, &it.users.teams)
}

/// Reconciles with a leader that has accepted the present declaration.
pub(super) async fn declare(world: &mut World) -> DeclareUsersRequest {
    let request = with_leader(world, None).await;
    let report = AuthReport {
        is_enabled: true,
        digest: request.digest.clone(),
        declared: request.users.iter().map(|user| user.name.clone()).collect(),
    };
    for _ in 0..2 {
        with_leader(world, Some(report.clone())).await;
    }
    request
}

#[tokio::test]
async fn a_user_gets_its_secret_and_takes_it_along() {
    let mut world = World::with_demo(&json!({})).await;
    let template = world.hash();
    world
        .edit(
            DEMO,
            json!({"spec": {"auth": {"users": [{"name": "app"}]}}}),
        )
        .await;
    with_leader(&mut world, None).await;
    assert_eq!(world.api.get(&path("demo-user-app")), None);
    assert_eq!(world.api.get(&path("demo-monitoring")), None);

    declare(&mut world).await;
    let read = |name| data_of(&serde_json::from_value(world.object(&path(name))).unwrap());
    for (secret, name) in [
        ("demo-user-app", "app"),
        ("demo-monitoring", "raftery:monitoring"),
    ] {
        let (data, client) = (read(secret), read("demo-client"));
        assert_eq!(
            Certificate::parse(&data["tls.crt"]).unwrap().common_name,
            name
        );
        assert!(
            ["ca.crt", "endpoints"]
                .iter()
                .all(|key| data[*key] == client[*key])
        );
    }
    assert_eq!(world.condition("demo", "UsersReady").0, "Declared");
    let status = json!({"enabled": true, "users": ["app"]});
    assert_eq!(world.object(DEMO)["status"]["auth"], status);
    assert_eq!(world.hash(), template);

    // A mistake elsewhere in the spec stops no renewal, and deletes nothing.
    world
        .api
        .patch(&path("demo-user-app"), &json!({"data": {"ca.crt": null}}));
    world.edit(DEMO, json!({"spec": {"replicas": 10}})).await;
    assert!(world.object(&path("demo-user-app"))["data"]["ca.crt"].is_string());

    world
        .edit(DEMO, json!({"spec": {"replicas": 3, "auth": null}}))
        .await;
    assert_eq!(world.api.get(&path("demo-user-app")), None);
    let last = declare(&mut world).await;
    assert!(!last.enable && last.digest.is_empty());
    assert_eq!(last.users.len(), 1);
    assert!(last.users[0].root && last.users[0].name == "demo-client");
    assert_eq!(
        world.object(DEMO)["status"]["operator"]["users"],
        Value::Null
    );
}

#[tokio::test]
async fn secrets_of_others_are_neither_changed_nor_deleted() {
    let mut world = World::with_demo(&json!({"auth": {"users": [{"name": "ca"}]}})).await;
    let foreign = ["demo-user-ca", "demo-monitoring"].map(|name| {
        world
            .api
            .put(&path(name), json!({"metadata": {"name": name}}));
        (path(name), world.object(&path(name)))
    });
    declare(&mut world).await;
    assert_eq!(world.condition("demo", "UsersReady").0, "NameTaken");
    world
        .edit(DEMO, json!({"spec": {"auth": {"users": []}}}))
        .await;
    declare(&mut world).await;
    assert_eq!(world.stalled("demo").0, "NotStalled");
    assert!(
        foreign
            .iter()
            .all(|(path, secret)| world.object(path) == *secret)
    );
}

#[tokio::test]
async fn a_client_ca_of_the_user_gets_users_without_secrets() {
    let mut world = World::with_demo(&json!({})).await;
    let tls = json!({"clientCASecretRef": {"name": "demo-client"}});
    let spec = json!({"tls": tls, "auth": {"users": [{"name": "app"}]}});
    world.edit(DEMO, json!({"spec": spec})).await;
    assert_eq!(declare(&mut world).await.users.len(), 2);
    assert_eq!(world.condition("demo", "UsersReady").0, "Declared");
    assert_eq!(world.api.get(&path("demo-user-app")), None);
}

#[tokio::test]
async fn a_missing_password_stops_neither_other_users_nor_healing() {
    let mut world = World::with_demo(&json!({"auth": auth(&["first", "second"])})).await;
    put_password(&world, "second", &format!("{PASSWORD}\n"));
    world.create_pods();
    world.outdate_pod();
    world.reconcile("demo").await;
    assert_eq!(world.api.get(POD), None);
    let before = declare(&mut world).await;
    let passwords = Vec::from_iter(before.users.iter().map(|user| user.password.as_deref()));
    assert_eq!(passwords, [None, Some(PASSWORD.as_bytes()), None]);
    let (reason, message) = world.stalled("demo");
    assert_eq!(reason, "PasswordMissing");
    assert!(message.contains("Secret first does not exist"), "{message}");
    assert_eq!(world.api.count_events("PasswordTrimmed"), 1);

    put_password(&world, "first", &PASSWORD.repeat(6));
    declare(&mut world).await;
    assert!(world.stalled("demo").1.contains("more than 72 bytes"));
    assert!(!world.object(DEMO).to_string().contains(PASSWORD));

    put_password(&world, "first", PASSWORD);
    assert_ne!(declare(&mut world).await.digest, before.digest);
    assert_eq!(world.condition("demo", "UsersReady").0, "Declared");
    world.api.fail(Method::GET, "secrets/first", 500);
    declare(&mut world).await;
    assert_eq!(world.condition("demo", "UsersReady").0, "Pending");
}

#[tokio::test]
async fn the_digest_does_not_depend_on_a_password() {
    let mut digests = Vec::new();
    for password in ["one", "another"] {
        let mut world = World::new();
        put_password(&world, "app", password);
        world.create("demo", "u1", &json!({"auth": auth(&["app"])}));
        world.reconcile("demo").await;
        digests.push(with_leader(&mut world, None).await.digest);
    }
    assert_eq!(digests[0], digests[1]);
}

#[tokio::test]
async fn more_open_access_waits_until_authentication_is_on() {
    let own_ca = json!({"tls": {"clientCASecretRef": {"name": "demo-client"}}});
    for mut spec in [json!({"clientAccess": "TLS"}), own_ca] {
        let mut world = World::with_demo(&json!({})).await;
        let before = world.hash();
        spec["auth"] = json!({});
        world.edit(DEMO, json!({"spec": spec})).await;
        assert_eq!(world.hash(), before);
        assert_eq!(world.api.count_events("TLS"), 0);
        declare(&mut world).await;
        world.reconcile("demo").await;
        assert_ne!(world.hash(), before);
    }
}

#[tokio::test]
async fn retained_volumes_start_with_mutual_tls_until_authentication_is_on() {
    let spec = json!({"clientAccess": "Plaintext", "auth": {}});
    for (member, expected) in [(None, Some(ClientAccess::Plaintext)), (Some("a1"), None)] {
        let mut world = World::with_demo(&json!({})).await;
        world.create_pods();
        let mark = json!({"metadata": {"annotations": {"raftery.dev/member-id": member}}});
        let claim = format!("{CORE}/persistentvolumeclaims/data-demo-0");
        world.api.patch(&claim, &mark);
        world.recreate(&spec).await;
        assert_eq!(
            prepare(&mut world).await.template.inputs.client_access,
            expected
        );
    }
}

#[tokio::test]
async fn the_metadata_of_a_user_reaches_only_its_secret() {
    let spec = |secret: Value| json!({"auth": {"users": [{"name": "a", "secret": secret}, {"name": "b"}]}});
    let mirrored = |to| json!({"labels": {"mirror": to}, "annotations": {"mirror": to}});
    let mut world = World::with_demo(&spec(mirrored("shop"))).await;
    for (secret, expected) in [
        (mirrored("shop"), json!("shop")),
        (mirrored("mall"), json!("mall")),
        (json!({}), Value::Null),
    ] {
        world.api.patch(DEMO, &json!({"spec": spec(secret)}));
        declare(&mut world).await;
        for map in ["labels", "annotations"] {
            let found = ["demo-user-a", "demo-user-b", "demo-client"]
                .map(|name| world.object(&path(name))["metadata"][map]["mirror"].take());
            assert_eq!(json!(found), json!([expected, null, null]));
        }
    }
}
