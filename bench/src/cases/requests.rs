//! The cases that measure the rate, the latency and the cost of requests from Go's client.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_rig::ports::free_port;
use raftery_rig::process::Process;
use raftery_rig::proxy::{Link, Shape};

use super::bare::{BareCluster, Cost, Request, SMALL_BYTES};
use super::trial::{SETTLE_TIME, Trial, wait_until_listening};
use crate::case::Column;
use crate::certificates::Certificates;
use crate::cluster::{Cluster, ClusterSettings};
use crate::cores::Cores;
use crate::go_load::Outcome;
use crate::readings::Unit;

const PACED_RATE: u32 = 400;
const PACED_BYTES: usize = 1_500;
/// The mean size of an object in Kubernetes' load.
const OBJECT_BYTES: usize = 4_608;
const ROUND_TRIP: Duration = Duration::from_millis(6);
const ROLES: [&str; 3] = ["the leader", "the first follower", "the second follower"];
const SEARCHED_RATES: (f64, f64) = (100.0, 6_400.0);
/// These steps find the rate to within 14 %.
const SEARCH_STEPS: u32 = 5;
/// A higher median latency means that requests wait in a queue.
const UNQUEUED_P50_US_MAX: f64 = 20_000.0;
const SUSTAINED_SHARE_MIN: f64 = 0.98;

/// The client URLs and the process IDs of the servers.
type Servers = (Vec<String>, Vec<u32>);

