//! MongoDB on a volume of a fixed size. These tests need root, so they only run when asked for.

use raftery_export::{
    Archive, ExportStatus, Exporter, INTERVALS_COLLECTION, REWARDS_COLLECTION, SCORINGS_COLLECTION,
    documents,
};
use raftery_rig::volume::Volume;

use super::{
    Duration, FOLLOWERS, LINEAGE, MongodbServer, OTHER_LINEAGE, TestLoop, count, doc, rows, run,
};

const MIB: u64 = 1 << 20;
const VOLUME_BYTES: u64 = 1_024 * MIB;
/// What the export leaves free on such a volume.
const RESERVE_BYTES: u64 = 384 * MIB;
/// Batches that are appended at a time.
const STEP: u64 = 1_000;
/// These tests write thousands of times faster than a cluster, so the export may have to pause until
/// a checkpoint has freed the journal and the space of deleted documents.
const PAUSE_MAX: Duration = Duration::from_secs(180);

/// A server on a volume, with a few documents of another cluster. The fields drop in this order.
struct Setup {
    server: MongodbServer,
    volume: Volume,
    _directory: tempfile::TempDir,
}

impl Setup {
    /// In the short form, another file leaves only a few MiB for documents.
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let volume = Volume::mount(directory.path(), "mongodb", VOLUME_BYTES).unwrap();
        let data = tempfile::tempdir_in(volume.directory()).unwrap();
        // The short form has no time to wait a minute for each checkpoint, and journal files that
        // are prepared in the background would change its few MiB by a hundred.
        let short = [
            "--syncdelay=1",
            "--wiredTigerEngineConfigString=log=(prealloc=false)",
        ];
        let mut flags = vec!["--setParameter=enableTestCommands=1"];
        if !is_soak() {
            flags.extend(short);
        }
        let server = MongodbServer::start_in(data, &flags).unwrap();
        let other = Exporter::connect(&server.uri(), OTHER_LINEAGE, None).await;
        other.unwrap().export(&rows(0, 10)).await.unwrap();
        if !is_soak() {
            volume.leave_free(RESERVE_BYTES + 4 * MIB).unwrap();
        }
        Self {
            server,
            volume,
            _directory: directory,
        }
    }

    /// Returns how many of so many batches count as dropped. Exactly the others must be stored.
    async fn assert_dropped(&self, batches: u64) -> u64 {
        let archive = Archive::connect(&self.server.uri(), LINEAGE).await;
        let expiry = archive.unwrap().expiry(REWARDS_COLLECTION).await.unwrap();
        let dropped = expiry.before_index - 10;
        for name in [REWARDS_COLLECTION, INTERVALS_COLLECTION] {
            let stored = count(&self.server, name, LINEAGE).await;
            assert_eq!(stored, (batches - dropped) * FOLLOWERS, "{name}");
        }
        dropped
    }

    async fn assert_others_are_kept(&self) {
        for name in [REWARDS_COLLECTION, INTERVALS_COLLECTION] {
            assert_eq!(count(&self.server, name, OTHER_LINEAGE).await, 20, "{name}");
        }
        assert_eq!(count(&self.server, SCORINGS_COLLECTION, LINEAGE).await, 1);
    }
}

fn is_soak() -> bool {
    std::env::var_os("RAFTERY_SOAK").is_some()
}

/// Appends a step of batches. Returns the status once they are exported or the export pauses.
async fn feed(export: &mut TestLoop, from: u64) -> ExportStatus {
    let mut rows = rows(from, from + STEP);
    for row in &mut rows {
        let batch = std::sync::Arc::make_mut(&mut row.batch);
        // The last hour is never dropped. Dates must not matter, so most are from the future.
        batch.window_ms = 60_000;
        batch.at_unix_ms *= if row.index % STEP == 0 { 1 } else { 2 };
    }
    export.source.append_rows(rows);
    let is_done =
        |status: &ExportStatus| status.exported_index >= 9 + from + STEP || is_paused(status);
    export.until("the export", is_done).await;
    export.status.borrow().clone()
}

fn is_paused(status: &ExportStatus) -> bool {
    let error = status.last_error.as_ref();
    error.is_some_and(|error| error.contains("nearly full"))
}

