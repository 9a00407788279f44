//! JSON web tokens, with keys from `openssl`. etcd accepts Raftery's tokens, and Raftery accepts etcd's.

use std::path::Path;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node, Program};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{process, wait};
use tokio::process::Command;

use super::member::{
    AS_ROOT, INVALID_TOKEN, Member, PASSWORD, TIMEOUT, cluster, refusal, start_with_root,
};

async fn write_keys(directory: &Path) -> Result<()> {
    for line in [
        "rand -out secret 64",
        "genpkey -algorithm RSA -out rsa.pkcs8",
        "rsa -in rsa.pkcs8 -traditional -out rsa.pkcs1",
        "rsa -in rsa.pkcs8 -pubout -out rsa.pub",
        "rsa -in rsa.pkcs8 -RSAPublicKey_out -out rsa.pkcs1.pub",
        "req -config /dev/null -x509 -key rsa.pkcs8 -subj /CN=jwt -out rsa.crt",
        "ecparam -name prime256v1 -genkey -noout -out p256.sec1",
        "ec -in p256.sec1 -no_public -out p256.half",
        "req -config /dev/null -x509 -key p256.sec1 -subj /CN=jwt -out p256.crt",
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out p384.pkcs8",
        "genpkey -algorithm ED25519 -out ed.pkcs8",
        "pkey -in ed.pkcs8 -pubout -out ed.pub",
        "ecparam -name prime256v1 -genkey -out other.sec1",
    ] {
        process::run(
            Command::new("openssl")
                .current_dir(directory)
                .args(line.split(' ')),
        )
        .await?;
    }
    Ok(())
}

/// Restarts a node with these options, whose files are in `keys`.
fn restart(node: &mut Node, keys: &Path, options: &str) -> Result<()> {
    let options = options.replace("key=", &format!("key={}/", keys.display()));
    node.kill()?;
    node.set("auth-token", &format!("jwt,sign-method={options}"));
    node.start()
}

async fn wait_for_put(node: &Node, token: &str) -> Result<()> {
    let member = Member::of(node)?;
    let put = async || Ok(member.put(token).await?);
    wait::until("the token is accepted", TIMEOUT, put)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_of_each_family_are_interchangeable_with_etcd() -> Outcome {
    let (mut ours, mut etcd) = (cluster(1)?, Cluster::running(Program::Etcd, 1)?);
    let keys = ours.directory().to_owned();
    write_keys(&keys).await?;
    start_with_root(&mut ours).await?;
    // The restarts of etcd wait for an election.
    for (flag, value) in [
        ("bcrypt-cost", "4"),
        ("heartbeat-interval", "10"),
        ("election-timeout", "100"),
    ] {
        etcd.set(flag, value);
    }
    etcd.start().await?;
    etcd.etcdctl()
        .run(&["user", "add", &format!("root:{PASSWORD}")])
        .await?;
    etcd.etcdctl()
        .run(&["user", "grant-role", "root", "root"])
        .await?;
    etcd.etcdctl().run(&["auth", "enable"]).await?;
    let (ours, etcd) = (&mut ours.nodes[0], &mut etcd.nodes[0]);
    let mut earlier = Member::of(ours)?.wait_for_login().await?;
    for options in [
        "HS256,priv-key=secret",
        "HS512,priv-key=secret",
        "RS256,priv-key=rsa.pkcs1,pub-key=rsa.crt",
        "RS512,priv-key=rsa.pkcs8,pub-key=rsa.pkcs1.pub",
        "PS384,priv-key=rsa.pkcs8,pub-key=rsa.pub",
        "ES256,priv-key=p256.sec1",
        "ES384,priv-key=p384.pkcs8",
        "ES256,priv-key=p256.half,pub-key=p256.crt",
        "EdDSA,priv-key=ed.pkcs8,pub-key=ed.pub",
    ] {
        println!("{options}");
        restart(ours, &keys, options)?;
        restart(etcd, &keys, options)?;
        let member = Member::of(ours)?;
        let own = member.wait_for_login().await?;
        member.put(&own).await?;
        member
            .put(&Member::of(etcd)?.wait_for_login().await?)
            .await?;
        wait_for_put(etcd, &own).await?;
        assert_eq!(refusal(member.put(&earlier).await), INVALID_TOKEN);
        earlier = own;
    }

    restart(ours, &keys, "EdDSA,pub-key=ed.pub")?;
    let foreign = Member::of(etcd)?.wait_for_login().await?;
    wait_for_put(ours, &foreign).await?;
    let refused = Member::of(ours)?.log_in("root", PASSWORD).await;
    assert_eq!(
        refusal(refused),
        "auth: token signing attempted with verify-only key"
    );
    let etcdctl = raftery_e2e::etcd::Etcdctl::new(&[ours.client_url()]);
    etcdctl
        .run(&[&format!("--auth-jwt-token={foreign}"), "get", "key"])
        .await?;
    assert!(!ours.log().contains(&foreign[foreign.len() - 40..]));

    for (options, why) in [
        (
            "ES256,priv-key=other.sec1,pub-key=p256.crt",
            "other.sec1 doesn't match pub-key",
        ),
        (
            "ES512,priv-key=p384.pkcs8",
            "sign-method \"ES512\" is not supported",
        ),
        ("RS256,priv-key=missing", "cannot read priv-key"),
    ] {
        restart(ours, &keys, options)?;
        assert_eq!(ours.process()?.ended(TIMEOUT).await?.code(), Some(2));
        let log = ours.log().replace("\\\"", "\"");
        assert!(log.contains(why), "{log}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jwt_ends_with_any_change_of_users_or_in_time() -> Outcome {
    let mut cluster = cluster(1)?;
    let keys = cluster.directory().to_owned();
    std::fs::write(keys.join("secret"), "shared\n")?;
    let etcdctl = start_with_root(&mut cluster).await?;
    let node = &mut cluster.nodes[0];
    restart(node, &keys, "HS384,priv-key=secret")?;
    let member = Member::of(node)?;
    let token = member.wait_for_login().await?;
    member.put(&token).await?;
    etcdctl.run(&[AS_ROOT, "role", "add", "other"]).await?;
    assert_eq!(
        refusal(member.put(&token).await),
        "etcdserver: revision of auth store is old"
    );

    restart(node, &keys, "HS384,priv-key=secret,ttl=2s")?;
    let token = member.wait_for_login().await?;
    let has_expired = async || {
        let answer = refusal(member.put(&token).await);
        ensure!(answer == INVALID_TOKEN, "{answer}");
        Ok(())
    };
    wait::until(
        "the token expires although it is used",
        TIMEOUT,
        has_expired,
    )
    .await?;
    etcdctl.run(&[AS_ROOT, "put", "key", "value"]).await?;
    Ok(())
}
