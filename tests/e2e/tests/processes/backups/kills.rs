//! Restores to random moments equal a model, while two backup processes, the members and the S3 server are killed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use futures::future::try_join_all;
use jiff::Timestamp;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::{is_soak, seed};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use tokio::time::sleep;

use super::model::{Model, Step, Writer};
use super::program::{Backup, Restored, Runner};
use super::state::State;
use super::{BUMP, QUICK, TIMEOUT, quick_cluster, s3, waiting};

const FLAGS: [&str; 3] = [QUICK, "--base-interval=4s", "--keep-trying"];
const WRITE_PAUSE: Duration = Duration::from_millis(5);
const REVISIONS_PER_RESTORE: i64 = 25;
const KILLS_MIN: u32 = 2;
/// The time to live of a lease that had ended when the backup asked for it.
const UNKNOWN_TTL: i64 = 60;
/// A restore may use the objects of the slower process, which has seen each write so much later.
const SLOWER_BY_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
enum Moment {
    Revision(i64),
    Time(Timestamp),
}

/// At the time `listed`, the history had all writes before `point`.
struct Promise {
    history: String,
    point: Timestamp,
    listed: Timestamp,
}

#[derive(Default, Debug)]
struct Totals {
    restores: Cell<u32>,
    backups_killed: Cell<u32>,
    members_killed: Cell<u32>,
    servers_killed: Cell<u32>,
    histories: Cell<u32>,
    leases: Cell<u32>,
    leases_without_ttl: Cell<u32>,
    users: Cell<u32>,
}

fn add(total: &Cell<u32>, count: usize) {
    total.set(total.get() + count as u32);
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_equal_the_model_while_everything_is_killed() -> Outcome {
    let (mut rng, totals) = (Rng::with_seed(seed()?), Totals::default());
    let (rounds, restores) = if is_soak() { (20, 50) } else { (1, 20) };
    for number in 1..=rounds {
        round(&mut rng, number * restores, &totals).await?;
        println!("round {number}: {totals:?}");
    }
    let Totals {
        restores,
        backups_killed,
        members_killed,
        servers_killed,
        histories,
        leases,
        leases_without_ttl,
        users,
    } = totals;
    assert!(users.get() > 0 && leases_without_ttl.get() < leases.get());
    println!(
        "figure: {} restores from {} histories equal the model, with {} users and {} leases, of which {} got the \
         default time to live; killed: {} backup processes, {} members, {} S3 servers",
        restores.get(),
        histories.get(),
        users.get(),
        leases.get(),
        leases_without_ttl.get(),
        backups_killed.get(),
        members_killed.get(),
        servers_killed.get()
    );
    Ok(())
}

/// Uses a new cluster and a new bucket, until the total of restores is reached.
async fn round(rng: &mut Rng, restores: u32, totals: &Totals) -> Result<()> {
    let mut cluster = quick_cluster(3)?;
    let ((_directory, mut server), ()) = tokio::try_join!(s3(), cluster.start())?;
    let mut backup = Backup::in_bucket(&server, "demo")?;
    if rng.bool() {
        backup.use_new_key()?;
    }
    let model = RefCell::new(Model::new());
    let clients = try_join_all(cluster.nodes.iter().map(Node::client)).await?;
    let mut writer = Writer::new(&model, clients, rng.fork());
    let runners = [
        backup.follow(&cluster, &FLAGS).await?,
        backup.start(&cluster, &FLAGS)?,
    ];
    let (cluster, is_over) = (RefCell::new(cluster), Cell::new(false));
    let pause =
        |millis: std::ops::Range<u64>, rng: &mut Rng| sleep(Duration::from_millis(rng.u64(millis)));

    let write = async {
        while !is_over.get() {
            writer.send_one().await?;
            sleep(WRITE_PAUSE).await;
        }
        Ok(())
    };
    let kill_backup = async |mut runner: Runner, mut rng: Rng| loop {
        pause(200..5_000, &mut rng).await;
        ensure!(
            runner.process.exit_status()?.is_none(),
            "{}",
            runner.process.last_log_lines()
        );
        if is_over.get() {
            return Ok(runner);
        }
        runner.process.kill()?;
        add(&totals.backups_killed, 1);
        pause(0..1_500, &mut rng).await;
        runner = backup.start(&cluster.borrow(), &FLAGS)?;
    };
    let kill_members = async |mut rng: Rng| {
        while !is_over.get() {
            let member = rng.usize(..3);
            cluster.borrow_mut().nodes[member].kill()?;
            add(&totals.members_killed, 1);
            pause(0..1_000, &mut rng).await;
            cluster.borrow_mut().nodes[member].start()?;
            pause(500..3_000, &mut rng).await;
        }
        Ok(())
    };
    let mut kill_server = async |mut rng: Rng| loop {
        pause(2_000..5_000, &mut rng).await;
        if is_over.get() {
            return Ok(());
        }
        add(&totals.servers_killed, 1);
        server.restart().await?;
    };
    let mut restorer = Restorer {
        backup: &backup,
        model: &model,
        totals,
        promises: Vec::new(),
        rng: rng.fork(),
    };
    let restore = async {
        // On a busy machine, the first restores may all precede the first user, or have only leases that had ended.
        while totals.restores.get() < restores
            || totals.servers_killed.get() < KILLS_MIN
            || totals.users.get() == 0
            || totals.leases_without_ttl.get() == totals.leases.get()
        {
            restorer.restore_any().await?;
        }
        is_over.set(true);
        Ok(())
    };
    let runners = runners.map(|runner| kill_backup(runner, rng.fork()));
    let (runners, ..) = tokio::try_join!(
        try_join_all(runners),
        write,
        kill_members(rng.fork()),
        kill_server(rng.fork()),
        restore
    )?;

    backup.wait().await?;
    try_join_all(runners.into_iter().map(Runner::stop)).await?;
    check_end(&backup, &cluster.into_inner(), &model.into_inner(), totals).await
}

async fn check_end(
    backup: &Backup,
    cluster: &Cluster,
    model: &Model,
    totals: &Totals,
) -> Result<()> {
    let (live, (restored, state)) = (
        State::of_cluster(cluster).await?,
        backup.restore(&[]).await?,
    );
    ensure!(restored.revision == model.revision(), "{restored:?}");
    assert_eq!(live.keys, model.keys[&model.revision()].state);
    assert_eq!((state.keys, state.users), (live.keys, live.users));
    // A history can end before it has its first base.
    for history in backup
        .list()
        .await?
        .iter()
        .filter(|it| !it.spans.is_empty())
    {
        backup.verify(&["--history", &history.id]).await?;
        add(&totals.histories, 1);
    }
    Ok(())
}

struct Restorer<'a> {
    backup: &'a Backup,
    model: &'a RefCell<Model>,
    totals: &'a Totals,
    promises: Vec<Promise>,
    rng: Rng,
}