#[tokio::test]
#[ignore = "needs root"]
async fn dropping_the_oldest_lets_three_times_the_capacity_pass() {
    let setup = Setup::new().await;
    let made = documents(LINEAGE, &rows(1, 2)[0]);
    let sizes = made.rewards.iter().chain(&made.intervals);
    let batch_bytes: usize = sizes.map(|one| one.to_vec().unwrap().len()).sum();
    let capacity = if is_soak() { VOLUME_BYTES } else { 12 * MIB };
    let windows = (3 * capacity / batch_bytes as u64).next_multiple_of(STEP);
    let mut export = TestLoop::leading(&setup.server.uri(), |settings| {
        settings.drops_oldest = true;
    });
    let (mut least_free, mut pauses) = (u64::MAX, 0);
    for from in (0..windows).step_by(STEP as usize) {
        let status = feed(&mut export, from).await;
        least_free = least_free.min(setup.volume.free_bytes().unwrap());
        if is_paused(&status) {
            pauses += 1;
            let resumed = export.status.wait_for(|status| status.last_error.is_none());
            let has_resumed = tokio::time::timeout(PAUSE_MAX, resumed).await.is_ok();
            assert!(has_resumed, "{from}, {least_free} free: {status:?}");
        }
    }
    // The next leader restores nothing that was dropped.
    export.lead_again().await;
    export.source.append(windows, windows + STEP);
    let last = 9 + windows + STEP;
    let exported = export
        .status
        .wait_for(|status| status.exported_index == last);
    assert!(tokio::time::timeout(PAUSE_MAX, exported).await.is_ok());

    let dropped = setup.assert_dropped(windows + STEP).await;
    let kept = windows + STEP - dropped;
    assert!(dropped > kept, "{dropped} dropped, {kept} kept");
    setup.assert_others_are_kept().await;
    println!(
        "figure: {} MiB of documents passed; {dropped} batches dropped, {kept} kept; never less \
         than {} MiB free; {pauses} pauses",
        3 * capacity / MIB,
        least_free / MIB
    );
}

#[tokio::test]
#[ignore = "needs root"]
async fn an_interrupted_drop_is_finished() {
    let setup = Setup::new().await;
    let mut export = TestLoop::leading(&setup.server.uri(), |settings| {
        settings.drops_oldest = true;
    });
    setup.volume.leave_free(VOLUME_BYTES).unwrap();
    feed(&mut export, 0).await;
    setup.volume.leave_free(RESERVE_BYTES - 32 * MIB).unwrap();
    let fault = doc! { "failCommands": ["delete"], "closeConnection": true };
    let fail = doc! { "configureFailPoint": "failCommand", "mode": { "times": 1 }, "data": fault };
    run(&setup.server, "admin", fail).await;
    // The attempt after the failure takes fewer batches, and so makes less room.
    export.lead_again().await;
    export.source.append(STEP, STEP + 232);
    export.until_exported(STEP + 231).await;
    let dropped = setup.assert_dropped(STEP + 232).await;
    assert!((232..STEP - 60).contains(&dropped), "{dropped}");
    setup.assert_others_are_kept().await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_export_warns_pauses_and_resumes_when_there_is_room() {
    let mut setup = Setup::new().await;
    if is_soak() {
        setup.volume.leave_free(RESERVE_BYTES + 64 * MIB).unwrap();
    }
    let mut export = TestLoop::leading(&setup.server.uri(), |_| {});
    let (mut windows, mut was_warned) = (0, false);
    let error = loop {
        let status = feed(&mut export, windows).await;
        windows += STEP;
        if is_paused(&status) {
            break status.last_error.unwrap();
        }
        was_warned |= export.warning().contains("after which the export pauses");
    };
    assert!(was_warned);
    // Operators before 0.12.0 read the size after these words.
    for text in [&error, &export.warning()] {
        let (_, rest) = text.split_once("MongoDB's volume of ").unwrap();
        let mebibytes: u64 = rest.split_once(" MiB").unwrap().0.parse().unwrap();
        assert!((768..=1_024).contains(&mebibytes), "{text}");
        let status = raftery_export::ExportStatus {
            warning: Some(text.clone()),
            ..Default::default()
        };
        assert_eq!(status.full_volume_mib(), Some(mebibytes));
    }
    assert!(error.contains("whenFull: DropOldest"), "{error}");
    // What is left suffices to recover from a crash.
    setup.server.restart_with(&[]).unwrap();

    setup.volume.leave_free(VOLUME_BYTES).unwrap();
    export.until_exported(windows - 1).await;
    for name in [REWARDS_COLLECTION, INTERVALS_COLLECTION] {
        let stored = count(&setup.server, name, LINEAGE).await;
        assert_eq!(stored, windows * FOLLOWERS);
    }
    setup.assert_others_are_kept().await;
}
