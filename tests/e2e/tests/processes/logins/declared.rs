//! The passwords of the users that the operator declares.

use std::time::Duration;

use raftery_e2e::bare::{Cluster, found};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use raftery_proto::admin::{AwaitImportRequest, DeclareUsersRequest, DeclaredUser};
use tonic::Code;

use super::member::{
    INVALID_TOKEN, LOGIN_FAILED, Member, TIMEOUT, cluster, refusal, wait_for_users,
};
use crate::snapshots::isolated;

fn declare(passwords: &[&str]) -> DeclareUsersRequest {
    let user = |(number, password): (usize, &&str)| DeclaredUser {
        name: format!("user{number}"),
        password: Some(password.as_bytes().to_vec().into()),
        read: Vec::new(),
        write: vec!["key".into()],
        root: false,
    };
    DeclareUsersRequest {
        users: passwords.iter().enumerate().map(user).collect(),
        enable: true,
        digest: "digest".to_owned(),
        kept: Vec::new(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn declared_users_keep_their_tokens_while_their_passwords_stay() -> Outcome {
    let mut cluster = cluster(3)?;
    cluster.fix_timers("only the test may move leadership");
    cluster.start_managed().await?;
    wait_for_users(&cluster).await?;
    let (first, _) = cluster.leader(TIMEOUT).await?;
    let next = &cluster.nodes[(first + 1) % 3];
    let (first, member) = (cluster.nodes[first].admin()?, Member::of(next)?);
    let refused = next.admin()?.client().declare_users(declare(&["a"])).await;
    assert!(refusal(refused).starts_with("etcdserver: not leader; leader is "));
    let refused = first
        .client()
        .declare_users(declare(&["a", &"x".repeat(73)]))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(
        refused
            .message()
            .contains("\"user1\" is longer than 72 bytes"),
        "{refused}"
    );

    first.client().declare_users(declare(&["a", "b"])).await?;
    let kept = member.log_in("user0", "a").await?;
    let ended = member.log_in("user1", "b").await?;
    // The next leader has made none of the hashes.
    first
        .transfer(next.admin()?.status().await?.member_id)
        .await?;
    let again = async || {
        Ok(next
            .admin()?
            .client()
            .declare_users(declare(&["a", "c"]))
            .await?)
    };
    wait::until("the new leader declares the users", TIMEOUT, again).await?;
    member.put(&kept).await?;
    assert_eq!(refusal(member.put(&ended).await), INVALID_TOKEN);
    assert_eq!(refusal(member.log_in("user1", "b").await), LOGIN_FAILED);
    member.put(&member.log_in("user1", "c").await?).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn many_passwords_are_declared_by_calls_that_time_out() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    // In both forms, all hashes together take several times as long as one call.
    let (cost, call_ms) = if environment::is_soak() {
        ("10", 2_000)
    } else {
        ("6", 200)
    };
    cluster.set("bcrypt-cost", cost);
    cluster.start_managed().await?;
    wait_for_users(&cluster).await?;
    let admin = cluster.nodes[0].admin()?;
    let call = async || {
        let mut client = admin.client();
        let call = client.declare_users(declare(&["password"; 200]));
        Ok(tokio::time::timeout(Duration::from_millis(call_ms), call).await??)
    };
    let (_, took) = wait::until("the users are declared", 4 * TIMEOUT, call).await?;
    println!("figure: 200 users with passwords of cost {cost} were declared in {took:.1?}");
    let member = Member::of(&cluster.nodes[0])?;
    member
        .put(&member.log_in("user199", "password").await?)
        .await?;
    Ok(())
}

/// No operator calls after the import, as with `paused: true`.
#[tokio::test(flavor = "multi_thread")]
async fn an_import_revives_no_user_that_is_no_longer_declared() -> Outcome {
    let (mut old, mut new) = (cluster(1)?, cluster(1)?);
    let file = old.directory().join("snapshot.db");
    let with_root = |passwords| {
        let mut declaration = declare(passwords);
        declaration.users[0].root = true;
        declaration
    };
    let raftery = async |words: &str, cluster: &Cluster| {
        let mut command = isolated(&environment::raftery()?);
        command
            .args(words.split(' '))
            .arg(&file)
            .args(["--endpoint", &cluster.nodes[0].client_url()]);
        process::run(&mut command.into()).await
    };
    old.start_managed().await?;
    wait_for_users(&old).await?;
    old.nodes[0]
        .client()
        .await?
        .user_add("by-hand", "c", None)
        .await?;
    old.nodes[0]
        .admin()?
        .client()
        .declare_users(with_root(&["old", "b"]))
        .await?;
    raftery("snapshot save --user=user0:old", &old).await?;

    new.start_blank()?;
    found(&new.nodes).await?;
    let mut admin = new.nodes[0].admin()?.client();
    let prepare = async || {
        admin.declare_users(with_root(&["new"])).await?;
        Ok(admin.await_import(AwaitImportRequest {}).await?)
    };
    wait::until("the leader waits for an import", TIMEOUT, prepare).await?;
    raftery("import --user=user0:new", &new).await?;

    let member = Member::of(&new.nodes[0])?;
    member.put(&member.log_in("user0", "new").await?).await?;
    member.log_in("by-hand", "c").await?;
    for (name, password) in [("user0", "old"), ("user1", "b")] {
        assert_eq!(refusal(member.log_in(name, password).await), LOGIN_FAILED);
    }
    Ok(())
}
