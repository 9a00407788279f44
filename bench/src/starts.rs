//! `starts`: the time of a start, and the memory after it, as the keys grow.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::future::try_join_all;
use raftery_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};

use crate::cli::StartsArgs;
use crate::cluster::{Cluster, ClusterSettings, System};
use crate::figures::{FigureKind, Spread, format_with_thousands};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::wire::Connection;

const PUTS_PER_TXN: u64 = 128;
const WRITERS: u64 = 8;
const VALUE: Bytes = Bytes::from_static(&[b'v'; 100]);
/// The allocator keeps freed memory for a moment.
const SETTLE_TIME: Duration = Duration::from_secs(2);

pub(crate) async fn starts(args: StartsArgs) -> Result<ExitCode> {
    let (progress, programs) = (Progress::start(), Programs::new(args.paths)?);
    let own = ("this build", programs.of(System::Raftery)?);
    let baseline = args.baseline.map(|program| ("baseline", program));
    for keys in args.keys {
        for (name, program) in [&own].into_iter().chain(&baseline) {
            let subject = format!("{name}, {} keys", format_with_thousands(keys));
            progress.print(&format!("{subject}: writing"));
            let mut cluster = filled(program, programs.directory(), keys).await?;
            let (mut seconds, mut bytes) = (Vec::new(), Vec::new());
            for _ in 0..args.rounds {
                seconds.push(cluster.restart(0).await?.as_secs_f64());
                tokio::time::sleep(SETTLE_TIME).await;
                bytes.push(cluster.resident_bytes()? as f64);
            }
            let show = |values: &[f64], kind: FigureKind| {
                let spread = Spread::of(values).context("no round has run");
                spread.map(|spread| spread.show(|value| kind.show(value)))
            };
            let (time, memory) = (
                show(&seconds, FigureKind::Restart)?,
                show(&bytes, FigureKind::Memory)?,
            );
            println!("{subject}: start {time}, memory {memory}");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Starts a single member, and writes keys with names like those of pods, in no order.
async fn filled(program: &Path, parent: &Path, keys: u64) -> Result<Cluster> {
    let settings = ClusterSettings {
        system: System::Raftery,
        program,
        members: 1,
        parent,
        arguments: &[],
        slowfs: None,
        has_proxies: false,
        certificates: None,
    };
    let cluster = Cluster::start(settings).await?;
    let connection = Connection::open(&cluster.endpoints()[0], None).await?;
    let write = async |writer: u64| {
        let mut connection = connection.clone();
        for first in (writer * PUTS_PER_TXN..keys).step_by((WRITERS * PUTS_PER_TXN) as usize) {
            let txn = TxnRequest {
                success: (first..keys.min(first + PUTS_PER_TXN)).map(put).collect(),
                ..Default::default()
            };
            connection
                .txn(&txn)
                .await
                .context("cannot write the keys")?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..WRITERS).map(write)).await?;
    Ok(cluster)
}

fn put(number: u64) -> RequestOp {
    // An odd factor gives each number another name.
    let name = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let request = PutRequest {
        key: format!("/registry/pods/namespace-{}/{name:016x}", name % 1_000).into(),
        value: VALUE,
        ..Default::default()
    };
    RequestOp {
        request: Some(request_op::Request::RequestPut(request)),
    }
}
