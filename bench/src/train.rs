//! `train`: runs the usual work on a build that records a profile for the compiler. The compiler makes what the
//! profile lacks small instead of fast.

use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use raftery_proto::etcdserverpb::CompactionRequest;

use crate::certificates::Certificates;
use crate::cli::ProgramPaths;
use crate::cluster::System;
use crate::keys::Keys;
use crate::load::{LoadGenerator, RunSettings};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::wire::Connection;
use crate::workload::Workload;

const KEY_COUNT: usize = 20_000;
const CONNECTIONS: usize = 15;
const WORKLOAD_TIME: Duration = Duration::from_secs(1);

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
        let (endpoints, keys) = (
            cluster.endpoints(),
            Rc::new(Keys::new(KEY_COUNT, value_bytes)),
        );
        let tls = programs.certificates.as_ref().map(|all| &all.client);
        let load = LoadGenerator::connect(&endpoints, tls, CONNECTIONS, keys).await?;
        load.fill().await?;
        for &workload in Workload::value_variants() {
            let plan = RunSettings {
                workload,
                callers: workload.default_callers(),
                warm_up: Duration::ZERO,
                measured: WORKLOAD_TIME,
            };
            let outcome = load.run(plan, &[]).await?;
            ensure!(
                outcome.operations > 0,
                "{workload}: {}",
                outcome.problems().join("; ")
            );
        }
        let mut connection = Connection::open(&endpoints[0], tls).await?;
        let revision = connection
            .status()
            .await?
            .header
            .unwrap_or_default()
            .revision;
        connection
            .compact(&CompactionRequest {
                revision,
                physical: true,
            })
            .await?;
        cluster.restart_follower().await?;
        // A member writes its profile when it exits.
        cluster.stop().await?;
    }
    Ok(ExitCode::SUCCESS)
}
