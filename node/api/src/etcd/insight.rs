//! Raftery's service for the console.

mod counters;
mod history;
mod ledger;
mod member;
mod recorder;
mod verdicts;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raftery_proto::insight as pb;
use raftery_proto::insight::insight_server::Insight;
use raftery_replica::accounts::{ClientName, Statement};
use raftery_replica::handle::Handle;
use raftery_replica::metrics::Histogram;
use raftery_store::Usage;
use tonic::{Request, Response, Status};

use self::recorder::Recorder;
use self::verdicts::RecentVerdicts;
use super::large::respond;
use super::{client_of, open};
use crate::journal::Journal;
use crate::server::tls::NodeTls;
use crate::server::unread::UnreadAnswers;

/// The most children, keys, versions, locks or lagging streams in an answer.
const ITEMS_MAX: usize = 200;
/// A list of keys ends before it exceeds this size, unless it has only one.
const KEY_BYTES_MAX: usize = 2 << 20;
/// The keys of watchers are cut to this length.
const WATCHED_KEY_BYTES_MAX: usize = 256;
const CLIENTS_MAX: usize = 50;
/// Enough for the holders and the listed waiters of all locks in an answer.
const RENEWERS_MAX: usize = 11 * ITEMS_MAX;
/// If nobody has asked for the clients lately, their rates are measured for this time.
const RATES_PERIOD: Duration = Duration::from_millis(500);

pub(super) struct InsightService(pub(super) UnreadAnswers, pub(super) Sources);

/// The facts about a node that its [`Handle`] lacks.
pub(crate) struct Sources {
    tls: NodeTls,
    recorder: Arc<Recorder>,
    verdicts: Arc<RecentVerdicts>,
}

impl Sources {
    /// Begins to record the requests that `durations` count.
    pub(crate) fn start(
        handle: &Handle,
        tls: NodeTls,
        journal: &Arc<Journal>,
        durations: impl Iterator<Item = Histogram>,
    ) -> Self {
        let recorder = Recorder::start(handle.clone(), Arc::clone(journal), durations);
        let verdicts = RecentVerdicts::start(handle.clone());
        Self {
            tls,
            recorder,
            verdicts,
        }
    }
}

#[tonic::async_trait]
impl Insight for InsightService {
    #[inline]
    async fn member(
        &self,
        request: Request<pb::MemberRequest>,
    ) -> Result<Response<pb::MemberResponse>, Status> {
        let Sources { tls, recorder, .. } = &self.1;
        let mut member = member::describe(&client_of(&request)?, tls, recorder).await?;
        member.recent_verdicts = self.1.verdicts.summary();
        respond(&self.0, None, move || member).await
    }

    #[inline]
    async fn windows(
        &self,
        request: Request<pb::WindowsRequest>,
    ) -> Result<Response<pb::WindowsResponse>, Status> {
        let (client, request) = open(request)?;
        let windows = ledger::windows(client.handle(), request.from_index).await?;
        respond(&self.0, None, move || windows).await
    }

    #[inline]
    async fn batch(
        &self,
        request: Request<pb::BatchRequest>,
    ) -> Result<Response<pb::BatchResponse>, Status> {
        let (client, request) = open(request)?;
        let json = ledger::batch_json(client.handle(), request.index).await?;
        respond(&self.0, None, move || pb::BatchResponse { json }).await
    }

    #[inline]
    async fn served(
        &self,
        request: Request<pb::ServedRequest>,
    ) -> Result<Response<pb::ServedResponse>, Status> {
        let served = self.1.recorder.served(request.get_ref().after_unix_ms);
        respond(&self.0, None, move || served).await
    }

    #[inline]
    async fn position(
        &self,
        request: Request<pb::PositionRequest>,
    ) -> Result<Response<pb::LogPosition>, Status> {
        let (client, request) = open(request)?;
        let wanted = Some(request.index).filter(|it| *it > 0);
        let (index, leadership) = client.log_position(wanted).await?;
        Ok(Response::new(pb::LogPosition { index, leadership }))
    }

    #[inline]
    async fn usage(
        &self,
        request: Request<pb::UsageRequest>,
    ) -> Result<Response<pb::UsageResponse>, Status> {
        let (client, request) = open(request)?;
        let found = client.usage(&request.prefix, ITEMS_MAX).await?;
        let mut fits = key_budget();
        let children = (found.largest.iter()).take_while(|child| fits(child.name()));
        let children = children.map(|child| pb::Child {
            name: Bytes::copy_from_slice(child.name()),
            is_prefix: child.is_prefix,
            size: Some(size(child.usage)),
        });
        let response = pb::UsageResponse {
            children: children.collect(),
            count: found.count,
            total: Some(size(found.total)),
        };
        respond(&self.0, None, move || response).await
    }

    #[inline]
    async fn versions(
        &self,
        request: Request<pb::VersionsRequest>,
    ) -> Result<Response<pb::VersionsResponse>, Status> {
        let (client, request) = open(request)?;
        let key = client.versions(request.key, ITEMS_MAX).await?;
        let versions = key.versions.newest.iter().map(|version| pb::Version {
            revision: version.revision,
            value_bytes: version.value_bytes,
        });
        Ok(Response::new(pb::VersionsResponse {
            versions: versions.collect(),
            count: key.versions.count as u64,
            create_revision: key.versions.create_revision,
            compact_revision: key.compact_revision,
            lease: key.lease,
        }))
    }

