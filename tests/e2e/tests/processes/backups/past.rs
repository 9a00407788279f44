//! `history`, `rewind` and `backup restore --prefix` read a part of the past.

use std::process::Output;

use anyhow::{Result, ensure};
use etcd_client::{DeleteOptions, Permission, PutOptions};
use jiff::Timestamp;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment;
use raftery_e2e::outcome::Outcome;
use serde_json::{Value, json};

use super::program::Backup;
use super::state::State;
use super::{QUICK, assert_refused, back_up, put, single, waiting};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::compact;
use crate::snapshots::isolated;

async fn raftery(cluster: &Cluster, backup: &Backup, line: &str) -> Result<String> {
    Ok(String::from_utf8(
        output(cluster, backup, line).await?.stdout,
    )?)
}

/// Runs `raftery` in the backup's directory, where `./objects` is the backup.
async fn output(cluster: &Cluster, backup: &Backup, line: &str) -> Result<Output> {
    let mut command = isolated(&environment::raftery()?);
    command.args(line.split(' ')).current_dir(backup.path(""));
    command.env("ETCDCTL_ENDPOINTS", cluster.client_urls().join(","));
    command.envs(["HOME", "XDG_STATE_HOME"].map(|name| (name, backup.path(""))));
    command.envs(
        backup
            .key_file
            .iter()
            .map(|it| ("RAFTERY_BACKUP_KEY_FILE", it)),
    );
    let output = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .output()
        .await?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output)
}

/// Returns the sources, the number of created keys, and the commands for the mass deletes.
async fn history(
    cluster: &Cluster,
    backup: &Backup,
    flags: &str,
) -> Result<(Value, u64, Vec<String>)> {
    let report: Value = serde_json::from_str(
        &raftery(cluster, backup, &format!("history -o json {flags}")).await?,
    )?;
    let list = |name: &str| report[name].as_array().into_iter().flatten();
    let deletes = list("periods").filter(|it| it["massDelete"] == true);
    Ok((
        list("sources").map(|it| it["source"].clone()).collect(),
        list("periods")
            .filter_map(|it| it["created"].as_u64())
            .sum(),
        deletes
            .filter_map(|it| {
                Some(
                    it["rewindCommand"]
                        .as_str()?
                        .strip_prefix("raftery ")?
                        .to_owned(),
                )
            })
            .collect(),
    ))
}

