//! Asks the members for a report. No request needs a quorum, or returns a value.

use std::cmp::Reverse;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::future::join_all;
use raftery_behaviour::MemberId;
use raftery_client::{Endpoint, HttpConnection, describe, is_denial};
use raftery_console::Cluster;
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::insight::{
    MemberRequest, MemberResponse, RequestsRequest, RequestsResponse, ServedRequest, ServedResponse,
};
use tonic::{Code, Status};

use super::dossier::{Content, Dossier};
use super::{ledger, redact};
use crate::args::NodeArgs;
use crate::cluster::findings;
use crate::cluster::supervised::SupervisedCluster;
use crate::node::{get_page, within};
use crate::progress::Progress;

/// The time limit for each part of a member.
const PART_TIMEOUT: Duration = Duration::from_secs(15);
const UNSUPPORTED: &str = "it is etcd, or a member that must be upgraded to 0.11.0 or later";

pub(super) enum Members {
    Endpoints(Rc<dyn Cluster>, NodeArgs),
    Pods(Rc<SupervisedCluster>),
}

impl Members {
    pub(super) async fn collect(&self, dossier: &mut Dossier, progress: &Progress) {
        progress.wait("Querying the members");
        let (addresses, from_ms) = (self.survey(dossier).await, dossier.from_ms);
        let ask = async |(_, address): &(String, String)| {
            tokio::join!(
                within(PART_TIMEOUT, self.view(address)),
                within(PART_TIMEOUT, self.served(address, from_ms)),
                within(PART_TIMEOUT, self.requests(address)),
                within(PART_TIMEOUT, async {
                    self.http(address).await?.get("/metrics").await
                }),
                within(PART_TIMEOUT, async {
                    get_page(&mut self.http(address).await?, "last=0").await
                }),
            )
        };
        let answers = join_all(addresses.iter().map(ask)).await;
        let mut ledgers = Vec::new();
        for ((name, address), (view, served, requests, metrics, head)) in
            addresses.iter().zip(answers)
        {
            if view.is_err() && served.is_err() && metrics.is_err() && head.is_err() {
                dossier.expect(&format!("all parts of {name}"), view);
                continue;
            }
            if let Some(view) = dossier.expect(&format!("the status of {name}"), view) {
                dossier.add(
                    &format!("{name}.status.txt"),
                    Content::Text(format!("{view:#?}\n")),
                );
                let former = view.former_members.into_iter();
                dossier
                    .names
                    .extend(former.map(|it| (MemberId(it.id), it.name)));
            }
            // The samples of such a member would claim that no request has failed.
            let served = match &requests {
                Err(error) if error.to_string() == UNSUPPORTED => Err(anyhow!(UNSUPPORTED)),
                Ok(_) | Err(_) => served,
            };
            match dossier.expect(
                &format!("the slow requests and actions of {name}"),
                requests,
            ) {
                Some(Some(requests)) => dossier.add_requests(name, requests),
                Some(None) => dossier.lacks_root = true,
                None => {}
            }
            if let Some(served) = dossier.expect(&format!("the request history of {name}"), served)
            {
                dossier.add_served(name, served);
            }
            if let Some(metrics) = dossier.expect(&format!("the metrics of {name}"), metrics) {
                let text = String::from_utf8_lossy(&metrics).into_owned();
                dossier.add(&format!("{name}.metrics.txt"), Content::Text(text));
            }
            let head = dossier.expect(&format!("the ledger of {name}"), head);
            ledgers.extend(head.map(|head| (head, name, address)));
        }
        ledgers.sort_by_key(|(head, ..)| Reverse(head.last_index));
        for (head, name, address) in ledgers {
            let read = async {
                let connection = within(PART_TIMEOUT, self.http(address)).await?;
                ledger::read(connection, &head, from_ms, progress).await
            };
            if let Some((story, lines)) =
                dossier.expect(&format!("the ledger of {name}"), read.await)
            {
                dossier.story = story;
                dossier.add("ledger.jsonl", Content::Figures(lines));
                dossier
                    .names
                    .extend(head.members.into_iter().map(|it| (it.id, it.name)));
                break;
            }
        }
    }

