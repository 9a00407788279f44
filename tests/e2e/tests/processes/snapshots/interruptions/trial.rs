//! An import into three members whose sender runs in the test, so that a fault can meet a chosen step.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_client::LeaseStatus;
use raftery_e2e::bare::{Cluster, Node};
use raftery_etcd_file::{FileError, Record};
use raftery_import::{Description, Ending, Options, Prepared, RecordSource, Sender, Stopped};
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::{Progress, Stage, StepRequest};
use tonic::Status;
use tonic::transport::Channel;

use crate::data_directory::tree;
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::{write_large, write_random};
use crate::snapshots::view::View;
use crate::snapshots::{TIMEOUT, channel, start_waiting};

/// The value of the newest key.
const MARK: &str = "7Qk2vXw9LmZ4pRt8bNc1Hs6Jd3Fg5YaE";
const PROBE_PERIOD: Duration = Duration::from_millis(200);

/// A snapshot of etcd with leases, and its contents.
pub(super) struct Saved {
    pub(super) file: PathBuf,
    view: View,
    _source: Cluster,
}

impl Saved {
    pub(super) async fn new(large_values: usize) -> Result<Self> {
        let etcd = Etcd::pinned()?;
        let mut source = etcd.single(None).await?;
        let (node, file) = (&source.nodes[0], source.directory().join("snapshot.db"));
        write_random(node, 1).await?;
        write_large(node, "large", large_values).await?;
        let mut client = node.client().await?;
        client.lease_grant(3_600, None).await?;
        client.put("mark", MARK, None).await?;
        etcd.save(node, &file).await?;
        let view = View::of(node).await?;
        source.nodes[0].kill()?;
        Ok(Self {
            file,
            view,
            _source: source,
        })
    }

    /// Waits until all members serve, and compares their hashes, revisions and leases with etcd's.
    pub(super) async fn check(&self, cluster: &mut Cluster) -> Result<()> {
        cluster.wait_until_all_ready(TIMEOUT).await?;
        self.view.digest.check(&cluster.nodes).await?;
        for node in &cluster.nodes {
            let found = node.client().await?.leases().await?;
            let ids = BTreeSet::from_iter(found.leases().iter().map(LeaseStatus::id));
            ensure!(
                ids.iter().eq(self.view.leases.keys()),
                "{} has {ids:?}",
                node.name
            );
        }
        Ok(())
    }
}

/// A file that can pass for a stream, which is described only at its end.
struct Source {
    file: Prepared,
    is_stream: bool,
}

impl RecordSource for Source {
    type Error = FileError;

    fn stage(&self) -> Stage {
        self.file.stage()
    }

    fn description(&self) -> Option<Description> {
        self.file.description().filter(|_| !self.is_stream)
    }

    fn read(
        &self,
        push: &mut dyn FnMut(Record) -> Result<(), Stopped>,
    ) -> Result<Ending, FileError> {
        self.file.read(push)
    }
}

/// The clients of a cluster that imports.
pub(super) struct Trial<'a> {
    saved: &'a Saved,
    source: Arc<Source>,
    members: Vec<Channel>,
    /// Rises after each failure, and selects the member.
    turn: Cell<usize>,
    pub(super) last_error: RefCell<String>,
}

impl<'a> Trial<'a> {
    pub(super) async fn start(
        saved: &'a Saved,
        cluster: &mut Cluster,
        is_stream: bool,
    ) -> Result<Self> {
        let file = Prepared::open(&saved.file, Options::default(), |_, _| {})?;
        start_waiting(cluster).await?;
        Ok(Self {
            saved,
            source: Arc::new(Source { file, is_stream }),
            members: cluster.nodes.iter().map(channel).collect::<Result<_>>()?,
            turn: Cell::new(0),
            last_error: RefCell::default(),
        })
    }

    /// Runs a new sender until the import is finished.
    pub(super) async fn send(
        &self,
        call: impl AsyncFn(StepRequest) -> Result<Progress, Status>,
    ) -> Result<()> {
        let mut sender = Sender::new(Arc::clone(&self.source), |request| call(request), |_| {});
        Box::pin(sender.send()).await?;
        Ok(())
    }

    pub(super) async fn step(&self, request: StepRequest) -> Result<Progress, Status> {
        let member = self.members[self.turn.get() % self.members.len()].clone();
        let response = ImportClient::new(member).step(request).await;
        response
            .map(tonic::Response::into_inner)
            .inspect_err(|status| {
                self.last_error.replace(status.message().to_owned());
                self.turn.set(self.turn.get() + 1);
            })
    }

    /// Fails if a member serves a part of the data during `work`.
    pub(super) async fn watched(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let watch = async {
            loop {
                self.count_serving().await?;
                tokio::time::sleep(PROBE_PERIOD).await;
            }
        };
        let ended = tokio::select! {
            ended = Box::pin(work) => ended,
            failed = watch => failed,
        };
        ended.with_context(|| format!("the last failed step: {:?}", self.last_error.borrow()))
    }

    /// Returns how many members answer a serializable read. Each of them must have all data.
    pub(super) async fn count_serving(&self) -> Result<usize> {
        let all = Bytes::from_static(&[0]);
        let request = RangeRequest {
            key: all.clone(),
            range_end: all,
            serializable: true,
            count_only: true,
            ..RangeRequest::default()
        };
        let (view, mut serving) = (&self.saved.view, 0);
        for member in &self.members {
            if let Ok(response) = KvClient::new(member.clone()).range(request.clone()).await {
                let found = response.into_inner();
                let found = (
                    found.header.unwrap_or_default().revision,
                    found.count as usize,
                );
                ensure!(
                    found == (view.digest.revision, view.keys().len()),
                    "a member has served partial data: {found:?}"
                );
                serving += 1;
            }
        }
        Ok(serving)
    }
}

/// Returns true if the newest imported value is in the member's WAL.
pub(super) fn has_data_in_wal(node: &Node) -> Result<bool> {
    let mut search = std::process::Command::new("grep");
    search.args(["-rqF", MARK]).arg(node.data.join("wal"));
    match search.env("LC_ALL", "C").status()?.code() {
        Some(code @ (0 | 1)) => Ok(code == 0),
        _ => bail!("cannot search the WAL among {:?}", tree(&node.data)?.keys()),
    }
}
