//! The keys that a rewind selects, and its checks before the first write.

use std::os::unix::fs::PermissionsExt;

use etcd_client::{DeleteOptions, PutOptions};
use raftery_e2e::bare::Program;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, wait};
use raftery_proto::quotas::Rule;
use raftery_proto::quotas::quotas_client::QuotasClient;

use super::fixture::{Data, Fixture, PROGRAMS, TIMEOUT};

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
    assert!(
        output.contains("/app/lock (has or had a lease)"),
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

    let undo = output.lines().find(|it| it.contains(" --undo ")).unwrap();
    fixture.paste(&format!("{undo} --yes")).await?;
    assert_eq!(fixture.data().await?, before);
    fixture
        .expect("--resume it's -y", 1, "an undo of this plan has started")
        .await?;
    Ok(())
}

#[tokio::test]
async fn keys_that_are_deleted_again_return_from_the_plan() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    for number in 0..12 {
        fixture
            .set(&format!("/app/{}/{number}", number / 11), Some("old"))
            .await?;
    }
    let mut expected = fixture.data().await?;
    let line = fixture.delete_all().await? + " --plan p --yes";
    fixture.expect(&line, 0, " 1 /app/1/\n").await?;
    fixture.delete_all().await?;
    fixture.set("/app/0/0", Some("new")).await?;
    expected.insert("/app/0/0".to_owned(), "new".to_owned());
    fixture.compact().await?;
    let output = fixture
        .expect("--resume p --dry-run", 0, " --from-plan ")
        .await?;
    assert_eq!(output.matches("missing    /app/").count(), 11, "{output}");
    fixture
        .expect(
            "--from-plan p --exact --dry-run",
            0,
            "only the keys in the saved plan",
        )
        .await?;
    let last = "Rewound 1 of 12 keys (1 changed since): 11 missing, 0 different.\n";
    let output = fixture.expect("--resume p --yes", 1, last).await?;
    assert!(output.ends_with(last), "{output}");
    let again = output
        .lines()
        .find(|it| it.contains(" --from-plan "))
        .unwrap();
    fixture.paste(&format!("{again} --yes")).await?;
    assert_eq!(fixture.data().await?, expected);
    fixture
        .expect(
            "--resume p -y",
            0,
            "Rewound 12 of 12 keys (1 changed since).\n",
        )
        .await?;
    fixture.delete_all().await?;
    fixture
        .expect("--undo p -y", 0, "Reverted 12 of 12 keys.\n")
        .await?;
    Ok(())
}

#[tokio::test]
async fn objects_of_a_terminating_namespace_need_a_flag() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    let (namespace, pod) = ("/registry/namespaces/a", "/registry/pods/a/a");
    for key in [namespace, pod] {
        fixture.set(key, Some("{}")).await?;
    }
    let revision = fixture.revision().await?;
    let terminating = r#"{"metadata":{"deletionTimestamp":"2027-01-05T10:00:00Z"}}"#;
    fixture.set(namespace, Some(terminating)).await?;
    fixture.set(pod, None).await?;
    let line = format!("--prefix /registry/ --revision {revision} --yes");
    fixture.expect(&line, 1, "add --allow-terminating").await?;
    assert_eq!(fixture.client.get(pod, None).await?.count(), 0);
    let line = format!("{line} --allow-terminating");
    fixture.expect(&line, 0, "Rewound 1 of 1").await?;
    Ok(())
}

#[tokio::test]
async fn objects_that_would_harm_kubernetes_need_a_flag() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    let terminating = r#"{"metadata":{"deletionTimestamp":"2027-01-05T10:00:00Z"}}"#;
    let crd = "/registry/apiextensions.k8s.io/customresourcedefinitions/a.example.com";
    let (old, new) = ("k8s:enc:aescbc:v1:old:x", "k8s:enc:aescbc:v1:new:x");
    // The last field is the flag that overrides a refusal.
    let cases = [
        (
            "/registry/namespaces/a",
            terminating,
            "a was already terminating",
            "--allow-terminating",
        ),
        (
            crd,
            terminating,
            "raftery history --endpoint",
            "--allow-terminating",
        ),
        (
            "/registry/pods/a/a",
            terminating,
            "a was already terminating",
            "",
        ),
        (
            "/registry/namespaces/b",
            "\0k8s",
            "1 encrypted or compressed value",
            "",
        ),
        (
            "/registry/secrets/a/new",
            new,
            "1 encrypted or compressed value",
            "",
        ),
        (
            "/registry/secrets/a/old",
            old,
            "encryption key aescbc:v1:old",
            "--allow-rotated-keys",
        ),
        (
            "/registry/configmaps/a/a",
            old,
            "cannot check whether the API server",
            "",
        ),
    ];
    for (key, value, ..) in cases {
        fixture.set(key, Some(value)).await?;
    }
    let revision = fixture.revision().await?;
    let all = Some(DeleteOptions::new().with_prefix());
    fixture.client.delete("/registry/", all).await?;
    fixture.set("/registry/secrets/b/kept", Some(new)).await?;
    for (plan, (key, _, text, flag)) in cases.into_iter().enumerate() {
        let line = format!("--prefix {key} --revision {revision} --plan {plan} --yes");
        let output = fixture
            .expect(&line, i32::from(!flag.is_empty()), text)
            .await?;
        if !flag.is_empty() {
            assert!(output.contains(flag), "{output}");
            fixture
                .expect(&format!("--resume {plan} --yes"), 1, flag)
                .await?;
            assert_eq!(fixture.client.get(key, None).await?.count(), 0);
            fixture
                .expect(
                    &format!("--resume {plan} --yes {flag}"),
                    0,
                    "Rewound 1 of 1",
                )
                .await?;
        }
    }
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
