//! Measures for how long a restore in place locks a client out. `RESTORE_MB` sets the size of the data.

use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_client::GetOptions;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{
    BULK_VALUE_BYTES, BUMP, VOLUME_URL, connect, create_volume, on_volume, put, put_bulk,
    wait_until_stored,
};
use crate::clusters::{self, plugin};

const POLL_PERIOD: Duration = Duration::from_millis(200);
/// The address of a deleted pod drops packets.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(1);
const IMPORT: &str = "Import";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "measures with much data: CASE=restore-lockout make soak"]
async fn clients_are_locked_out_for_about_one_import() -> Outcome {
    let megabytes: usize = std::env::var("RESTORE_MB").map_or(Ok(300), |it| it.parse())?;
    let sandbox = crate::sandbox("e2e-lockout").await?;
    create_volume(&sandbox.kube).await?;
    let (mut spec, quota) = (on_volume(VOLUME_URL, "10s"), megabytes.div_ceil(700));
    spec["replicas"] = json!(3);
    spec["storage"] = json!({"quota": format!("{quota}Gi"), "size": format!("{}Gi", 4 * quota)});
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let (mut client, count) = (
        connect(&demo).await?,
        megabytes * 1_000_000 / BULK_VALUE_BYTES,
    );
    put_bulk(&client, count).await?;
    let wanted = put(&mut client, "key/wanted").await?;
    wait_until_stored(&demo, wanted).await?;

    let arguments = ["restore", "demo", "--yes", &format!("--revision={wanted}")];
    let (_, (last, locked, admitted), phases) = tokio::try_join!(
        plugin(&demo, &arguments),
        write_until_restored(&demo),
        watch_phases(&demo)
    )?;
    // A short import can end between two observations.
    let import = phases.iter().find(|(name, _)| name == IMPORT);
    let import = import.map_or(Duration::ZERO, |(_, began)| admitted - *began);
    let times = (phases.windows(2)).map(|it| format!("{} {:.1?}", it[0].0, it[1].1 - it[0].1));
    println!(
        "figure: with {megabytes} MB, a client is locked out for {:.1?}, and the import takes {import:.1?} \
         (goal: at most 60s more). Phases: {}",
        admitted - locked,
        Vec::from_iter(times).join(", ")
    );

    let restore = demo.status().await?.restore;
    assert!(
        restore["undo"]["revision"].as_i64() >= Some(last),
        "{restore}"
    );
    assert_eq!(restore["target"]["warnings"], json!([]));
    let all = Some(GetOptions::new().with_prefix().with_count_only());
    let found = demo.client(0).await?.get("bulk/", all).await?;
    assert_eq!(found.count(), count as i64);
    Ok(())
}

/// Returns the revision and the time of the last put before the restore, and the time of the first one after it.
async fn write_until_restored(demo: &RaftCluster) -> Result<(i64, Instant, Instant)> {
    let (mut last, mut connected) = ((0, Instant::now()), None);
    loop {
        let attempt = async {
            let mut client = match connected.take() {
                Some(client) => client,
                None => demo.client(0).await?,
            };
            anyhow::Ok((put(&mut client, "key/probe").await?, client))
        };
        if let Ok(Ok((revision, client))) = timeout(ATTEMPT_LIMIT, attempt).await {
            if revision > BUMP {
                return Ok((last.0, last.1, Instant::now()));
            }
            (last, connected) = ((revision, Instant::now()), Some(client));
        }
        sleep(POLL_PERIOD).await;
    }
}

/// Returns the start of each phase. The import starts when the pod that restores is running.
async fn watch_phases(demo: &RaftCluster) -> Result<Vec<(String, Instant)>> {
    let mut phases: Vec<(String, Instant)> = Vec::new();
    while phases.last().is_none_or(|(name, _)| name != "Done") {
        let status = demo.status().await?;
        let phase = match status.restore["phase"].as_str() {
            Some("Restoring") if status.reports("BackupCurrent", "Restoring", &[]) => Some(IMPORT),
            phase => phase,
        };
        let new = phase.filter(|it| phases.iter().all(|(name, _)| name != it));
        phases.extend(new.map(|it| (it.to_owned(), Instant::now())));
        sleep(POLL_PERIOD).await;
    }
    Ok(phases)
}
