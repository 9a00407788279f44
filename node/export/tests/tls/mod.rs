//! TLS with a private certificate authority and with client certificates.

use std::path::Path;
use std::time::Duration;

use mongodb::Client;
use mongodb::bson::doc;
use raftery_export::{ExportError, ExportStatus, Exporter, MongodbTls};
use raftery_tls::{Authority, Profile, Usage, valid_for};

use super::{LINEAGE, MongodbServer, TestLoop, rows};

/// Writes `ca.pem`, `server.pem`, `client.pem` and `stranger.pem`. All but the first contain a
/// certificate and its key, because MongoDB and its drivers expect both in one file.
fn write_certificates(directory: &Path) {
    let validity = valid_for(Duration::from_hours(1));
    let authority = Authority::generate("authority", validity.clone()).unwrap();
    std::fs::write(directory.join("ca.pem"), &authority.pem().certificate).unwrap();
    for (name, hosts, usage) in [
        ("server", vec!["127.0.0.1".to_owned()], Usage::Server),
        ("client", Vec::new(), Usage::Client),
        ("stranger", Vec::new(), Usage::Client),
    ] {
        let profile = Profile {
            common_name: name.to_owned(),
            hosts,
            usage,
            validity: validity.clone(),
        };
        let pem = authority.issue(&profile).unwrap().combined();
        std::fs::write(directory.join(format!("{name}.pem")), pem).unwrap();
    }
}

/// Restarts the server with TLS. It then requires client certificates.
fn restart_with_tls(server: &mut MongodbServer, certificates: &Path, flags: &[&str]) {
    let file = |name: &str| certificates.join(name).display().to_string();
    let (certificate, ca) = (file("server.pem"), file("ca.pem"));
    let tls = [
        "--tlsMode",
        "requireTLS",
        "--tlsCertificateKeyFile",
        &certificate,
        "--tlsCAFile",
        &ca,
    ];
    server.restart_with(&[&tls, flags].concat()).unwrap();
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_client_certificate_can_replace_user_and_password() {
    let files = tempfile::tempdir().unwrap();
    write_certificates(files.path());
    let file = |name: &str| files.path().join(name).display().to_string();
    let mut server = MongodbServer::start().unwrap();
    let client = Client::with_uri_str(server.uri()).await.unwrap();
    let role = doc! { "role": "readWriteAnyDatabase", "db": "admin" };
    let is_durable = doc! { "w": 1, "j": true };
    let user = doc! { "createUser": "CN=client", "roles": [role], "writeConcern": is_durable };
    let external = client.database("$external");
    external.run_command(user).await.unwrap();
    restart_with_tls(&mut server, files.path(), &["--auth"]);
    let uri = |certificate: &str| {
        format!(
            "mongodb://127.0.0.1:{}/?directConnection=true&tls=true&tlsCAFile={}\
             &tlsCertificateKeyFile={}&authMechanism=MONGODB-X509&authSource=%24external",
            server.address().port(),
            file("ca.pem"),
            file(certificate)
        )
    };
    let error = Exporter::connect(&uri("stranger.pem"), LINEAGE, None)
        .await
        .unwrap_err();
    assert!(matches!(error, ExportError::Auth { .. }), "{error:?}");
    let exporter = Exporter::connect(&uri("client.pem"), LINEAGE, None)
        .await
        .unwrap();
    exporter.export(&rows(0, 2)).await.unwrap();
    let windows = super::stored_windows_at(&uri("client.pem"), "rewards").await;
    assert_eq!(windows, [0, 0, 1, 1]);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn a_private_authority_and_a_client_certificate_work_together() {
    let files = tempfile::tempdir().unwrap();
    write_certificates(files.path());
    let file = |name: &str| files.path().join(name).display().to_string();
    let mut server = MongodbServer::start().unwrap();
    restart_with_tls(&mut server, files.path(), &[]);
    let base = format!(
        "mongodb://127.0.0.1:{}/?directConnection=true",
        server.address().port()
    );
    let ca = file("ca.pem");
    let client = file("client.pem");
    let error = Exporter::connect(&format!("{base}&tls=true"), LINEAGE, None)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("UnknownIssuer"), "{error}");
    let without = format!("{base}&tls=true&tlsCAFile={ca}");
    Exporter::connect(&without, LINEAGE, None)
        .await
        .unwrap_err();
    let missing = format!("{base}&tls=true&tlsCAFile=/nonexistent/ca.pem");
    let error = Exporter::connect(&missing, LINEAGE, None)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("/nonexistent/ca.pem"), "{error}");
    let uri = format!("{base}&tls=true&tlsCAFile={ca}&tlsCertificateKeyFile={client}");
    let exporter = Exporter::connect(&uri, LINEAGE, None).await.unwrap();
    exporter.export(&rows(0, 3)).await.unwrap();
    let windows = super::stored_windows_at(&uri, "rewards").await;
    assert_eq!(windows, [0, 0, 1, 1, 2, 2]);
}

#[tokio::test]
#[ignore = "needs MongoDB; `make test` runs it"]
async fn the_export_picks_up_late_and_replaced_certificates() {
    let files = tempfile::tempdir().unwrap();
    let mut server = MongodbServer::start().unwrap();
    let tls = MongodbTls {
        is_required: true,
        ca_file: Some(files.path().join("ca.pem")),
        cert_key_file: Some(files.path().join("client.pem")),
    };
    let mut export = TestLoop::with_tls(&server.uri(), tls);
    export.is_leading.send_replace(true);
    let names_file = |status: &ExportStatus| {
        let error = status.last_error.as_ref();
        error.is_some_and(|error| error.contains("ca.pem"))
    };
    export.until("the error", names_file).await;
    for window in 0..2 {
        write_certificates(files.path());
        restart_with_tls(&mut server, files.path(), &[]);
        export.source.append(window, window + 1);
        export.until_exported(window).await;
    }
}
