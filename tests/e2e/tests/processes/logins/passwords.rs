//! Passwords and simple tokens.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Program};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{http, wait};
use raftery_proto::authpb::UserAddOptions;
use raftery_proto::etcdserverpb as pb;
use tonic::Status;

use super::member::{
    AS_ROOT, INVALID_TOKEN, LOGIN_FAILED, Member, PASSWORD, TIMEOUT, cluster, refusal,
    start_with_root, wait_for_users, with_token,
};

/// A hash of `allmine` from the tests of Go's bcrypt, in base64.
const HASH_BY_GO: &str =
    "JDJhJDEwJFhhampRdk5odnZSdDVHU2VGazF4RmV5cVJyc3hraEJrVWlRZWcwZHQud1UxcUQ0YUZEY2dh";

#[tokio::test(flavor = "multi_thread")]
async fn a_token_works_on_all_members_until_the_password_changes() -> Outcome {
    let mut cluster = cluster(3)?;
    let etcdctl = start_with_root(&mut cluster).await?;
    let members = cluster
        .nodes
        .iter()
        .map(Member::of)
        .collect::<Result<Vec<_>>>()?;
    let token = members[0].log_in("root", PASSWORD).await?;
    let bearer = format!("Bearer {token}");
    for member in &members {
        member.put(&token).await?;
        member.get(&[("authorization", &token)]).await?;
        member.get(&[("authorization", &bearer)]).await?;
        member
            .get(&[("token", &bearer), ("authorization", "other")])
            .await?;
        assert_eq!(
            refusal(
                member
                    .get(&[("token", "other"), ("authorization", &token)])
                    .await
            ),
            INVALID_TOKEN
        );
        assert_eq!(
            refusal(member.get(&[]).await),
            "etcdserver: user name is empty"
        );
    }

    for node in &mut cluster.nodes {
        node.kill()?;
        node.start()?;
    }
    for member in &members {
        member.wait_for_login().await?;
        member.put(&token).await?;
    }
    etcdctl.run(&[AS_ROOT, "role", "add", "other"]).await?;
    members[1].put(&token).await?;

    let change = [AS_ROOT, "user", "passwd", "root", "--interactive=false"];
    etcdctl.run_with_input(&change, "new\n").await?;
    for member in &members {
        assert_eq!(refusal(member.log_in("root", PASSWORD).await), LOGIN_FAILED);
        assert_eq!(refusal(member.put(&token).await), INVALID_TOKEN);
        member.put(&member.log_in("root", "new").await?).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_behind_a_token_waits() -> Outcome {
    let mut cluster = cluster(3)?;
    start_with_root(&mut cluster).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let ahead = Member::of(&cluster.nodes[leader])?;
    let root = ahead.log_in("root", PASSWORD).await?;
    let node = &mut cluster.nodes[(leader + 1) % 3];
    let behind = Member::of(node)?;
    behind.put(&root).await?;
    for round in 0..5 {
        node.freeze()?;
        let name = format!("user{round}");
        ahead
            .auth()
            .user_add(with_token(&root, add(&name, PASSWORD, "")))
            .await?;
        let grant = pb::AuthUserGrantRoleRequest {
            user: name.clone(),
            role: "root".to_owned(),
        };
        ahead
            .auth()
            .user_grant_role(with_token(&root, grant))
            .await?;
        let token = ahead.log_in(&name, PASSWORD).await?;
        // The request and the entries reach the member together.
        let headers = [("token", &*token)];
        let thaw = async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            node.thaw()
        };
        let (read, thawed) = tokio::join!(behind.get(&headers), thaw);
        thawed?;
        read?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_expires_and_etcdctl_outlasts_auth_disable() -> Outcome {
    let mut cluster = cluster(1)?;
    cluster.set("auth-token-ttl", "1");
    let etcdctl = start_with_root(&mut cluster).await?;
    let member = Member::of(&cluster.nodes[0])?;
    let token = member.log_in("root", PASSWORD).await?;
    // Polling would keep the token alive.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert_eq!(refusal(member.put(&token).await), INVALID_TOKEN);

    etcdctl.run(&[AS_ROOT, "auth", "disable"]).await?;
    member.put(&token).await?;
    member.put("anything").await?;
    etcdctl
        .run(&["--user=root:wrong", "put", "key", "value"])
        .await?;
    let node = &mut cluster.nodes[0];
    node.kill()?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    assert_eq!(
        etcdctl.run(&[AS_ROOT, "get", "key"]).await?.trim(),
        "key\nvalue"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_wins_over_the_certificate() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.set("bcrypt-cost", "4");
    let etcdctl = start_with_root(&mut cluster).await?;
    let refused = etcdctl.run(&["put", "key", "value"]).await.unwrap_err();
    assert!(
        format!("{refused:#}").contains("permission denied"),
        "{refused:#}"
    );
    etcdctl.run(&[AS_ROOT, "put", "key", "value"]).await?;
    etcdctl
        .run(&[AS_ROOT, "user", "add", "user", "--no-password"])
        .await?;
    etcdctl
        .run(&[AS_ROOT, "user", "grant-role", "user", "root"])
        .await?;
    etcdctl.run(&["put", "key", "value"]).await?;
    let refused = etcdctl
        .run(&["--auth-jwt-token=forged", "put", "key", "value"])
        .await
        .unwrap_err();
    assert!(
        format!("{refused:#}").contains(INVALID_TOKEN),
        "{refused:#}"
    );
    Ok(())
}

fn add(name: &str, password: &str, hash: &str) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        hashed_password: hash.to_owned(),
        options: None,
    }
}

fn change(name: &str, password: &str, hash: &str) -> pb::AuthUserChangePasswordRequest {
    pb::AuthUserChangePasswordRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        hashed_password: hash.to_owned(),
    }
}

/// Sets and tries odd passwords, and returns each request with its answer.
async fn try_odd_passwords(program: Program) -> Result<Vec<String>> {
    let mut cluster = Cluster::running(program, 1)?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    if program == Program::Raftery {
        wait_for_users(&cluster).await?;
    }
    let member = Member::of(&cluster.nodes[0])?;
    let mut lines = Vec::new();
    let mut note = |request: String, answer: Result<(), Status>| {
        let answer = answer.map_err(|status| (status.code(), status.message().to_owned()));
        lines.push(format!("{request}: {answer:?}"));
    };
    let long = "x".repeat(73);
    note(
        "while off".to_owned(),
        member.log_in("root", "").await.map(drop),
    );
    let without = pb::AuthUserAddRequest {
        options: Some(UserAddOptions { no_password: true }),
        ..add("without", &long, "")
    };
    let plain = ["root", "hashed", "emptied", "both", "junk"].map(|name| add(name, PASSWORD, ""));
    let odd = [
        add("", "a", ""),
        add("root", "a", ""),
        add("empty", "", HASH_BY_GO),
        add("long", &long, ""),
        add("long", &long[..72], ""),
        without,
    ];
    for request in plain.into_iter().chain(odd) {
        note(
            format!("{request:?}"),
            member.auth().user_add(request).await.map(drop),
        );
    }
    for request in [
        change("hashed", "", HASH_BY_GO),
        change("emptied", "", ""),
        change("both", "a", HASH_BY_GO),
        change("junk", "", "anVuaw=="),
        change("root", &long, ""),
        change("root", "", "no base64"),
        change("nobody", "", "no base64"),
        change("nobody", "a", ""),
        change("without", "", "no base64"),
        change("without", "a", ""),
    ] {
        note(
            format!("{request:?}"),
            member.auth().user_change_password(request).await.map(drop),
        );
    }
    cluster
        .etcdctl()
        .run(&["user", "grant-role", "root", "root"])
        .await?;
    cluster.etcdctl().run(&["auth", "enable"]).await?;
    for name in [
        "root", "hashed", "emptied", "both", "junk", "empty", "long", "without", "nobody", "",
    ] {
        for password in [PASSWORD, "", "a", "allmine", &long] {
            note(
                format!("{name}:{password}"),
                member.log_in(name, password).await.map(drop),
            );
        }
    }
    Ok(lines)
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_passwords_are_answered_as_by_etcd() -> Outcome {
    let (ours, etcds) = tokio::try_join!(
        try_odd_passwords(Program::Raftery),
        try_odd_passwords(Program::Etcd)
    )?;
    assert!(
        ours.contains(&"hashed:allmine: Ok(())".to_owned()),
        "{ours:#?}"
    );
    for (ours, etcds) in ours.iter().zip(&etcds) {
        assert_eq!(ours, etcds);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_secret_reaches_the_log_or_the_status_or_a_metric() -> Outcome {
    let mut cluster = cluster(2)?;
    cluster.set("log-level", "debug");
    cluster.set("warning-unary-request-duration", "1us");
    let etcdctl = start_with_root(&mut cluster).await?;
    let member = Member::of(&cluster.nodes[0])?;
    let token = member.log_in("root", PASSWORD).await?;
    etcdctl
        .run(&[AS_ROOT, "user", "add", "other:ouvre-toi"])
        .await?;
    member
        .auth()
        .user_change_password(with_token(&token, change("other", "", HASH_BY_GO)))
        .await?;
    assert_eq!(
        refusal(member.log_in("other", "ouvre-toi!").await),
        LOGIN_FAILED
    );
    // People type their password into the field of the name.
    assert_eq!(refusal(member.log_in("ouvre-toi", "").await), LOGIN_FAILED);
    assert_eq!(refusal(member.put(&token[1..]).await), INVALID_TOKEN);
    // `$2a$31$` and the rest of the hash above.
    let costly = change(
        "other",
        "",
        "JDJhJDMxJFhhampRdk5odnZSdDVHU2VGazF4RmV5cVJyc3hraEJrVWlRZWcwZHQud1UxcUQ0YUZEY2dh",
    );
    member
        .auth()
        .user_change_password(with_token(&token, costly))
        .await?;
    assert_eq!(
        refusal(member.log_in("other", "ouvre-toi").await),
        LOGIN_FAILED
    );
    let is_explained = async || {
        ensure!(
            cluster.nodes[0].log().contains("hash has too high a cost"),
            "the log doesn't say why"
        );
        Ok(())
    };
    wait::until("the costly hash is reported", TIMEOUT, is_explained).await?;

    for node in &cluster.nodes {
        let status = format!("{:?}", node.admin()?.status().await?);
        let (_, metrics) = http::get(&format!("{}/metrics", node.metrics_url())).await?;
        assert!(
            metrics.contains("raftery_pool_waiting{pool=\"passwords\"} 0"),
            "{metrics}"
        );
        // The last is `$2a$` as a list of numbers.
        for secret in [
            "ouvre-toi",
            &token[4..40],
            "$2a$",
            &HASH_BY_GO[12..],
            "36, 50, 97, 36",
        ] {
            for text in [&node.log(), &status, &metrics] {
                assert!(!text.contains(secret), "{secret} is in {text}");
            }
        }
    }
    assert_eq!(
        cluster.nodes[0]
            .metric("etcd_debugging_auth_revision")
            .await?,
        6
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_saves_a_snapshot_without_a_quorum() -> Outcome {
    let mut cluster = cluster(3)?;
    start_with_root(&mut cluster).await?;
    let survivor = Member::of(&cluster.nodes[0])?;
    survivor.wait_for_login().await?;
    cluster.nodes[1].kill()?;
    cluster.nodes[2].kill()?;
    let refuses = async || {
        let refused = refusal(survivor.log_in("root", "wrong").await);
        ensure!(refused == "etcdserver: no leader", "{refused}");
        Ok(())
    };
    wait::until("the survivor knows no leader", TIMEOUT, refuses).await?;
    let file = cluster.directory().join("saved.db");
    let etcdctl = raftery_e2e::etcd::Etcdctl::new(&[cluster.nodes[0].client_url()]);
    let save = [
        AS_ROOT,
        "--dial-timeout=20s",
        "snapshot",
        "save",
        &file.to_string_lossy(),
    ];
    etcdctl.run(&save).await?;
    assert_eq!(file.metadata()?.len() % 512, 32);
    Ok(())
}
