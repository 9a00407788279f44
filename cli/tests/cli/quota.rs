//! `raftery quota`, and a put that a quota refuses.

use std::process::Output;

use anyhow::Result;
use axum::Router;
use axum::routing::post;
use raftery_proto::QUOTA_TRAILER;
use raftery_proto::etcdserverpb::{MemberListResponse, StatusResponse};
use raftery_proto::insight::{MemberResponse, StoredMemory};
use raftery_proto::quotas::{ChangeResponse, PrefixUsage, Report, Rule, RuleUsage};
use serde_json::Value;
use tokio::process::Command;
use tonic::{Code, Status};

use crate::member::{answer, sending, snapshot};
use crate::mock::{complaint, printed, serve};

fn old_member() -> Router {
    let list = async || answer(&[MemberListResponse::default()], Code::Ok);
    sending(&snapshot(&[]), 2, true)
        .route("/etcdserverpb.Cluster/MemberList", post(list))
        .fallback(async || answer::<Report>(&[], Code::Unimplemented))
}

async fn raftery(url: &str, line: &str) -> Result<Output> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    command.env_clear().env("ETCDCTL_ENDPOINTS", url);
    Ok(command.args(line.split(' ')).output().await?)
}

#[tokio::test]
async fn a_rule_is_understood_or_refused_with_the_cause() -> Result<()> {
    let set = async || answer(&[ChangeResponse {}], Code::Ok);
    let url = serve(old_member().route("/raftery.quotas.v1.Quotas/Set", post(set))).await?;
    for (size, bytes) in [("500MB", 500_000_000), ("0.5Gi", 1 << 29), ("0Mi", 0)] {
        let line = format!("quota set a --prefix /a/ --size {size} -w json");
        let rule: Value = serde_json::from_str(&printed(raftery(&url, &line).await?)?)?;
        assert_eq!(rule["maxBytes"], bytes);
    }
    for (line, code, cause) in [
        ("set a --prefix /a/", 2, "--size <SIZE>|--keys <N>"),
        ("set a --keys 1", 1, "etcd or an older Raftery"),
        ("set a --each --keys 1", 2, "--prefix"),
        ("set a --prefix= --keys 1", 2, "the prefix is empty"),
        ("set a --prefix /a/* --keys 1", 2, "--each"),
        ("set a --prefix /a/ --size 1,5G", 2, "such as 500Mi"),
        ("set a --prefix /a/ --keys -1", 2, "a whole number"),
        ("delete /a/", 2, "the name of a rule"),
        ("delete a --cluster demo", 1, "spec.quotas"),
        ("delete a", 1, "etcd or an older Raftery"),
        ("list", 1, "etcd or an older Raftery"),
    ] {
        let output = raftery(&url, &format!("quota {line}")).await?;
        let error = String::from_utf8(output.stderr)?;
        assert_eq!(output.status.code(), Some(code), "{line}: {error}");
        assert!(error.contains(cause), "{line}: {error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_rule_that_may_be_a_slip_gets_a_warning() -> Result<()> {
    let usage = |name: &str, keys, is_counting| RuleUsage {
        rule: Some(Rule {
            name: name.into(),
            prefix: "/a/".into(),
            keys_max: Some(9),
            ..Rule::default()
        }),
        prefixes: vec![PrefixUsage {
            prefix: "/a/".into(),
            bytes: keys * 512,
            keys,
        }],
        is_counting,
        ..RuleUsage::default()
    };
    let report = Report {
        is_enabled: true,
        is_compaction_undecided: false,
        rules: vec![
            usage("a", 2, false),
            usage("empty", 0, false),
            usage("counting", 0, true),
        ],
    };
    let status = StatusResponse {
        db_size_quota: 1 << 30,
        leader: 1,
        ..StatusResponse::default()
    };
    let status = async move || answer(&[status], Code::Ok);
    let list = async move || answer(&[report], Code::Ok);
    let set = async || answer(&[ChangeResponse {}], Code::Ok);
    let member = Router::new()
        .route("/etcdserverpb.Maintenance/Status", post(status))
        .route("/raftery.quotas.v1.Quotas/List", post(list))
        .route("/raftery.quotas.v1.Quotas/Set", post(set))
        .fallback_service(old_member());
    let url = serve(member).await?;
    for (line, warning) in [
        ("a --prefix /a/ --keys 3 --size 700Mi", ""),
        ("counting --prefix /a/ --keys 3", ""),
        ("a --size 1Mi", ""),
        ("empty --prefix /a/ --keys 3", "matches no keys"),
        ("a --prefix /a/ --keys 2", "/a/ already holds 1Ki in 2 keys"),
        ("a --prefix /a/ --keys 3 --size 500", "accepts no new keys"),
        ("a --prefix /a/ --size 1Mi", "which limited /a/ to 9 keys"),
        ("a --prefix /b/ --keys 3", "which limited /a/ to 9 keys"),
        ("b --prefix /b --keys 3", "every key that begins with"),
        ("b --prefix /b/job- --keys 3", ""),
        ("b --prefix /b --each --keys 3", "share one quota"),
        ("b --prefix /b/ --size 1Gi", "the cluster's quota is 1Gi"),
    ] {
        let output = raftery(&url, &format!("quota set {line}")).await?;
        let text = String::from_utf8(output.stderr)?;
        assert!(
            output.status.success() && text.contains(warning),
            "{line}: {text}"
        );
        let warnings = usize::from(!warning.is_empty());
        assert_eq!(text.matches("Warning").count(), warnings, "{line}: {text}");
    }
    let error = complaint(raftery(&url, "quota set b --keys 1").await?)?;
    assert!(error.contains("a new rule needs --prefix"), "{error}");
    Ok(())
}

#[tokio::test]
async fn rules_for_more_keys_than_memory_get_a_warning() -> Result<()> {
    let usage = |name: &str, prefix: &str, prefix_count| RuleUsage {
        rule: Some(Rule {
            name: name.into(),
            prefix: prefix.to_owned().into(),
            each: prefix_count > 1,
            bytes_max: Some(88_000),
            keys_max: Some(2_000),
        }),
        prefix_count,
        ..RuleUsage::default()
    };
    for (keys_held, warns) in [(0, false), (3_999, true), (4_000, false)] {
        let report = Report {
            is_enabled: true,
            is_compaction_undecided: false,
            rules: vec![
                usage("a", "/a/", 3),
                usage("nested", "/a/x/", 1),
                usage("b", "/b/", 1),
            ],
        };
        let view = MemberResponse {
            stored_memory: Some(StoredMemory {
                bytes_max: keys_held * 170,
                ..StoredMemory::default()
            }),
            ..MemberResponse::default()
        };
        let list = async move || answer(&[report], Code::Ok);
        let view = async move || answer(&[view], Code::Ok);
        let set = async || answer(&[ChangeResponse {}], Code::Ok);
        let member = old_member()
            .route("/raftery.insight.v1.Insight/Member", post(view))
            .route("/raftery.quotas.v1.Quotas/List", post(list))
            .route("/raftery.quotas.v1.Quotas/Set", post(set));
        let output = raftery(&serve(member).await?, "quota set b --keys 2000").await?;
        let text = String::from_utf8(output.stderr)?;
        assert!(output.status.success(), "{text}");
        assert_eq!(text.contains("the rules allow 4000 keys"), warns, "{text}");
    }
    Ok(())
}

#[tokio::test]
async fn the_name_of_a_rule_cannot_make_a_refusal_transient() -> Result<()> {
    let delete =
        async || Status::not_found("no quota is named learners").into_http::<axum::body::Body>();
    let url = serve(old_member().route("/raftery.quotas.v1.Quotas/Delete", post(delete))).await?;
    let error = complaint(raftery(&url, "quota delete learners").await?)?;
    assert!(
        error.contains("cannot delete the quota: no quota"),
        "{error}"
    );
    Ok(())
}

#[tokio::test]
async fn a_refused_put_leads_to_the_full_prefix() -> Result<()> {
    let put = async || {
        let status = Status::resource_exhausted("etcdserver: mvcc: database space exceeded");
        (
            [(QUOTA_TRAILER, "tenants")],
            status.into_http::<axum::body::Body>(),
        )
    };
    let usage = RuleUsage {
        rule: Some(Rule {
            name: "tenants".into(),
            prefix: "/".into(),
            each: true,
            bytes_max: Some(4096),
            keys_max: Some(2),
        }),
        prefixes: vec![PrefixUsage {
            prefix: "/\x1b/".into(),
            bytes: 1024,
            keys: 2,
        }],
        prefix_count: 30,
        ..RuleUsage::default()
    };
    let report = Report {
        is_enabled: true,
        is_compaction_undecided: false,
        rules: vec![usage],
    };
    let list = async move || answer(&[report], Code::Ok);
    let member = old_member()
        .route("/etcdserverpb.KV/Put", post(put))
        .route("/raftery.quotas.v1.Quotas/List", post(list));
    let url = serve(member).await?;
    let error = complaint(raftery(&url, "put /a/b 1").await?)?;
    assert!(
        error.contains("the rule tenants") && !error.contains("NOSPACE"),
        "{error}"
    );
    assert!(error.contains("may read the whole prefix"), "{error}");
    let expected = r"
RULE     PREFIX    SIZE  MAX SIZE  KEYS  MAX KEYS  USED
tenants  / (each)  -     4Ki       -     2         -
tenants  /\x1b/    1Ki   4Ki       2     2         100%
The rule tenants has 30 prefixes. To see more, use --limit or --prefix.
";
    assert_eq!(printed(raftery(&url, "quota list").await?)?, expected[1..]);
    Ok(())
}
