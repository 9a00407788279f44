//! Buckets that keep deleted objects as old versions.

use raftery_e2e::outcome::Outcome;

use super::gate::{Action, Gate, refuse};
use super::servers::{PREFIX, as_gcs, ask_s3, backup_at};
use super::{BASE, check_restore, delete_all, start_empty};
use crate::backups::program::Backup;
use crate::backups::{assert_refused, put, s3, single, waiting};

#[tokio::test(flavor = "multi_thread")]
async fn old_versions_are_named_and_can_be_restored() -> Outcome {
    let ((_directory, server), cluster, target) = tokio::try_join!(s3(), single(), waiting())?;
    let (backup, admin) = (Backup::in_bucket(&server, PREFIX)?, server.variables());
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    ask_s3(&admin, "PUT", "?versioning=", enabled).await?;
    put(&cluster, 0..5).await?;
    backup
        .follow(&cluster, &["--interval=1h"])
        .await?
        .stop()
        .await?;
    let said = delete_all(&backup).await?;
    assert!(said.contains("old versions"), "{said}");
    for backup in [&backup, &as_gcs(&server).await?] {
        assert_refused(start_empty(backup, &target).await, &["delete markers"]);
    }
    start_empty(&Backup::in_bucket(&server, "a%20b/c")?, &target).await?;

    let versions = ask_s3(&admin, "GET", "?versions=", "").await?;
    for marker in versions.split("<DeleteMarker>").skip(1) {
        let after = |text| {
            marker
                .split_once(text)
                .unwrap()
                .1
                .split('<')
                .next()
                .unwrap()
        };
        let (name, id) = (after("&amp;d/").replace('=', "%3D"), after("<VersionId>"));
        ask_s3(
            &admin,
            "DELETE",
            &format!("/{PREFIX}/{name}?versionId={id}"),
            "",
        )
        .await?;
    }
    Ok(check_restore(&backup, &cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_refusal_excuses_the_search_for_versions() -> Outcome {
    let (gate, target) = (Gate::start(None, None)?, waiting().await?);
    let mut backup = backup_at("s3", &gate.endpoint)?;
    let versions = |rule: fn(&str) -> Action| {
        gate.set(move |head| match head.contains("?versions") {
            true => rule(head),
            false => Action::Answer(200, "<ListBucketResult/>".to_owned()),
        });
    };
    versions(|head| {
        let page = match head.contains("key-marker=next") {
            true => format!(
                "<Version><Key>a b/c&amp;d/{BASE}</Key><IsLatest>false</IsLatest></Version>"
            ),
            false => "<IsTruncated>true</IsTruncated><NextKeyMarker>next</NextKeyMarker>".into(),
        };
        Action::Answer(200, page)
    });
    assert_refused(start_empty(&backup, &target).await, &["delete markers"]);
    versions(|_| refuse(500, "InternalError", "Broken"));
    backup.variables.push(("AWS_TIMEOUT", "1s".to_owned()));
    assert_refused(start_empty(&backup, &target).await, &["cannot list"]);
    backup.variables.pop();
    versions(|_| refuse(403, "AccessDenied", "No right"));
    Ok(start_empty(&backup, &target).await?)
}