async fn values(cluster: &Cluster) -> Result<Vec<(String, String)>> {
    let keys = State::of_cluster(cluster).await?.keys.into_iter();
    Ok(keys.map(|(key, pair)| (key, pair.value)).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_printed_command_undoes_a_compacted_mass_delete() -> Outcome {
    undo_mass_delete(&single().await?).await?;
    for etcd in Etcd::all().await? {
        undo_mass_delete(&etcd.single(None).await?).await?;
    }
    Ok(())
}

async fn undo_mass_delete(cluster: &Cluster) -> Result<()> {
    let (mut backup, mut client) = (Backup::in_directory()?, cluster.nodes[0].client().await?);
    backup.use_new_key()?;
    put(cluster, 0..20).await?;
    let runner = backup.follow(cluster, &[QUICK]).await?;
    client.delete("key/3", None).await?;
    client.put("key/4", "newer", None).await?;
    client.put("other", "", None).await?;
    let before = put(cluster, 20..30).await?;
    let expected = values(cluster).await?;
    client
        .delete("key/", Some(DeleteOptions::new().with_prefix()))
        .await?;
    runner.stop().await?;
    put(cluster, 0..1).await?;
    client.put("other", "", None).await?;

    let (sources, created, commands) = history(
        cluster,
        &backup,
        "--match key/1* --prefix key/2 --prefix quiet",
    )
    .await?;
    assert_eq!(
        (sources, created, commands.len()),
        (json!(["cluster"]), 22, 1)
    );
    assert!(commands[0].ends_with(&format!(
        "--match 'key/1*' --key-file {} --revision {before} --deleted-until {}",
        backup.key_file.clone().unwrap_or_default().display(),
        before + 1
    )));
    let flags = "--prefix key/ --backup ./objects";
    let (sources, created, _) = history(cluster, &backup, flags).await?;
    assert_eq!(
        (sources, created),
        (json!(["cluster", "backup", "cluster"]), 31)
    );

    compact(&mut client, before + 1).await?;
    let (sources, created, commands) = history(cluster, &backup, flags).await?;
    assert_eq!(
        (sources, created, commands.len()),
        (json!(["missing", "backup", "cluster"]), 11, 1)
    );
    raftery(cluster, &backup, &format!("{} --yes", commands[0])).await?;
    assert_eq!(values(cluster).await?, expected);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn gaps_and_the_past_of_other_clusters_are_refused() -> Outcome {
    let ((old, restored), backup) = (
        tokio::try_join!(single(), waiting())?,
        Backup::in_directory()?,
    );
    let kept = back_up(&backup, &old, 0..3).await?;
    put(&old, 3..4).await?;
    let unobserved = Timestamp::now();
    let discarded = back_up(&backup, &old, 4..6).await?;
    let rewind = async |cluster: &Cluster, flags: &str| {
        raftery(
            cluster,
            &backup,
            &format!("rewind --prefix key/ --backup ./objects --yes {flags}"),
        )
        .await
    };
    assert_refused(
        rewind(&old, &format!("--time {unobserved}")).await,
        &["no exact times", "--revision"],
    );
    assert_refused(
        rewind(&old, "--time 2020-01-01T00:00Z").await,
        &["Choose another --time"],
    );

    let [kept, discarded] = [kept, discarded].map(|it| format!("--revision={it}"));
    let id = backup.restore_into(&restored, &[&kept]).await?.history;
    assert_refused(rewind(&restored, &kept).await, &["no history of cluster"]);
    back_up(&backup, &restored, 9..10).await?;
    rewind(&restored, &kept).await?;
    assert_refused(rewind(&restored, &discarded).await, &["was restored", &id]);
    let flags = "--prefix key/ --backup ./objects --from-revision 1";
    assert_eq!(history(&restored, &backup, flags).await?.1, 4);
    rewind(&restored, &format!("{discarded} --history {id}")).await?;
    assert_eq!(values(&restored).await?.len(), 7);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_gets_only_its_own_keys_and_leases() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let mut client = cluster.nodes[0].client().await?;
    for name in ["root", "key"] {
        let lease = PutOptions::new().with_lease(client.lease_grant(600, None).await?.id());
        client
            .put(format!("{name}/leased"), "", Some(lease))
            .await?;
        client.user_add(name, "pw", None).await?;
        client.role_add(name).await?;
        client.user_grant_role(name, name).await?;
    }
    client
        .role_grant_permission("key", Permission::read("key/").with_prefix())
        .await?;
    back_up(&backup, &cluster, 0..3).await?;
    let mut expected = State::of_cluster(&cluster).await?;
    expected.keys.remove("root/leased");
    expected
        .leases
        .retain(|id, _| *id == expected.keys["key/leased"].lease);
    expected.users.clear();

    let file = backup.path("tenant.db");
    backup.restore_into_file(&file, &["--prefix=key/"]).await?;
    assert!(!String::from_utf8_lossy(&std::fs::read(&file)?).contains("root"));
    let etcd = Etcd::pinned()?;
    let (in_etcd, in_raftery) = tokio::try_join!(etcd.single(Some(&file)), waiting())?;
    raftery(&in_raftery, &backup, "import tenant.db").await?;
    for tenant in [&in_etcd, &in_raftery] {
        assert_eq!(State::of_cluster(tenant).await?, expected);
    }
    assert_refused(
        backup.restore(&["--prefix=typo/"]).await,
        &["none of the selected keys"],
    );

    client.auth_enable().await?;
    assert_eq!(
        history(&cluster, &backup, "--user key:pw --prefix key/")
            .await?
            .1,
        4
    );
    for keys in ["--match **", "--prefix key/ --prefix root/"] {
        let refused = history(&cluster, &backup, &format!("--user key:pw {keys}")).await;
        assert_refused(refused, &["permission denied", "each whole prefix"]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_without_its_slash_writes_no_neighbour() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let mut client = cluster.nodes[0].client().await?;
    for key in ["/shop/order", "/shop2/password", "/locks/job-1"] {
        client.put(key, "", None).await?;
    }
    back_up(&backup, &cluster, 0..1).await?;
    for line in [
        "backup restore ./objects --prefix /shop -o a.db",
        "rewind --prefix /shop --revision 2 --exact --yes",
    ] {
        let error = output(&cluster, &backup, line).await.err();
        let error = error.map(|it| it.to_string()).unwrap_or_default();
        let advice = "--prefix=/shop/. To select both, use --match='/shop**'";
        assert!(error.contains(advice), "{line}: {error}");
    }
    assert!(!backup.path("a.db").exists());
    assert_eq!(client.get("/shop2/password", None).await?.count(), 1);
    for (line, warns) in [
        ("backup restore ./objects --match /shop** -o a.db", false),
        ("backup restore ./objects --prefix /shop/ -o b.db", false),
        ("history --prefix /shop", true),
        ("get /shop --prefix", true),
        ("del /shop --prefix", true),
        ("del /locks/job- --prefix", false),
    ] {
        let errors = output(&cluster, &backup, line).await?.stderr;
        let errors = String::from_utf8_lossy(&errors);
        assert_eq!(
            errors.contains("end the prefix with a slash"),
            warns,
            "{line}: {errors}"
        );
    }
    Ok(())
}
