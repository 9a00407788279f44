//! Permissions for quota rules, and their persistence.

use std::fmt::Debug;

use anyhow::{Context, Result};
use etcd_client::Permission;
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, found};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_proto::admin::{ConfigureRequest, OpenRequest};
use raftery_proto::etcdserverpb::AuthenticateRequest;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::insight::RequestsRequest;
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::quotas::{DeleteRequest, ListRequest, Rule, Rules};
use tonic::{Code, Request, Status};

use super::{TIMEOUT, assert_refused, channel, counted, key_counts, quotas, set, tenants};

fn rule(name: &str, prefix: &str) -> Rule {
    Rule {
        name: name.to_owned(),
        prefix: prefix.to_owned().into(),
        each: false,
        ..tenants(None, Some(10))
    }
}

#[track_caller]
fn assert_fails<T: Debug>(result: Result<T, Status>, code: Code, cause: &str) {
    let status = result.expect_err(cause);
    assert!(
        status.code() == code && status.message().contains(cause),
        "{status:?} lacks {cause:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_rule_is_refused_with_its_cause() -> Outcome {
    let cluster = Cluster::started(1).await?;
    set(&cluster, rule("first", "/a/")).await?;
    let mut client = quotas(&cluster.nodes[0])?;
    for (bad, cause) in [
        (rule("", "/b/"), "name"),
        (rule("Two\nlines", "/b/"), "name"),
        (rule("empty", ""), "prefix"),
        (rule("long", &"x".repeat(1_025)), "prefix"),
        (rule("second", "/a/"), "first"),
        (tenants(None, None), "limit"),
    ] {
        assert_fails(client.set(bad).await, Code::InvalidArgument, cause);
    }
    let name = "unknown".to_owned();
    assert_fails(
        client.delete(DeleteRequest { name }).await,
        Code::NotFound,
        "unknown",
    );

    // Concurrent changes must not overwrite each other.
    let names = (1..256).map(|number| format!("r{number}"));
    try_join_all(names.map(async |name| client.clone().set(rule(&name, &name)).await)).await?;
    assert_fails(
        client.set(rule("last", "/b/")).await,
        Code::InvalidArgument,
        "256",
    );
    client.set(rule("first", "/b/")).await?;
    assert_eq!(counted(&cluster.nodes[0]).await?.rules.len(), 256);
    Ok(())
}

fn with_token<M>(token: &str, message: M) -> Result<Request<M>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse()?);
    Ok(request)
}

