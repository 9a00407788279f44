//! Wrong variables, certificates, and the texts of errors.

use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::process;
use raftery_tls::{Authority, Identity, Issued, Profile, Settings, Source, Tls, Usage, valid_for};

use super::BASE;
use super::gate::{Action, Gate, refuse};
use super::servers::backup_at;
use crate::backups::{TIMEOUT, assert_refused};

const REACHED: &str = "The request has arrived";

/// Refuses each request as Azure does, with another ID each time.
fn refusing(tls: Option<Tls>) -> Result<Gate> {
    let gate = Gate::start(None, tls)?;
    gate.set(|_| {
        let (id, time) = (fastrand::u64(..), jiff::Timestamp::now());
        refuse(
            403,
            "No",
            &format!("{REACHED}.\nRequestId:{id:x}\nTime:{time}"),
        )
    });
    Ok(gate)
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_and_ignored_variables_are_named() -> Outcome {
    let gate = refusing(None)?;
    let (bare, quoted) = (
        &gate.endpoint["http://".len()..],
        format!("{:?}", gate.endpoint),
    );
    for (scheme, name, value, expected) in [
        ("s3", "AWS_ENDPOINT_URL", bare, "% must be a URL"),
        ("s3", "AWS_ENDPOINT_URL", &quoted, "% must be a URL"),
        ("s3", "AWS_ENDPOINT_URL_S3", "", "% must be a URL"),
        (
            "s3",
            "AWS_SESSION_TOKEN",
            "hunter2\nb",
            "% must be one line",
        ),
        ("s3", "AWS_TIMEOUT", "60", "% must be a duration"),
        ("s3", "AWS_ALLOW_HTTP", "never", "% must be true or false"),
        ("s3", "AWS_ALLOW_HTTP", "false", "scheme is not allowed"),
        ("s3", "AWS_DISABLE_BULK_DELETE", "please", "check %"),
        ("s3", "AWS_SECRET_ACCESS_KEY", "'hunter2'", "quotes in %"),
        (
            "s3",
            "AWS_CA_BUNDLE",
            "a",
            "% is ignored; set SSL_CERT_FILE",
        ),
        ("s3", "AWS_SECRET_KEY", "hunter2", "% is ignored"),
        ("s3", "AWS_SSE_KMS_KEY_ID", "a", "% is ignored without"),
        ("s3", "SSL_CERT_FILE", "/no/such/file", "% names a path"),
        ("s3", "SSL_CERT_FILE", "/dev/null", REACHED),
        ("gs", "GOOGLE_BASE_URL", bare, "% must be a URL"),
        ("gs", "GOOGLE_SERVICE_ACCOUNT_KEY", "{\n}", "check %"),
        (
            "gs",
            "GOOGLE_SERVICE_ACCOUNT",
            "PRIVATE KEY hunter2",
            "check %",
        ),
        ("az", "AZURE_STORAGE_ENDPOINT", bare, "% must be a URL"),
        ("az", "AZURE_STORAGE_ACCOUNT_KEY", "hunter2!", "check %"),
        ("az", "AZURE_STORAGE_KEY", "hunter2", "% is ignored; set"),
    ] {
        let mut backup = backup_at(scheme, &gate.endpoint)?;
        backup.variables.push((name, value.to_owned()));
        let error = format!("{:#}", backup.list().await.unwrap_err());
        assert!(
            error.contains(&expected.replace('%', name)) && !error.contains("hunter2"),
            "{name}={value}: {error}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_fails_soon_and_always_with_one_text() -> Outcome {
    let (gate, closed) = (refusing(None)?, format!("http://127.0.0.1:{}", free_port()));
    for (scheme, endpoint, expected) in [
        ("az", &gate.endpoint, REACHED),
        ("gs", &gate.endpoint, REACHED),
        ("s3", &closed, "Connection refused"),
    ] {
        let (backup, began) = (backup_at(scheme, endpoint)?, Instant::now());
        let (first, second) = tokio::join!(backup.list(), backup.list());
        let [first, second] = [first, second].map(|it| it.unwrap_err().to_string());
        assert_eq!(first.lines().last(), second.lines().last());
        assert!(
            first.contains(expected) && began.elapsed() < TIMEOUT / 2,
            "{first}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_keys_in_a_bucket_count_as_foreign() -> Outcome {
    let gate = Gate::start(None, None)?;
    gate.set(|_| {
        let objects = [BASE, &format!("/{BASE}"), "../a", "two&#10;lines"].map(|key| {
            format!("<Contents><Key>a b/c&amp;d/{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>")
        });
        Action::Answer(200, format!("<ListBucketResult>{}</ListBucketResult>", objects.concat()))
    });
    let backup = backup_at("s3", &gate.endpoint)?;
    let (out, _) = backup.run("list", None, &["-o", "json"]).await?;
    let listed: serde_json::Value = serde_json::from_str(&out)?;
    assert_eq!(
        ["histories", "others"].map(|it| listed[it].as_array().unwrap().len()),
        [1, 3]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_needs_a_named_and_valid_certificate() -> Outcome {
    let hour = Duration::from_secs(3_600);
    let profile = |host: &str, validity| Profile {
        common_name: "store".to_owned(),
        hosts: vec![host.to_owned()],
        usage: Usage::Server,
        validity,
    };
    let ca = Authority::generate("ca", valid_for(hour))?;
    let signed = ca.issue(&profile("127.0.0.1", valid_for(hour)))?;
    let misnamed = Issued::self_signed(&profile("other", valid_for(hour)))?;
    let past = SystemTime::now() - 2 * hour;
    let expired = Issued::self_signed(&profile("127.0.0.1", past..past + hour))?;
    let own_ca = marked_as_ca().await?;
    let check = async |(own, trusted, variable, expected): (&Issued, &Issued, _, _)| {
        let identity = Some(Identity {
            certificate: Source::Pem(own.certificate.clone()),
            key: Source::Pem(own.key.clone()),
        });
        let gate = refusing(Some(Tls::new(Settings {
            identity,
            ..Settings::default()
        })?))?;
        let mut backup = backup_at("s3", &gate.endpoint)?;
        std::fs::write(backup.path("ca.crt"), &trusted.certificate)?;
        let path = match variable {
            "SSL_CERT_DIR" => format!("/no/such/directory:{}", backup.path("").display()),
            _ => backup.path("ca.crt").display().to_string(),
        };
        backup.variables.push((variable, path));
        assert_refused(backup.list().await, &[expected]);
        anyhow::Ok(())
    };
    let cases = [
        (&own_ca, &own_ca, "SSL_CERT_FILE", REACHED),
        (&own_ca, &own_ca, "SSL_CERT_DIR", REACHED),
        (&signed, ca.pem(), "SSL_CERT_FILE", REACHED),
        (&own_ca, ca.pem(), "SSL_CERT_FILE", "isn't trusted"),
        (&signed, &own_ca, "SSL_CERT_FILE", "isn't trusted"),
        (&misnamed, &misnamed, "SSL_CERT_FILE", "not valid for name"),
        (&expired, &expired, "SSL_CERT_FILE", "Expired"),
    ];
    futures::future::try_join_all(cases.map(|case| check(case))).await?;
    Ok(())
}

/// Returns a self-signed certificate as openssl makes it by default.
async fn marked_as_ca() -> Result<Issued> {
    let key = tempfile::NamedTempFile::new()?;
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=store \
        -addext subjectAltName=IP:127.0.0.1 -keyout";
    let mut openssl = tokio::process::Command::new("openssl");
    Ok(Issued {
        certificate: process::run(openssl.args(arguments.split(' ')).arg(key.path())).await?,
        key: std::fs::read_to_string(key.path())?,
    })
}
