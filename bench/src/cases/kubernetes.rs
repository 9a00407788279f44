//! The cases with the objects of a large Kubernetes.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_rig::api_server::{self, Access};
use raftery_rig::process::Process;

use super::trial::Trial;
use crate::certificates::Certificates;
use crate::cores::Cores;
use crate::nodes::SHORT_COMPACTION_SHARE;
use crate::nodes::result::{Mix, Parameters};
use crate::nodes::trial::Setup;
use crate::programs::tool;
use crate::readings::Unit;
use crate::wire::Connection;

const POD_BYTES: u64 = 20_000;
/// After so many random updates for each pod, rewrites free as much as is written.
const AGEING_UPDATES: u32 = 3;
/// The writes a second that one node causes: its Lease, its status, and five for a Pod with four Events.
const NODE_WRITES: f64 = 1.0 / 10.0 + 1.0 / 300.0 + 9.0 / 100.0;
const MIB: f64 = (1 << 20) as f64;

impl Trial<'_> {
    pub(super) async fn nodes(&mut self) -> Result<()> {
        self.programs.certificates = Some(Certificates::create(self.programs.directory())?);
        let setup = Setup {
            programs: &self.programs,
            go_load: self.programs.go_load(None)?,
            raftery: Some(self.programs.raftery(self.cli.as_deref())?),
            cores: Cores::split(1)?,
            progress: self.progress,
            gives_up: false,
        };
        let seconds = 2.0 * self.sizes.seconds as f64;
        let parameters = Parameters {
            system: self.system,
            nodes: (f64::from(self.sizes.rate.unwrap_or(300)) / NODE_WRITES) as u32,
            mix: Mix::Full,
            members: 3,
            seconds,
            compact_every_seconds: seconds * SHORT_COMPACTION_SHARE,
            has_faults: false,
        };
        let result = setup.run(parameters).await?;
        let (load, usage) = (result.load, result.usage);
        ensure!(load.first_error.is_empty(), "{}", load.first_error);
        self.note("Share of a core", usage.cores * 100.0, Unit::Percent);
        self.note("Memory", usage.memory_bytes / MIB, Unit::Mebibytes);
        self.note("Write: p50", load.write_p50_ms, Unit::Millis);
        self.note("Write: p99", load.write_p99_ms, Unit::Millis);
        self.note("Watch lag: p99", load.watch_lag_p99_ms, Unit::Millis);
        Ok(())
    }

    /// Returns the options for pods that take half of `--megabytes`. Their history takes the other half.
    pub(super) fn large_pods(&self) -> String {
        format!(
            "-keys={} -value-bytes={POD_BYTES}",
            self.megabytes * 500_000 / POD_BYTES
        )
    }

    pub(super) async fn large_data(&mut self) -> Result<()> {
        self.ensure_room(200)?;
        let mut cluster = self.start(1, None).await?;
        let (url, pods) = (&cluster.endpoints()[0], self.large_pods());
        self.load(
            url,
            "large-fill",
            &format!("{pods} -updates={AGEING_UPDATES}"),
        )
        .await?;
        let (seconds, _limits) = self.reboot(&mut cluster).await?;
        self.note("cold start", seconds, Unit::Seconds);
        let (minutes, id) = (self.sizes.minutes, cluster.process_ids()[0]);
        let options = format!("{pods} -rate=300 -connections=3 -measured={minutes}m -pids={id}");
        let watch_sizes = async {
            let mut peaks = [(0.0_f64, 0.0_f64); 3];
            for (files, memory) in &mut peaks {
                for _ in 0..minutes * 4 {
                    tokio::time::sleep(Duration::from_secs(5)).await;
                    *files = files.max(file_bytes(cluster.directory()) as f64 / 1e9);
                    *memory = memory.max(cluster.resident_bytes()? as f64 / MIB);
                }
                (self.progress).print(&format!(
                    "  a third is over: {files:.1} GB, {memory:.0} MiB"
                ));
            }
            Ok(peaks)
        };
        let (outcome, peaks) =
            tokio::try_join!(self.load(url, "large-kubernetes", &options), watch_sizes)?;
        self.note_latency("calls", &outcome);
        self.note("CPU time of a call", outcome.server_micros(), Unit::Micros);
        for (third, (files, memory)) in ["first", "second", "last"].iter().zip(peaks) {
            self.note(
                &format!("peak of the files in the {third} third"),
                files,
                Unit::Gigabytes,
            );
            self.note(
                &format!("peak of memory in the {third} third"),
                memory,
                Unit::Mebibytes,
            );
        }
        Ok(())
    }

    pub(super) async fn api_server(&mut self) -> Result<()> {
        let cluster = self.start(3, None).await?;
        let (urls, directory) = (cluster.endpoints(), cluster.directory().join("api"));
        let (
            mut command,
            Access {
                url,
                token,
                ca_file,
            },
        ) = api_server::prepare(&tool("kube-apiserver")?, &directory, &urls).await?;
        command.arg("--disable-admission-plugins=ServiceAccount");
        // On a machine of its own, it would take no time from the members.
        let mut niced = std::process::Command::new("nice");
        niced
            .arg("-n19")
            .arg(command.get_program())
            .args(command.get_args());
        let _server = Process::start("kube-apiserver", &niced, &directory.join("log"))?;
        let ids = Vec::from_iter(cluster.process_ids().iter().map(u32::to_string)).join(",");
        let options = format!(
            "-api-url={url} -api-token={token} -api-ca-file={} -keys={} -pids={ids} -connections=3 -rate=50 -warm-up=5s -measured=30s",
            ca_file.display(),
            self.sizes.pods
        );
        let outcome = self.load(&urls.join(","), "api-server", &options).await?;
        self.note(
            "time between writes (offered 1.70 ms)",
            1e3 / outcome.per_second(),
            Unit::Millis,
        );
        self.note(
            "members' CPU time for a write",
            outcome.server_micros(),
            Unit::Micros,
        );
        self.note(
            "members' memory",
            cluster.resident_bytes()? as f64 / MIB,
            Unit::Mebibytes,
        );
        self.note_latency("puts beside it", &outcome);
        if self.system.is_raftery() {
            self.try_compression(&urls[0]).await?;
        }
        Ok(())
    }

    /// Measures what the store's packing gives and costs for a pod.
    async fn try_compression(&mut self, url: &str) -> Result<()> {
        let request = RangeRequest {
            key: "/registry/pods/".into(),
            range_end: "/registry/pods0".into(),
            limit: 1_000,
            ..RangeRequest::default()
        };
        let pods = Connection::open(url, None)
            .await?
            .range(&request)
            .await?
            .kvs;
        ensure!(!pods.is_empty(), "the store has no pods");
        let (began, mut bytes, mut packed_bytes) = (Instant::now(), 0, 0);
        for pod in &pods {
            let packed = lz4_flex::block::compress(&pod.value);
            packed_bytes += packed.len();
            bytes += lz4_flex::block::decompress(&packed, pod.value.len())?.len();
        }
        let (took, count) = (began.elapsed().as_secs_f64(), pods.len() as f64);
        self.note("a pod", bytes as f64 / 1e3 / count, Unit::Kilobytes);
        self.note(
            "the same packed",
            packed_bytes as f64 / 1e3 / count,
            Unit::Kilobytes,
        );
        self.note("packing and unpacking it", took * 1e6 / count, Unit::Micros);
        Ok(())
    }
}

/// A file that is deleted meanwhile counts as empty.
pub(super) fn file_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|it| file_bytes(&it.path())).sum(),
        Err(_) => path.metadata().map_or(0, |it| it.len()),
    }
}