impl Restorer<'_> {
    /// Restores a moment that `list` offers, and compares it with the model.
    async fn restore_any(&mut self) -> Result<()> {
        let due = self.model.borrow().revision() + REVISIONS_PER_RESTORE;
        let histories = despite_outages(async || self.backup.list().await).await?;
        self.promises.extend(histories.iter().filter_map(|it| {
            Some(Promise {
                history: it.id.clone(),
                point: it.recovery_point?,
                listed: Timestamp::now(),
            })
        }));
        let spans = Vec::from_iter(
            histories
                .iter()
                .flat_map(|it| it.spans.iter().map(|span| (&it.id, *span))),
        );
        let &(id, span) = self.rng.choice(&spans).context("nothing can be restored")?;
        let mut flags = Vec::new();
        let moment = if self.rng.bool() {
            let revision = self.rng.i64(span.first_revision..=span.last_revision);
            flags.push(format!("--revision={revision}"));
            // A slow process may end one history after the other process has begun the next.
            flags.extend((histories.len() > 1).then(|| format!("--history={id}")));
            Moment::Revision(revision)
        } else {
            let time = Timestamp::from_microsecond(
                self.rng
                    .i64(span.from.as_microsecond()..=span.until.as_microsecond()),
            )?;
            flags.push(format!("--time={time}"));
            Moment::Time(time)
        };
        let keeps_revision = self.rng.bool();
        flags.extend(keeps_revision.then(|| "--keep-revision".to_owned()));
        let result = (self.restore(&Vec::from_iter(flags.iter().map(String::as_str)))).await;
        let (restored, state) = match (result, moment) {
            // No process was following the cluster at that time.
            (Err(error), Moment::Time(_)) if error.to_string().contains("no exact times") => {
                return Ok(());
            }
            (result, _) => result?,
        };
        let case = || format!("{flags:?}: {restored:?}");
        let bump = restored.new_revision - restored.revision;
        ensure!(
            if keeps_revision {
                bump == 0
            } else {
                bump >= BUMP
            },
            case()
        );
        self.check(moment, &restored, &state).with_context(case)?;
        add(&self.totals.restores, 1);
        let has_moved_on = async || {
            ensure!(self.model.borrow().revision() >= due, "the writer is stuck");
            Ok(())
        };
        wait::until("more is written", TIMEOUT, has_moved_on)
            .await
            .map(drop)
    }

    /// Each fifth restore goes into a cluster.
    async fn restore(&self, flags: &[&str]) -> Result<(Restored, State)> {
        if !self.totals.restores.get().is_multiple_of(5) {
            return despite_outages(async || self.backup.restore(flags).await).await;
        }
        let cluster = waiting().await?;
        let restored =
            despite_outages(async || self.backup.restore_into(&cluster, flags).await).await?;
        let (revision, state) = State::read(&mut cluster.nodes[0].client().await?).await?;
        ensure!(
            revision == restored.new_revision,
            "the cluster has revision {revision}: {restored:?}"
        );
        Ok((restored, state))
    }

    fn check(&self, moment: Moment, restored: &Restored, state: &State) -> Result<()> {
        let model = self.model.borrow();
        let (keys, next) = (
            &model.keys[&restored.revision],
            model.keys.get(&(restored.revision + 1)),
        );
        ensure!(
            state.keys == keys.state,
            "the keys are {:?} instead of {keys:?}",
            state.keys
        );
        let named = BTreeSet::from_iter(
            state
                .keys
                .values()
                .map(|pair| pair.lease)
                .filter(|id| *id != 0),
        );
        ensure!(
            state.leases.keys().eq(&named),
            "the leases are {:?} instead of {named:?}",
            state.leases
        );
        for (id, &ttl) in &state.leases {
            ensure!(
                ttl == model.ttls[id] || ttl == UNKNOWN_TTL,
                "lease {id} has {ttl} s"
            );
            add(
                &self.totals.leases_without_ttl,
                usize::from(ttl == UNKNOWN_TTL),
            );
        }
        add(&self.totals.leases, named.len());
        add(&self.totals.users, state.users.len());
        let at = model
            .users
            .iter()
            .position(|step| state.users.keys().eq(&step.state));
        let at =
            at.with_context(|| format!("the cluster never had the users {:?}", state.users))?;

        let end = match moment {
            Moment::Revision(revision) => {
                ensure!(restored.revision == revision, "it is another revision");
                next.map_or(keys.sent, |it| it.sent)
            }
            Moment::Time(time) => {
                ensure!(
                    keys.sent.max(restored.time) <= time,
                    "a write is too late: {}",
                    keys.sent
                );
                ensure!(
                    model.users[at].sent <= time,
                    "the users are too late: {:?}",
                    model.users[at]
                );
                ensure!(
                    !self.was_promised(next, restored, time - SLOWER_BY_MAX),
                    "a write is missing: {next:?}"
                );
                time
            }
        };
        let next = model.users.get(at + 1);
        ensure!(
            !self.was_promised(next, restored, end),
            "a change of users is missing: {next:?}"
        );
        Ok(())
    }

    /// Returns true if the restored history was known to have a step at this time.
    fn was_promised<T>(
        &self,
        step: Option<&Step<T>>,
        restored: &Restored,
        time: Timestamp,
    ) -> bool {
        let mut promises = self
            .promises
            .iter()
            .filter(|it| it.history == restored.history && it.listed <= time);
        step.is_some_and(|step| promises.any(|it| step.answered < it.point))
    }
}

/// Repeats a command for as long as it can't reach the bucket.
async fn despite_outages<T>(command: impl AsyncFn() -> Result<T>) -> Result<T> {
    let attempt = async || match command().await {
        Err(error)
            if ["cannot list s3", "cannot read s3"]
                .iter()
                .any(|it| error.to_string().contains(it)) =>
        {
            Err(error)
        }
        result => Ok(result),
    };
    wait::until("the bucket answers", 2 * TIMEOUT, attempt)
        .await?
        .0
}
