//! `train`: runs the usual work on a build that records a profile for the compiler. The compiler makes what the
//! profile lacks small instead of fast.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_proto::etcdserverpb::CompactionRequest;
use raftery_rig::wait;
use tempfile::NamedTempFile;

use crate::certificates::Certificates;
use crate::cli::ProgramPaths;
use crate::cluster::{Cluster, System};
use crate::go_load::{self, Outcome};
use crate::programs::Programs;
use crate::progress::Progress;

/// The workloads of the load generator with their callers. Each runs for a second. The paced ones have pauses in which
/// the members' threads go to sleep.
const WORKLOADS: [(&str, u32); 15] = [
    ("paced-update", 1),
    ("paced-get", 1),
    ("paced-keep-alive", 1),
    ("put", 256),
    ("get", 256),
    ("serializable-get", 256),
    ("mix", 256),
    ("update", 256),
    ("put", 1),
    ("list", 1),
    ("list-pages", 1),
    ("list-stream", 1),
    ("grant", 256),
    ("keep-alive", 256),
    ("watch", 16),
];
/// An election on a busy machine can fail a step, which must not fail a build. So steps are repeated for this long.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) async fn train(paths: ProgramPaths) -> Result<ExitCode> {
    let (progress, mut programs) = (Progress::start(), Programs::new(paths)?);
    for (has_tls, value_bytes, threads) in [
        (false, 256, "--runtime-threads=1"),
        (true, 2_048, "--runtime-threads=4"),
    ] {
        progress.print(&format!(
            "training with values of {value_bytes} bytes and {threads}"
        ));
        if has_tls {
            programs.certificates = Some(Certificates::create(programs.directory())?);
        }
        let mut cluster = programs.start(System::Raftery, 3, &[threads], None).await?;
        let snapshot = NamedTempFile::new_in(programs.directory())?;
        let options = [
            format!("-value-bytes={value_bytes}"),
            format!("-snapshot-file={}", snapshot.path().display()),
        ];
        for workload in ["fill", "snapshot"] {
            let run = async || load(&programs, &cluster, workload, 1, &options).await;
            wait::until(&format!("{workload} succeeds"), STEP_TIMEOUT, run).await?;
        }
        for (workload, callers) in WORKLOADS {
            let run = async || {
                let outcome = load(&programs, &cluster, workload, callers, &options).await?;
                for problem in outcome.problems() {
                    progress.print(&format!("{workload}: {problem}"));
                }
                ensure!(outcome.p50_us > 0.0, "no request succeeded");
                Ok(())
            };
            wait::until(&format!("{workload} succeeds"), STEP_TIMEOUT, run).await?;
        }
        let mut connection = cluster.members()[0].connect().await?;
        let header = connection.status().await?.header.unwrap_or_default();
        let compaction = CompactionRequest {
            revision: header.revision,
            physical: true,
        };
        connection.compact(&compaction).await?;
        cluster.restart_follower().await?;
        // A member writes its profile when it exits.
        cluster.stop().await?;
        let import = format!("--import-file={}", snapshot.path().display());
        let restored = programs
            .start(System::Raftery, 3, &[threads, &import], None)
            .await?;
        restored.stop().await?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn load(
    programs: &Programs,
    cluster: &Cluster,
    workload: &str,
    callers: u32,
    options: &[String],
) -> Result<Outcome> {
    let mut arguments = vec![
        format!("-endpoints={}", cluster.endpoints().join(",")),
        format!("-workload={workload}"),
        format!("-callers={callers}"),
    ];
    arguments.extend(
        [
            "-keys=20000",
            "-connections=15",
            "-rate=400",
            "-warm-up=0s",
            "-measured=1s",
        ]
        .map(String::from),
    );
    arguments.extend_from_slice(options);
    if let Some(certificates) = &programs.certificates {
        arguments.extend_from_slice(&certificates.client_arguments);
    }
    go_load::execute(&programs.go_load()?, &arguments).await
}