#[tokio::test(flavor = "multi_thread")]
async fn users_see_only_their_prefixes_and_change_nothing() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let node = &cluster.nodes[0];
    let mut client = node.client().await?;
    for key in ["/a/1", "/b/1", "/b/2"] {
        client.put(key, "", None).await?;
    }
    for rule in [
        tenants(None, Some(5)),
        rule("all", "/"),
        rule("other", "/b/"),
    ] {
        set(&cluster, rule).await?;
    }
    for name in ["root", "alice"] {
        client.user_add(name, name, None).await?;
        client.role_add(name).await?;
        client.user_grant_role(name, name).await?;
    }
    for permission in [
        Permission::read_write("/a/").with_prefix(),
        Permission::read("/b/1"),
    ] {
        client.role_grant_permission("alice", permission).await?;
    }
    client.auth_enable().await?;
    let log_in = async |name: &str| {
        let (name, password) = (name.to_owned(), name.to_owned());
        let login = AuthenticateRequest { name, password };
        anyhow::Ok(
            AuthClient::new(channel(node)?)
                .authenticate(login)
                .await?
                .into_inner()
                .token,
        )
    };
    let (root, alice) = (log_in("root").await?, log_in("alice").await?);

    let mut client = quotas(node)?;
    for (token, prefix, expected, tenant_count) in [
        (&alice, "", &["tenants /a/ 1"][..], 1),
        (&root, "", &["all / 3", "other /b/ 2", "tenants /b/ 2"], 2),
        (&root, "/a/1", &["all / 3", "tenants /a/ 1"], 1),
    ] {
        let (prefix, limit) = (prefix.into(), 1);
        let report = client
            .list(with_token(
                token,
                ListRequest {
                    prefix,
                    limit,
                    serializable: false,
                },
            )?)
            .await?
            .into_inner();
        assert_eq!(key_counts(&report), expected);
        assert_eq!(report.rules.len(), if *token == root { 3 } else { 1 });
        assert_eq!(
            report.rules.last().map(|it| it.prefix_count),
            Some(tenant_count)
        );
    }
    assert_fails(
        client.list(ListRequest::default()).await,
        Code::InvalidArgument,
        "user name is empty",
    );
    let raise = with_token(&alice, tenants(None, Some(99)))?;
    assert_fails(client.set(raise).await, Code::PermissionDenied, "denied");
    let delete = |token: &str| {
        with_token(
            token,
            DeleteRequest {
                name: "all".to_owned(),
            },
        )
    };
    assert_fails(
        client.delete(delete(&alice)?).await,
        Code::PermissionDenied,
        "denied",
    );
    client.delete(delete(&root)?).await?;

    wait::until("the journal has the change", TIMEOUT, async || {
        let request = with_token(&root, RequestsRequest::default())?;
        let journal = InsightClient::new(channel(node)?).requests(request).await?;
        let mut actions = journal.into_inner().actions.into_iter();
        actions
            .find(|it| {
                it.method.ends_with("Quotas/Delete") && it.subject == "quota all" && it.code == "OK"
            })
            .context("it is missing")
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_wait_for_their_cluster_version() -> Outcome {
    let mut cluster = Cluster::new(2)?;
    cluster.set("test-cluster-version-max", "8");
    cluster.start().await?;
    let (node, rule) = (&cluster.nodes[0], tenants(None, Some(0)));
    assert_fails(
        quotas(node)?.set(rule.clone()).await,
        Code::FailedPrecondition,
        "cluster version 9",
    );
    assert!(!counted(node).await?.is_enabled);
    let report = node.admin()?.status().await?.prefix_quotas;
    assert!(report.is_some_and(|it| !it.is_enabled));

    for node in &mut cluster.nodes {
        node.kill()?;
        node.unset("test-cluster-version-max");
        node.start()?;
    }
    set(&cluster, rule.clone()).await?;
    for node in &cluster.nodes {
        // One of the two forwards the change.
        quotas(node)?.set(rule.clone()).await?;
        assert!(counted(node).await?.is_enabled);
        assert_refused(node.client().await?.put("/a/1", "", None).await);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_operator_changes_a_managed_clusters_rules() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.start_blank()?;
    found(&cluster.nodes).await?;
    let node = &cluster.nodes[0];
    let (admin, mut client) = (node.admin()?, node.client().await?);
    let configure = async |rules| {
        let request = ConfigureRequest {
            cluster_config: None,
            prefix_quotas: Some(Rules { rules }),
        };
        admin.client().configure(request).await
    };
    let set = async || Ok(configure(vec![tenants(None, Some(1))]).await?);
    wait::until("the rule is accepted", TIMEOUT, set).await?;
    admin.client().open(OpenRequest {}).await?;
    let twice = vec![rule("twice", "/a/"), rule("twice", "/b/")];
    assert_fails(configure(twice).await, Code::InvalidArgument, "twice");
    assert_fails(
        quotas(node)?.set(rule("own", "/a/")).await,
        Code::FailedPrecondition,
        "spec.quotas",
    );
    let scoring = admin.status().await?.cluster_config;
    admin
        .configure(scoring.context("no scoring settings")?)
        .await?;

    counted(node).await?;
    client.put("/a/1", "", None).await?;
    // Together, these prefixes exceed gRPC's limit for a response.
    for child in ["a", "b", "c"] {
        client
            .put(format!("/{}/1", child.repeat(1_450_000)), "", None)
            .await?;
    }
    assert_refused(client.put("/a/2", "", None).await);
    let report = admin.status().await?.prefix_quotas.context("no report")?;
    let usage = &report.rules[0];
    assert_eq!(
        (usage.prefixes.len(), usage.prefix_count, usage.refusals),
        (3, 4, 1)
    );
    configure(Vec::new()).await?;
    client.put("/a/2", "", None).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_survive_a_restart_but_not_a_restore() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    set(&cluster, tenants(None, Some(1))).await?;
    let node = &mut cluster.nodes[0];
    node.client().await?.put("/a/1", "", None).await?;
    let before = counted(node).await?;
    node.kill()?;
    node.start()?;
    assert_eq!(counted(node).await?, before);
    assert_refused(node.client().await?.put("/a/2", "", None).await);

    let file = cluster.directory().join("saved.db").display().to_string();
    cluster.etcdctl().run(&["snapshot", "save", &file]).await?;
    let mut restored = Cluster::new(1)?;
    restored.set("import-file", &file);
    restored.start().await?;
    let node = &restored.nodes[0];
    assert_eq!(counted(node).await?.rules, []);
    let mut client = node.client().await?;
    client.put("/a/2", "", None).await?;
    set(&restored, tenants(None, Some(1))).await?;
    assert_eq!(key_counts(&counted(node).await?), ["tenants /a/ 2"]);
    assert_refused(client.put("/a/3", "", None).await);
    Ok(())
}