    #[inline]
    async fn locks(
        &self,
        request: Request<pb::LocksRequest>,
    ) -> Result<Response<pb::LocksResponse>, Status> {
        let (client, request) = open(request)?;
        let (found, is_complete) = client.locks(&request.prefix, ITEMS_MAX).await?;
        let mut fits = key_budget();
        let locks = (found.iter()).take_while(|(contest, ..)| fits(contest.holder.key()));
        let locks = Vec::from_iter(locks.map(|(contest, times, waiters)| pb::Lock {
            key: Bytes::copy_from_slice(contest.holder.key()),
            lease: Some(*times),
            create_revision: contest.holder.create_revision,
            waiting: contest.waiting,
            waiters: waiters.clone(),
        }));
        let is_complete = is_complete && locks.len() == found.len();
        respond(&self.0, None, move || pb::LocksResponse {
            locks,
            is_complete,
        })
        .await
    }

    #[inline]
    async fn keys(
        &self,
        request: Request<pb::KeysRequest>,
    ) -> Result<Response<pb::KeysResponse>, Status> {
        let (client, request) = open(request)?;
        let page = client.key_page(
            &request.prefix,
            &request.after,
            &request.contains,
            ITEMS_MAX,
        );
        let page = page.await?;
        let keys = page.keys.into_iter().map(|(name, usage)| pb::Child {
            name,
            is_prefix: false,
            size: Some(size(usage)),
        });
        let response = pb::KeysResponse {
            keys: keys.collect(),
            next: page.next.unwrap_or_default(),
        };
        respond(&self.0, None, move || response).await
    }

    #[inline]
    async fn requests(
        &self,
        request: Request<pb::RequestsRequest>,
    ) -> Result<Response<pb::RequestsResponse>, Status> {
        let journal = &self.1.recorder.journal;
        let response = pb::RequestsResponse {
            slowest: journal.slowest(),
            threshold_micros: journal.threshold.as_micros() as u64,
            actions: client_of(&request)?.handle().actions().list(),
        };
        respond(&self.0, None, move || response).await
    }

    #[inline]
    async fn clients(
        &self,
        request: Request<pb::ClientsRequest>,
    ) -> Result<Response<pb::ClientsResponse>, Status> {
        let (client, request) = open(request)?;
        if client.handle().accounts().restart_old_rates(Instant::now()) {
            tokio::time::sleep(RATES_PERIOD).await;
        }
        let streams = client.lagging_streams(ITEMS_MAX).await?;
        let (accounts, revision) = (
            client.handle().accounts(),
            client.handle().header().revision,
        );
        let cut = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(WATCHED_KEY_BYTES_MAX)]);
        let lagging = streams.iter().map(|(laggard, account)| pb::LaggingStream {
            client: account.as_ref().map(|account| name(&account.name)),
            watchers: laggard.watchers as u64,
            revisions_behind: revision + 1 - laggard.next_revision,
            key: cut(&laggard.key),
            range_end: cut(&laggard.range_end),
            key_lengths: vec![laggard.key.len() as u64, laggard.range_end.len() as u64],
        });
        let renewers = request.leases.iter().take(RENEWERS_MAX).filter_map(|&id| {
            let (client, at) = accounts.renewer(id)?;
            Some(pb::Renewer {
                client: Some(name(&client)),
                leases: vec![id],
                age_ms: Some(at.elapsed().as_millis() as u64),
            })
        });
        let busiest = accounts.busiest(Instant::now(), CLIENTS_MAX);
        let response = pb::ClientsResponse {
            busiest: busiest.iter().map(traffic).collect(),
            lagging: lagging.collect(),
            renewers: renewers.collect(),
        };
        respond(&self.0, None, move || response).await
    }
}

/// Returns a function that says whether another key fits into an answer.
fn key_budget() -> impl FnMut(&[u8]) -> bool {
    let mut used = 0;
    move |key| {
        used += key.len();
        used == key.len() || used <= KEY_BYTES_MAX
    }
}

fn size(usage: Usage) -> pb::Size {
    pb::Size {
        keys: usage.keys,
        versions: usage.versions,
        live_bytes: usage.live_bytes,
        total_bytes: usage.total_bytes,
    }
}

fn name(name: &ClientName) -> pb::ClientName {
    pb::ClientName {
        user: name.user.to_string(),
        address: name.address.to_string(),
    }
}

fn traffic(statement: &Statement) -> pb::Traffic {
    let per_second = |count: u64| count as f64 / statement.period.as_secs_f64();
    let recent = statement.recent;
    pb::Traffic {
        client: Some(name(&statement.name)),
        requests_per_second: per_second(recent.requests),
        received_bytes_per_second: per_second(recent.received_bytes),
        sent_bytes_per_second: per_second(recent.sent_bytes),
        request_seconds_per_second: per_second(recent.request_micros) / 1e6,
        requests: statement.total.requests,
    }
}
