//! The keys that a rewind selects, and its checks before the first write.

use std::os::unix::fs::PermissionsExt;

use etcd_client::PutOptions;
use raftery_e2e::bare::Program;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, etcd, process, wait};
use raftery_proto::quotas::Rule;
use raftery_proto::quotas::quotas_client::QuotasClient;

use super::fixture::{Data, Fixture, PROGRAMS, TIMEOUT};
use crate::snapshots::isolated;

#[tokio::test]
async fn missing_keys_return_in_the_order_of_their_creation() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    let lease = fixture.client.lease_grant(3600, None).await?.id();
    let leased = Some(PutOptions::new().with_lease(lease));
    let keys = [&b"/app/z"[..], b"/app/\xff\x1b\0", b"/app/a"];
    for key in keys
        .into_iter()
        .chain([keys[0], b"/app/changed", b"/app/held"])
    {
        fixture.client.put(key, b"secret\xfe", None).await?;
    }
    fixture.client.put("/app/lock", "", leased.clone()).await?;
    let line = fixture.delete_all().await?;
    fixture.client.put("/app/held", "", leased).await?;
    fixture.set("/app/changed", Some("new")).await?;
    fixture.set("/app/new", Some("")).await?;
    let (before, revision) = (fixture.data().await?, fixture.revision().await?);

    let exact = format!("{line} --exact --dry-run --show-values");
    let output = fixture
        .expect(&exact, 0, "3 to create, 1 to update, 1 to delete")
        .await?;
    assert!(
        output.contains(r"secret\xfe") && output.contains("2 keys with a lease"),
        "{output}"
    );
    let line = format!("{line} --plan it's");
    let output = fixture.expect(&line, 1, "add --yes").await?;
    assert!(
        output.contains(r"/app/\xff\x1b\x00") && !output.contains("secret"),
        "{output}"
    );
    let output = fixture
        .expect(&format!("{line} -y"), 0, "Rewound 3 of 3 keys")
        .await?;
    for (revision, key) in (revision + 1..).zip(keys) {
        let pair = fixture.client.get(key, None).await?.take_kvs().remove(0);
        assert_eq!(
            (pair.mod_revision(), pair.value()),
            (revision, &b"secret\xfe"[..])
        );
    }
    assert_eq!(fixture.revision().await?, revision + 3);
    let plan = fixture.cluster.directory().join("it's");
    assert_eq!(plan.metadata()?.permissions().mode() & 0o777, 0o600);
    fixture
        .expect(&format!("{line} -y"), 1, "never replaces")
        .await?;
    let other = Fixture::start(Program::Raftery, 1, &[]).await?;
    other
        .expect(
            &format!("--undo {} -y", plan.display()),
            1,
            "belongs to cluster",
        )
        .await?;

    let undo = output
        .lines()
        .last()
        .unwrap()
        .replacen("raftery", "\"$0\"", 1)
        + " --yes";
    let mut shell = isolated("sh".as_ref());
    shell.args(["-c", &undo]).arg(environment::raftery()?);
    process::run(&mut shell.into()).await?;
    assert_eq!(fixture.data().await?, before);
    fixture
        .expect("--resume it's -y", 1, "an undo of this plan has started")
        .await?;
    Ok(())
}

#[tokio::test]
async fn values_at_the_request_limit_stop_no_other_key() -> Outcome {
    for program in PROGRAMS {
        let mut fixture = Fixture::start(program, 1, &[("max-request-bytes", "100000")]).await?;
        // The compare repeats the key, so a put of this size fits, but its transaction does not.
        let [missing, changed] = ["m", "c"].map(|it| format!("/app/{}", it.repeat(200)));
        let large = "v".repeat(99_700);
        fixture.set(&missing, Some(&large)).await?;
        fixture.set(&changed, Some("small")).await?;
        fixture.set("/app/fits", Some(&large)).await?;
        let line = fixture.delete_all().await? + " --exact --yes";
        fixture.set(&changed, Some(&large)).await?;
        fixture.expect(&line, 1, "--max-request-bytes").await?;
        let expected = [changed, "/app/fits".to_owned()].map(|key| (key, large.clone()));
        assert!(fixture.data().await? == Data::from(expected));
    }
    Ok(())
}

#[tokio::test]
async fn a_rewind_does_not_fill_the_cluster() -> Outcome {
    let flags = [
        ("quota-backend-bytes", "4000000"),
        ("auto-compaction-retention", "1h"),
    ];
    let mut fixture = Fixture::start(Program::Raftery, 1, &flags).await?;
    for number in 0..5 {
        fixture
            .set(&format!("/app/{number}"), Some(&etcd::unpackable(450_000)))
            .await?;
    }
    let line = fixture.delete_all().await? + " --plan p --yes";
    fixture.expect(&line, 1, "the cluster's quota").await?;
    assert_eq!(fixture.data().await?.len(), 0);
    fixture.compact().await?;
    let resume = async || {
        fixture
            .expect("--resume p --yes", 0, "Rewound 5 of 5")
            .await
    };
    wait::until("the compaction frees space", TIMEOUT, resume).await?;
    Ok(())
}

#[tokio::test]
async fn a_prefix_quota_is_checked_before_the_first_write() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    let channel = tonic::transport::Channel::from_shared(fixture.cluster.nodes[0].client_url())?;
    let mut quotas = QuotasClient::new(channel.connect().await?);
    let rule = Rule {
        name: "tenants".into(),
        prefix: "/".into(),
        each: true,
        bytes_max: None,
        keys_max: Some(2),
    };
    let set = async || Ok(quotas.set(rule.clone()).await?);
    wait::until("the cluster supports quotas", TIMEOUT, set).await?;
    fixture.set("/app/a", Some("")).await?;
    fixture.set("/app/b", Some("")).await?;
    let line = fixture.delete_all().await? + " --yes";
    fixture.set("/app/c", Some("")).await?;
    fixture.expect(&line, 1, "the quota tenants").await?;
    assert_eq!(fixture.data().await?.len(), 1);
    fixture
        .expect(&format!("{line} --exact"), 0, "Rewound 3 of 3")
        .await?;
    Ok(())
}