    /// Returns a unique name and the address of each member that is worth asking.
    async fn survey(&self, dossier: &mut Dossier) -> Vec<(String, String)> {
        let overview = raftery_console::overview(self.cluster()).await;
        let mut overview = dossier.expect("the status of the cluster", overview);
        let quotas = overview.iter_mut().flat_map(|it| &mut it.quotas);
        for fill in quotas.flat_map(|it| &mut it.fullest) {
            redact::MARK.clone_into(&mut fill.prefix);
        }
        let mut addresses = Vec::new();
        for member in overview.iter().flat_map(|it| &it.members) {
            let name = match dossier.names.values().any(|it| *it == member.name) {
                true => format!("{}-{}", member.name, member.id),
                false => member.name.clone(),
            };
            dossier.names.insert(member.id, member.name.clone());
            match findings::answers_at(member) {
                Some(address) => addresses.push((name, address.to_owned())),
                None => {
                    let cause = member.state.title.to_lowercase();
                    dossier
                        .missing
                        .push(format!("all parts of {name}: {cause}"));
                }
            }
        }
        if let Some(overview) = &overview {
            dossier.add("status.json", Content::Json(findings::document(overview)));
        }
        dossier.overview = overview;
        // Metrics and ledger need no login.
        if addresses.is_empty() {
            let host = |url: &str| url.rsplit(['/', '@']).next().unwrap_or(url).to_owned();
            let named = self.cluster().addresses(Vec::new()).into_iter();
            addresses.extend(named.map(|address| (host(&address), address)));
        }
        addresses
    }

    async fn view(&self, address: &str) -> Result<MemberResponse> {
        let cluster = self.cluster();
        let ask = async |channel| InsightClient::new(channel).member(MemberRequest {}).await;
        let mut connection = cluster.connect(address).await?;
        let answer = connection.call_as(cluster.user(), ask).await;
        Ok(answer.map_err(|status| explain(&status))?.into_inner())
    }

    async fn served(&self, address: &str, from_ms: u64) -> Result<ServedResponse> {
        let cluster = self.cluster();
        let mut connection = cluster.connect(address).await?;
        let mut after = async |after_unix_ms| {
            let request = ServedRequest { after_unix_ms };
            let ask = async |channel| InsightClient::new(channel).served(request).await;
            let answer = connection.call_as(cluster.user(), ask).await;
            anyhow::Ok(answer.map_err(|status| explain(&status))?.into_inner())
        };
        let mut all = after(from_ms).await?;
        while let Some(last) = all.samples.last() {
            let more = after(last.at_unix_ms).await?.samples;
            all.samples.extend(&more);
            // A slow member has a new sample for each call.
            if more.len() <= 1 {
                break;
            }
        }
        Ok(all)
    }

    /// Returns `None` if the user lacks the role root.
    async fn requests(&self, address: &str) -> Result<Option<RequestsResponse>> {
        let cluster = self.cluster();
        let mut connection = cluster.connect(address).await?;
        let ask = async |channel| {
            InsightClient::new(channel)
                .requests(RequestsRequest {})
                .await
        };
        match connection.call_as(cluster.user(), ask).await {
            Ok(response) => Ok(Some(response.into_inner())),
            Err(status) if is_denial(&status) => Ok(None),
            Err(status) => Err(explain(&status)),
        }
    }

    async fn http(&self, address: &str) -> Result<HttpConnection> {
        match self {
            Self::Endpoints(_, node) => {
                let endpoint = node.endpoint_at(address)?;
                HttpConnection::open(endpoint.dial().await?, &endpoint).await
            }
            Self::Pods(pods) => {
                let open = async |stream, to: &Endpoint| HttpConnection::open(stream, to).await;
                pods.reach(address, open).await
            }
        }
    }

    fn cluster(&self) -> Rc<dyn Cluster> {
        match self {
            Self::Endpoints(cluster, _) => cluster.clone(),
            Self::Pods(pods) => pods.clone(),
        }
    }
}

fn explain(status: &Status) -> anyhow::Error {
    match status.code() {
        Code::Unimplemented => anyhow!(UNSUPPORTED),
        _ => anyhow!(describe(status)),
    }
}
