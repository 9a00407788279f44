//! Evaluates the output of `raftery env` in a shell, and runs `raftery ledger` there.

use anyhow::Result;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use k8s_openapi::ByteString;
use raftery_tls::{Settings, Source, Tls, Trust};
use serde_json::json;
use tokio::process::Command;

use crate::mock::{CLUSTERS, certificates, printed, raftery_with, serve, serve_tls};

/// What a shell holds after it was used for another cluster.
const LEFT_OVER: [(&str, &str); 4] = [
    ("RAFTERY_ENDPOINT", "left-over://"),
    ("ETCDCTL_CACERT", "left-over"),
    ("ETCDCTL_CERT", "left-over"),
    ("ETCDCTL_KEY", "left-over"),
];

#[tokio::test]
async fn the_ledger_is_reached_in_each_way_of_access() -> Result<()> {
    let (ca, issued) = certificates()?;
    let node = || Router::new().route("/ledger", get((StatusCode::GONE, "reached\x1b[2J")));
    // The status counts where there is one: the spec and the Secret are ahead of the members.
    for (spec, status, endpoint, files) in [
        (None, None, "https://demo", "ca.crt tls.crt tls.key"),
        (Some("TLS"), Some("TLS"), "https://demo", "ca.crt"),
        (Some("Plaintext"), Some("TLS"), "https://demo", "ca.crt"),
        (
            Some("Plaintext"),
            None,
            "http://demo-client.shop.svc:2379",
            "",
        ),
    ] {
        let forwarded = if files.is_empty() {
            serve(node()).await?
        } else {
            let tls = Tls::new(Settings {
                identity: Some((&issued).into()),
                trust: Trust::Authorities(Source::Pem(ca.clone())),
                requires_client_certificate: spec.is_none(),
                ..Settings::default()
            })?;
            format!("https://127.0.0.1:{}", serve_tls(node(), tls).await?)
        };
        let clusters = Json(json!({"items": [{
            "metadata": {"name": "demo", "namespace": "shop"},
            "spec": {"clientAccess": spec}, "status": {"clientAccess": status},
        }]}));
        let bytes = |text: &str| ByteString(text.into());
        let scheme = if spec == Some("Plaintext") {
            "http"
        } else {
            "https"
        };
        let secret = Json(json!({"metadata": {}, "data": {
            "endpoints": bytes(&format!("{scheme}://demo")), "ca.crt": bytes(&ca),
            "tls.crt": bytes(&issued.certificate), "tls.key": bytes(&issued.key),
        }}));
        let mut api = Router::new().route(CLUSTERS, get(clusters));
        if !files.is_empty() {
            api = api.route("/api/v1/namespaces/shop/secrets/demo-client", get(secret));
        }
        let dir = tempfile::tempdir()?;
        let args = [
            "env",
            "raft/demo",
            "--dir",
            &dir.path().display().to_string(),
        ];
        let cluster = json!({"server": serve(api).await?});
        let lines = printed(raftery_with(&cluster, &LEFT_OVER, &args).await?)?;

        let script = r#"eval "$1"
            echo $ETCDCTL_ENDPOINTS ${ETCDCTL_CACERT##*/} ${ETCDCTL_CERT##*/} ${ETCDCTL_KEY##*/}
            ETCDCTL_ENDPOINTS=$2 "$0" ledger scores"#;
        let output = Command::new("/bin/sh")
            .env_clear()
            .envs(LEFT_OVER)
            .args([
                "-c",
                script,
                env!("CARGO_BIN_EXE_raftery"),
                &lines,
                &forwarded,
            ])
            .output()
            .await?;
        let variables = String::from_utf8(output.stdout)?;
        assert_eq!(variables.trim(), format!("{endpoint} {files}").trim());
        assert_eq!(
            dir.path().read_dir()?.count(),
            files.split_whitespace().count()
        );
        let error = String::from_utf8(output.stderr)?;
        assert!(error.contains("410 Gone: reached [2J"), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_user_gets_its_certificate_or_else_its_password() -> Result<()> {
    let bytes = |text: &str| ByteString(text.into());
    let secret = Json(json!({"metadata": {}, "data": {
        "endpoints": bytes("https://demo"), "tls.crt": bytes("certificate"), "tls.key": bytes("key"),
        "word": bytes("open sesame\r\n"),
    }}));
    let users = json!([
        {"name": "app", "passwordSecretRef": {"name": "demo-user-app", "key": "word"}},
        {"name": "bare"},
    ]);
    for (access, user, expected) in [
        ("MutualTLS", "app", Ok("tls.key  ")),
        ("TLS", "app", Ok(" app open sesame")),
        ("Plaintext", "app", Ok(" app open sesame")),
        ("Plaintext", "bare", Err("give it a passwordSecretRef")),
        ("MutualTLS", "../other", Err(r#"has ["app", "bare"]"#)),
    ] {
        let clusters = Json(json!({"items": [{
            "metadata": {"name": "demo", "namespace": "shop"},
            "spec": {"clientAccess": access, "auth": {"users": users}},
        }]}));
        let path = "/api/v1/namespaces/shop/secrets/demo-user-app";
        let api = Router::new().route(CLUSTERS, get(clusters));
        let cluster = json!({"server": serve(api.route(path, get(secret.clone()))).await?});
        let (dir, left_over) = (tempfile::tempdir()?, [("ETCDCTL_USER", "left-over")]);
        let args = [
            "env",
            "demo",
            "--user",
            user,
            "--dir",
            &dir.path().display().to_string(),
        ];
        let output = raftery_with(&cluster, &left_over, &args).await?;
        let expected = match expected {
            Ok(expected) => expected,
            Err(words) => {
                let error = String::from_utf8(output.stderr)?;
                assert!(error.contains(words), "{error}");
                continue;
            }
        };
        let lines = printed(output)?;
        assert!(!lines.contains("sesame"), "{lines}");
        let script = r#"eval "$0"; printf %s "${ETCDCTL_KEY##*/} $ETCDCTL_USER $ETCDCTL_PASSWORD""#;
        let mut shell = Command::new("/bin/sh");
        shell
            .env_clear()
            .envs(left_over)
            .args(["-c", script, &lines]);
        assert_eq!(String::from_utf8(shell.output().await?.stdout)?, expected);
    }
    Ok(())
}
