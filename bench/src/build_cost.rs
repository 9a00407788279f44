//! `build-cost`: the CPU time of puts and gets, compared with another build or with a cluster without quotas.
//!
//! The speed of a shared machine changes from second to second by more than most changes of the code cost. So both
//! clusters take their load at the same time.

use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_proto::quotas::{Report, Rule};
use raftery_rig::wait;

use crate::cli::BuildCostArgs;
use crate::cluster::{Cluster, ClusterSettings, System};
use crate::figures::Spread;
use crate::keys::{KEY_PREFIX, Keys};
use crate::load::{LoadGenerator, RunSettings};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::wire::Connection;
use crate::workload::Workload;

const WORKLOADS: [Workload; 2] = [Workload::Put, Workload::Get];
const KEY_COUNT: usize = 10_000;
const VALUE_BYTES: usize = 256;
const CONNECTIONS: usize = 15;
const WARM_UP: Duration = Duration::from_millis(500);
const QUOTAS: &str = "raftery.quotas.v1.Quotas";
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

struct Loaded {
    cluster: Cluster,
    load: LoadGenerator,
}

/// Measures two new clusters in each round, and prints the medians.
pub(crate) async fn build_cost(args: BuildCostArgs) -> Result<ExitCode> {
    let progress = Progress::start();
    let programs = Programs::new(args.paths)?;
    let (program, directory) = (programs.of(System::Raftery)?, programs.directory());
    let mut changes = WORKLOADS.map(|_| Vec::new());
    let baseline = args.baseline.as_ref().unwrap_or(&program);
    let keys = if args.quotas {
        Keys::in_groups
    } else {
        Keys::new
    };
    let keys = Rc::new(keys(KEY_COUNT, VALUE_BYTES));
    for round in 1..=args.rounds {
        let (own, baseline) = tokio::try_join!(
            Loaded::start(&program, directory, Rc::clone(&keys)),
            Loaded::start(baseline, directory, Rc::clone(&keys))
        )?;
        if args.quotas {
            own.set_quotas().await?;
        }
        for (changes, workload) in changes.iter_mut().zip(WORKLOADS) {
            let (own, baseline) = tokio::try_join!(
                own.micros(workload, args.seconds),
                baseline.micros(workload, args.seconds)
            )?;
            progress.print(&format!(
                "round {round}, {workload}: {own:.1} µs, baseline {baseline:.1} µs"
            ));
            changes.push(100.0 * (own / baseline - 1.0));
        }
    }
    println!(
        "CPU time of all members for each request, compared with the baseline; median (range):"
    );
    for (changes, workload) in changes.iter().zip(WORKLOADS) {
        let Spread { min, median, max } = Spread::of(changes).context("no round has run")?;
        println!("{workload}: {median:+.1} % ({min:+.1} to {max:+.1})");
    }
    Ok(ExitCode::SUCCESS)
}

impl Loaded {
    async fn start(program: &Path, parent: &Path, keys: Rc<Keys>) -> Result<Self> {
        let settings = ClusterSettings {
            system: System::Raftery,
            program,
            members: 3,
            parent,
            arguments: &[],
            slowfs: None,
            has_proxies: false,
            certificates: None,
        };
        let cluster = Cluster::start(settings).await?;
        let load = LoadGenerator::connect(&cluster.endpoints(), None, CONNECTIONS, keys).await?;
        load.fill().await?;
        Ok(Self { cluster, load })
    }

    /// Gives each group of keys a quota that it never reaches, and waits until they are counted.
    async fn set_quotas(&self) -> Result<()> {
        let rule = Rule {
            name: "groups".to_owned(),
            prefix: KEY_PREFIX.into(),
            each: true,
            bytes_max: Some(1 << 20),
            keys_max: Some(1_000),
        };
        let mut connection = Connection::open(&self.cluster.endpoints()[0], None).await?;
        connection.call_method::<()>(QUOTAS, "Set", &rule).await?;
        wait::until("1,000 prefixes are counted", COUNT_TIMEOUT, async || {
            let report: Report = connection.call_method(QUOTAS, "List", &()).await?;
            ensure!(report.rules.iter().any(|it| it.prefix_count == 1_000));
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// Returns the microseconds of CPU time for one request.
    async fn micros(&self, workload: Workload, measured: Duration) -> Result<f64> {
        let plan = RunSettings {
            workload,
            callers: workload.default_callers(),
            warm_up: WARM_UP,
            measured,
        };
        let outcome = self.load.run(plan, &self.cluster.process_ids()).await?;
        ensure!(
            outcome.errors == 0,
            "{workload}: {}",
            outcome.problems().join("; ")
        );
        Ok(outcome.server_cpu_micros_per_operation())
    }
}
