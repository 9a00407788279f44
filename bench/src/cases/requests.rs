//! The cases that measure the rate, the latency and the cost of requests from Go's client.

use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use raftery_rig::ports::free_port;
use raftery_rig::process::Process;
use raftery_rig::proxy::{Link, Shape};

use super::bare::{BareCluster, Cost, Request, SMALL_BYTES};
use super::trial::{Trial, wait_until_listening};
use crate::case::Column;
use crate::certificates::Certificates;
use crate::cluster::{Cluster, ClusterSettings};
use crate::cores::Cores;
use crate::go_load::Outcome;
use crate::readings::Unit;

const PACED_RATE: u32 = 400;
const PACED_BYTES: usize = 1_500;
const ROUND_TRIP: Duration = Duration::from_millis(6);
const ROLES: [&str; 3] = ["the leader", "the first follower", "the second follower"];

/// The client URLs and the process IDs of the servers.
type Servers = (Vec<String>, Vec<u32>);

impl Trial<'_> {
    pub(super) async fn saturated(&mut self) -> Result<()> {
        let size = self.saturated_size();
        if self.column == Column::Limit {
            let outcome = self.put_on_floor(&size).await?;
            self.note_saturated("Puts", &outcome);
            return Ok(());
        }
        let (_cluster, servers) = self.saturate_with_puts("Puts").await?;
        let gets = self.load_pinned(&servers, "get", &size).await?;
        self.note_saturated("Linearizable gets", &gets);
        let events = self.load_pinned(&servers, "watch", &size).await?;
        self.note("Watch events per second", events.per_second(), Unit::Rate);
        Ok(())
    }

    pub(super) async fn tls(&mut self) -> Result<()> {
        self.programs.certificates = Some(Certificates::create(self.programs.directory())?);
        self.saturate_with_puts("Puts with mutual TLS")
            .await
            .map(drop)
    }

    fn saturated_size(&self) -> String {
        format!("-keys={} -connections=16", self.keys(100_000))
    }

    /// Both rows of saturated puts come from here, so that they differ only in TLS.
    async fn saturate_with_puts(&mut self, title: &str) -> Result<(Cluster, Servers)> {
        let mut options = self.saturated_size();
        if let Some(certificates) = &self.programs.certificates {
            options += &format!(" {}", certificates.client_arguments.join(" "));
        }
        let (cluster, servers) = self.start_pinned().await?;
        self.fill(&servers.0[0], &options).await?;
        let outcome = self.load_pinned(&servers, "put", &options).await?;
        self.note_saturated(title, &outcome);
        Ok((cluster, servers))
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
                let cost = self.bare(request, PACED_RATE, Duration::ZERO).await?;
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

    pub(super) async fn each_zone(&mut self) -> Result<()> {
        const GET: &str = "Get at a follower";
        if self.column == Column::Limit {
            let put = self
                .bare(Request::Write(PACED_BYTES), 100, ROUND_TRIP)
                .await?;
            let get = self
                .bare(Request::Read(PACED_BYTES), 100, ROUND_TRIP)
                .await?;
            for role in ROLES {
                self.note_quantiles(&format!("Put at {role}"), &put);
            }
            self.note_quantiles(GET, &get);
            return Ok(());
        }
        let cluster = Cluster::start(ClusterSettings {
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
            self.durations()
        );
        let mut urls = cluster.endpoints();
        self.fill(&urls[0], &size).await?;
        urls.rotate_left(cluster.leader_and_ids().await?.0);
        for (role, url) in ROLES.iter().zip(&urls) {
            let outcome = self.load(url, "paced-put", &size).await?;
            self.note_quantiles(&format!("Put at {role}"), &cost_of(&outcome));
        }
        let outcome = self.load(&urls[1], "paced-get", &size).await?;
        self.note_quantiles(GET, &cost_of(&outcome));
        Ok(())
    }

    async fn put_on_floor(&self, options: &str) -> Result<Outcome> {
        let (cores, log) = (
            Cores::split()?,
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

    async fn bare(&self, request: Request, rate: u32, round_trip: Duration) -> Result<Cost> {
        let cores = Cores::split()?;
        let cluster = BareCluster {
            directory: self.programs.directory(),
            cores: cores.servers,
            request,
            count: rate * self.sizes.seconds as u32 / 2,
            interval: Duration::from_secs(1) / rate,
            round_trip,
        };
        cores.on(cores.load, async { cluster.run() }).await
    }

    /// Starts three members that share one core.
    async fn start_pinned(&self) -> Result<(Cluster, Servers)> {
        let cores = Cores::split()?;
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
            Cores::split()?,
            Vec::from_iter(ids.iter().map(u32::to_string)),
        );
        let options = format!(
            "-pids={} -connections=3 {} {options}",
            ids.join(","),
            self.durations()
        );
        cores
            .on(cores.load, self.load(&urls.join(","), workload, &options))
            .await
    }

    fn durations(&self) -> String {
        let warm_up = self.sizes.pause(Duration::from_secs(1)).as_millis();
        format!("-warm-up={warm_up}ms -measured={}s", self.sizes.seconds)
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