impl Trial<'_> {
    pub(super) async fn saturated(&mut self) -> Result<()> {
        let size = format!("-keys={} -connections=16", self.keys(100_000));
        if self.column == Column::Limit {
            let outcome = self.put_on_floor(&size).await?;
            self.note_saturated("Puts", &outcome);
            return Ok(());
        }
        let (_cluster, servers) = self.start_pinned().await?;
        self.fill(&servers.0[0], &size).await?;
        for (title, workload) in [("Puts", "put"), ("Linearizable gets", "get")] {
            let outcome = self.load_pinned(&servers, workload, &size).await?;
            self.note_saturated(title, &outcome);
        }
        let events = self.load_pinned(&servers, "watch", &size).await?;
        self.note("Watch events per second", events.per_second(), Unit::Rate);
        Ok(())
    }

    pub(super) async fn tls(&mut self) -> Result<()> {
        let certificates = Certificates::create(self.programs.directory())?;
        let options = format!(
            "-connections=16 {}",
            certificates.client_arguments.join(" ")
        );
        self.programs.certificates = Some(certificates);
        let (_cluster, servers) = self.start_pinned().await?;
        tokio::time::sleep(self.pause(SETTLE_TIME)).await;
        let outcome = self.load_pinned(&servers, "put", &options).await?;
        self.note_saturated("Puts with mutual TLS", &outcome);
        Ok(())
    }

    pub(super) async fn paced(&mut self) -> Result<()> {
        let kinds = [
            ("Put", "paced-put", Request::Write(PACED_BYTES)),
            ("Get", "paced-get", Request::Read(PACED_BYTES)),
            (
                "Keep-alive",
                "paced-keep-alive",
                Request::Write(SMALL_BYTES),
            ),
        ];
        if self.column == Column::Limit {
            for (title, _, request) in kinds {
                let cost = self.bare(&[request], PACED_RATE, Duration::ZERO).await?;
                self.note_request(title, &cost);
            }
            return Ok(());
        }
        let (_cluster, servers) = self.start_pinned().await?;
        let size = format!("-keys=1000 -value-bytes={PACED_BYTES} -rate={PACED_RATE}");
        self.fill(&servers.0[0], &size).await?;
        for (title, workload, _) in kinds {
            let outcome = self.load_pinned(&servers, workload, &size).await?;
            self.note_request(title, &cost_of(&outcome));
        }
        for (title, workload) in [
            ("Single put", "one-put"),
            ("Single keep-alive", "one-keep-alive"),
        ] {
            let outcome = self.load_pinned(&servers, workload, &size).await?;
            self.note_quantiles(title, &cost_of(&outcome));
        }
        Ok(())
    }

    pub(super) async fn kubernetes(&mut self, rate: u32) -> Result<()> {
        let cost = if self.column == Column::Limit {
            let mut mix = [Request::Write(OBJECT_BYTES); 5];
            mix[0] = Request::Read(OBJECT_BYTES);
            self.bare(&mix, rate, Duration::ZERO).await?
        } else {
            let outcome = self.kubernetes_load(rate).await?;
            self.note("Requests per second", outcome.per_second(), Unit::Rate);
            self.note(
                "Client's CPU time per request",
                outcome.load_micros(),
                Unit::Micros,
            );
            cost_of(&outcome)
        };
        self.note_request("Request", &cost);
        Ok(())
    }

    pub(super) async fn search_rate(&mut self) -> Result<()> {
        let ((mut low, mut high), mut found) = (SEARCHED_RATES, None);
        for _ in 0..SEARCH_STEPS {
            let rate = ((low * high).sqrt() / 10.0).round() * 10.0;
            let (is_sustained, seen) = match self.kubernetes_load(rate as u32).await {
                Ok(it) => (
                    it.p50_us <= UNQUEUED_P50_US_MAX
                        && it.per_second() >= rate * SUSTAINED_SHARE_MIN,
                    format!(
                        "{:.0}/s completed, p50 {:.1} ms",
                        it.per_second(),
                        it.p50_us / 1e3
                    ),
                ),
                // An overloaded cluster fails requests.
                Err(error) => (false, format!("{error:#}")),
            };
            self.progress.print(&format!("  {rate}/s offered: {seen}"));
            match is_sustained {
                true => (low, found) = (rate, Some(rate)),
                false => high = rate,
            }
        }
        // A smoke test must also pass on a busy machine.
        let found = found.or(self.sizes.is_quick.then_some(low));
        let rate = found.with_context(|| {
            format!("etcd has a queue even at {high} requests a second; use a faster machine")
        })?;
        self.note("Highest rate without a queue", rate, Unit::Rate);
        Ok(())
    }

    pub(super) async fn each_zone(&mut self) -> Result<()> {
        const GET: &str = "Get at a follower";
        if self.column == Column::Limit {
            let put = self
                .bare(&[Request::Write(PACED_BYTES)], 100, ROUND_TRIP)
                .await?;
            let get = self
                .bare(&[Request::Read(PACED_BYTES)], 100, ROUND_TRIP)
                .await?;
            for role in ROLES {
                self.note_quantiles(&format!("Put at {role}"), &put);
            }
            self.note_quantiles(GET, &get);
            return Ok(());
        }
        let mut cluster = Cluster::start(ClusterSettings {
            has_proxies: true,
            ..self.settings(3)
        })
        .await?;
        cluster.network()?.set_all(Link::Shaped(Shape {
            delay: ROUND_TRIP / 2,
            is_precise: true,
            ..Shape::default()
        }));
        let size = format!(
            "-keys=1000 -value-bytes={PACED_BYTES} -rate=300 {}",
            self.durations(1)
        );
        let mut urls = cluster.endpoints();
        self.fill(&urls[0], &size).await?;
        let mut leader = None;
        for (index, member) in cluster.members().iter().enumerate() {
            if member.read_metric("etcd_server_is_leader").await? > 0.0 {
                leader = Some(index);
            }
        }
        urls.rotate_left(leader.context("no member leads")?);
        for (role, url) in ROLES.iter().zip(&urls) {
            let outcome = self.load(url, "paced-put", &size).await?;
            self.note_quantiles(&format!("Put at {role}"), &cost_of(&outcome));
        }
        let outcome = self.load(&urls[1], "paced-get", &size).await?;
        self.note_quantiles(GET, &cost_of(&outcome));
        Ok(())
    }

    async fn kubernetes_load(&self, rate: u32) -> Result<Outcome> {
        let (_cluster, servers) = self.start_pinned().await?;
        let options = format!(
            "-rate={rate} -pods={} {}",
            self.sizes.pods,
            self.durations(2)
        );
        self.load_pinned(&servers, "kubernetes", &options).await
    }

    async fn put_on_floor(&self, options: &str) -> Result<Outcome> {
        let (cores, log) = (
            Cores::split(1)?,
            tempfile::NamedTempFile::new_in(self.programs.directory())?,
        );
        let (mut urls, mut processes) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            let address = format!("127.0.0.1:{}", free_port());
            // This path also works after a build has replaced the file.
            let mut command = Command::new(format!("/proc/{}/exe", std::process::id()));
            let start =
                async { Process::start("floor", command.args(["floor", &address]), log.path()) };
            processes.push(cores.on(cores.servers, start).await?);
            urls.push(format!("http://{address}"));
        }
        wait_until_listening(&urls).await?;
        let servers = (urls, processes.iter().map(Process::id).collect());
        self.load_pinned(&servers, "put", options).await
    }

    async fn bare(&self, mix: &[Request], rate: u32, round_trip: Duration) -> Result<Cost> {
        let cores = Cores::split(1)?;
        let cluster = BareCluster {
            directory: self.programs.directory(),
            cores: cores.servers,
            mix,
            count: rate * self.sizes.seconds as u32 / 2,
            interval: Duration::from_secs(1) / rate,
            round_trip,
        };
        cores.on(cores.load, async { cluster.run() }).await
    }

    /// Starts three members that share one core.
    async fn start_pinned(&self) -> Result<(Cluster, Servers)> {
        let cores = Cores::split(1)?;
        let cluster = cores
            .on(cores.servers, Cluster::start(self.settings(3)))
            .await?;
        let servers = (cluster.endpoints(), cluster.process_ids());
        Ok((cluster, servers))
    }

    /// Runs a load on the other cores.
    async fn load_pinned(
        &self,
        (urls, ids): &Servers,
        workload: &str,
        options: &str,
    ) -> Result<Outcome> {
        let (cores, ids) = (
            Cores::split(1)?,
            Vec::from_iter(ids.iter().map(u32::to_string)),
        );
        let options = format!(
            "-pids={} -connections=3 {} {options}",
            ids.join(","),
            self.durations(1)
        );
        cores
            .on(cores.load, self.load(&urls.join(","), workload, &options))
            .await
    }

    /// Returns the options for a multiple of the usual warm-up and measured time.
    fn durations(&self, factor: u64) -> String {
        let warm_up = self.pause(Duration::from_secs(factor)).as_millis();
        format!(
            "-warm-up={warm_up}ms -measured={}s",
            self.sizes.seconds * factor
        )
    }

    fn note_saturated(&mut self, title: &str, outcome: &Outcome) {
        self.note(
            &format!("{title} per second"),
            outcome.per_second(),
            Unit::Rate,
        );
        self.note(
            &format!("{title}: CPU time"),
            outcome.server_micros(),
            Unit::Micros,
        );
        self.note(&format!("{title}: p99"), outcome.p99_us / 1e3, Unit::Millis);
    }

    fn note_request(&mut self, title: &str, cost: &Cost) {
        self.note(&format!("{title}: CPU time"), cost.cpu_us, Unit::Micros);
        self.note(
            &format!("{title}: context switches"),
            cost.switches,
            Unit::Number,
        );
        self.note_quantiles(title, cost);
    }

    fn note_quantiles(&mut self, title: &str, cost: &Cost) {
        self.note(&format!("{title}: p50"), cost.p50_us / 1e3, Unit::Millis);
        self.note(&format!("{title}: p99"), cost.p99_us / 1e3, Unit::Millis);
    }
}

fn cost_of(outcome: &Outcome) -> Cost {
    Cost {
        cpu_us: outcome.server_micros(),
        switches: outcome.switches(),
        p50_us: outcome.p50_us,
        p99_us: outcome.p99_us,
    }
}
