//! Random histories go from etcd to Raftery and back to etcd, as files of the real tools.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::{self, is_soak, seed};
use raftery_e2e::outcome::Outcome;
use serde_json::Value;

use super::etcds::Etcd;
use super::history::{compact, revision_of, write_random};
use super::view::View;
use super::{import, isolated, report, run, start, start_waiting, text};

/// The etcd at the end of one trip is the source of the next. After so many trips, an empty one takes its place.
const TRIPS_IN_A_ROW: usize = 5;

#[tokio::test(flavor = "multi_thread")]
async fn histories_survive_the_way_to_raftery_and_back() -> Outcome {
    let mut rng = Rng::with_seed(seed()?);
    for etcd in Etcd::all().await? {
        let trips = match etcd.version {
            _ if !is_soak() => 20,
            "3.7" => 1_000,
            _ => 100,
        };
        let mut totals = Totals::default();
        for _ in 0..trips / TRIPS_IN_A_ROW / 2 {
            let (one, other) = tokio::join!(row(&etcd, rng.fork()), row(&etcd, rng.fork()));
            one?.iter().chain(&other?).for_each(|view| totals.add(view));
        }
        let Totals {
            events,
            leases,
            compacted,
        } = totals;
        assert!(events > 0 && leases > 0 && compacted > 0);
        println!(
            "figure: etcd {}: {trips} histories are equal after the way there and back; {compacted} were \
             compacted, and all had {events} events and {leases} leases",
            etcd.version
        );
    }
    Ok(())
}

#[derive(Default)]
struct Totals {
    events: usize,
    leases: usize,
    compacted: usize,
}

impl Totals {
    fn add(&mut self, view: &View) {
        self.events += view.events.len();
        self.leases += view.leases.len();
        self.compacted += usize::from(view.digest.compact_revision > 0);
    }
}

/// Takes several trips, and returns the data of each.
async fn row(etcd: &Etcd, mut rng: Rng) -> Result<Vec<View>> {
    let (mut source, mut views) = (etcd.single(None).await?, Vec::new());
    for number in 1..=TRIPS_IN_A_ROW {
        let taken = trip(etcd, &source, &mut rng).await;
        let (restored, view) =
            taken.with_context(|| format!("trip {number} with etcd {}", etcd.version))?;
        source = restored;
        views.push(view);
    }
    let mut client = source.nodes[0].client().await?;
    let revision = revision_of(&client.put("last", "", None).await?)?;
    compact(&mut client, revision).await?;
    let compacted = View::of(&source.nodes[0]).await?;
    client.defragment().await?;
    compacted
        .check(&source.nodes)
        .await
        .context("after the defragmentation")?;
    Ok(views)
}

async fn trip(etcd: &Etcd, source: &Cluster, rng: &mut Rng) -> Result<(Cluster, View)> {
    let mut raftery = Cluster::new(1)?;
    let [theirs, ours] = ["theirs.db", "ours.db"].map(|name| raftery.directory().join(name));
    write_random(&source.nodes[0], rng.u64(..)).await?;
    let mut view = View::of(&source.nodes[0]).await?;
    etcd.save(&source.nodes[0], &theirs).await?;

    if rng.bool() {
        raftery.set("import-file", &text(&theirs));
        start(&mut raftery).await?;
    } else {
        start_waiting(&mut raftery).await?;
        import(&raftery.nodes[0], &theirs, &[]).await?;
    }
    view.check(&raftery.nodes)
        .await
        .context("after the import")?;

    if rng.bool() && etcd.compacts_like_raftery() {
        let seed = rng.u64(..);
        tokio::try_join!(
            write_random(&source.nodes[0], seed),
            write_random(&raftery.nodes[0], seed)
        )?;
        view = View::of(&source.nodes[0]).await?;
        view.check(&raftery.nodes)
            .await
            .context("after more writes")?;
    }
    if rng.bool() {
        raftery.nodes[0].kill()?;
        start(&mut raftery).await?;
        view.check(&raftery.nodes)
            .await
            .context("after a restart")?;
    }

    etcd.save(&raftery.nodes[0], &ours).await?;
    let status = etcd.status(&ours).await?;
    if etcd.version == "3.7" {
        check_status(&ours, &status).await?;
    }
    let restored = etcd.single(Some(&ours)).await?;
    view.check(&restored.nodes).await.context("back in etcd")?;
    Ok((restored, view))
}

/// Checks that `raftery snapshot status` agrees with etcdutl.
async fn check_status(file: &Path, expected: &Value) -> Result<()> {
    let mut command = isolated(&environment::raftery()?);
    command.args(["snapshot", "status", "-o", "json"]).arg(file);
    let found: Value = serde_json::from_str(&run(command).await?)?;
    for field in ["hash", "revision", "totalKey", "totalSize"] {
        ensure!(
            found[field] == expected[field],
            "{field}: {found} instead of {expected}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_lists_an_import_without_its_probes() -> Outcome {
    let (source, mut target) = (Cluster::started(1).await?, Cluster::new(1)?);
    source.nodes[0].client().await?.put("key", "", None).await?;
    let file = source.directory().join("snapshot.db");
    let save = ["snapshot", "save", &text(&file)];
    source.etcdctl().run(&save).await?;
    start_waiting(&mut target).await?;
    import(&target.nodes[0], &file, &["--bump-revision=1000"]).await?;
    let page = report(&target.nodes[0]).await?;
    for event in ["began.", "finished at revision 1002."] {
        assert!(
            page.contains(&format!("An import or restore {event}")),
            "{page}"
        );
    }
    assert_eq!(page.matches("sent by").count(), 2, "{page}");
    Ok(())
}
