//! `train`: runs the usual work on a build that records a profile for the compiler. The compiler makes what the
//! profile lacks small instead of fast.

use std::io::Write;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::ValueEnum;
use raftery_proto::etcdserverpb::{self as pb, CompactionRequest};
use raftery_tls::Tls;
use tempfile::NamedTempFile;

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
const PACED_STEPS: usize = 200;
const PACED_PAUSE: Duration = Duration::from_millis(5);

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
        let paced = futures::future::try_join_all(endpoints.iter().map(|url| send_paced(url, tls)));
        // An election on a busy machine can fail a request, which must not fail a build.
        if let Err(error) = paced.await {
            progress.print(&format!("the paced load ended early: {error:#}"));
        }
        let snapshot = save_snapshot(&programs, &endpoints[0], tls).await?;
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
        let import = format!("--import-file={}", snapshot.path().display());
        let restored = programs
            .start(System::Raftery, 3, &[threads, &import], None)
            .await?;
        restored.stop().await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Sends requests like those of kube-apiserver, with pauses in which the members' threads go to sleep.
async fn send_paced(url: &str, tls: Option<&Tls>) -> Result<()> {
    let mut connection = Connection::open(url, tls).await?;
    let key = bytes::Bytes::from(format!("/registry/pods/{url}"));
    let create = pb::WatchCreateRequest {
        key: key.clone(),
        prev_kv: true,
        ..Default::default()
    };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let mut events = connection
        .watch(&pb::WatchRequest { request_union })
        .await?;
    events.next::<pb::WatchResponse>().await?;
    let lease = connection
        .grant(&pb::LeaseGrantRequest { ttl: 3_600, id: 0 })
        .await?
        .id;
    let renewal = pb::LeaseKeepAliveRequest { id: lease };
    let mut renewals = connection.keep_alive(&renewal).await?;
    for step in 0..PACED_STEPS {
        renewals.next::<pb::LeaseKeepAliveResponse>().await?;
        tokio::time::sleep(PACED_PAUSE).await;
        let found = connection
            .range(&pb::RangeRequest {
                key: key.clone(),
                ..Default::default()
            })
            .await?;
        let revision = found.kvs.first().map_or(0, |it| it.mod_revision);
        let unchanged = pb::Compare {
            key: key.clone(),
            target: pb::compare::CompareTarget::Mod.into(),
            target_union: Some(pb::compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        // Objects have 1 to 8 KiB, and compress to about half.
        let mut value = vec![0; (1 + step % 8) << 10];
        value.chunks_mut(64).step_by(2).for_each(fastrand::fill);
        let put = pb::PutRequest {
            key: key.clone(),
            value: value.into(),
            lease: if step % 8 == 0 { lease } else { 0 },
            ..Default::default()
        };
        let request = Some(pb::request_op::Request::RequestPut(put));
        let update = pb::TxnRequest {
            compare: vec![unchanged],
            success: vec![pb::RequestOp { request }],
            failure: Vec::new(),
        };
        ensure!(
            connection.txn(&update).await?.succeeded,
            "an update at {url} had a conflict"
        );
        events.next::<pb::WatchResponse>().await?;
        tokio::time::sleep(PACED_PAUSE).await;
        renewals.send(&renewal)?;
    }
    Ok(())
}

async fn save_snapshot(programs: &Programs, url: &str, tls: Option<&Tls>) -> Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(programs.directory())?;
    let mut connection = Connection::open(url, tls).await?;
    let mut parts = connection.snapshot().await?;
    while let Some(part) = parts.next::<pb::SnapshotResponse>().await? {
        file.write_all(&part.blob)?;
    }
    Ok(file)
}
