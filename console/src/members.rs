//! Keeps a connection to each member, and the last thing that it has said about itself.

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use raftery_behaviour::MemberId;
use raftery_client::{Authorized, Connection, MESSAGE_BYTES_MAX, is_denial, try_each};
use raftery_diagnosis::{Contact, POD_REFUSES, Quota, Sightings, Supervision};
use raftery_proto::Failure;
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::insight::{MemberRequest, MemberResponse, ServedRequest};
use raftery_proto::quotas::ListRequest;
use raftery_proto::quotas::quotas_client::QuotasClient;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::cluster::Cluster;
use crate::served::Served;

pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// A port-forward and a login take longer than a call.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const STRAGGLERS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(500);
/// A member that resumes is in contact with the others again after this time.
const REJOIN_TIME: Duration = Duration::from_secs(1);
const SUPERVISION_PERIOD: Duration = Duration::from_secs(5);
const QUOTAS_PERIOD: Duration = Duration::from_secs(2);
/// The diagnosis lists this many prefixes of each quota.
const QUOTA_PREFIXES_MAX: u32 = 10;
/// A password that a member has refused is sent again only after this time.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
const OTHER_CLUSTER: &str = "it belongs to another cluster";

/// No member responds, for the given reasons. That may change without the user's help.
#[derive(Debug, derive_more::Display)]
#[display(
    "{_0}\nNo member has reported its status. Unless the errors above name the cause, check that the processes are \
     running and not frozen, and read their logs. The members of a new cluster respond once a majority has started \
     with --initial-cluster-state=new."
)]
pub struct Unreachable(String);

pub(crate) struct Members {
    cluster: Rc<dyn Cluster>,
    links: RefCell<Vec<Rc<Link>>>,
    /// The newest answer of any member. It stays when all fall silent.
    newest: RefCell<Option<Rc<MemberResponse>>>,
    /// When its commit index last rose.
    committed_at: Cell<Instant>,
    /// Another cluster has taken the place of the first one.
    is_replaced: Cell<bool>,
    /// Also the names of members that have left.
    names: RefCell<BTreeMap<u64, String>>,
    pub(crate) served: RefCell<Served>,
    supervision: RefCell<Supervision>,
    quotas: RefCell<Result<Vec<Quota>, String>>,
}

/// One address.
struct Link {
    connection: raftery_client::Link,
    contact: RefCell<Contact>,
}

/// Returns the client for Raftery's own calls.
pub(crate) fn insight(channel: Authorized) -> InsightClient<Authorized> {
    InsightClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// Returns whether `view` is further than the newest known one. The commit index of a quarantined member belongs to
/// another history, and never rises again.
fn compare_progress(view: &MemberResponse, known: Option<&MemberResponse>) -> Ordering {
    let progress = |it: &MemberResponse| (it.quarantined.is_empty(), it.commit_index);
    let known = known.filter(|it| it.id != view.id || it.quarantined == view.quarantined);
    Some(progress(view)).cmp(&known.map(progress))
}

impl Members {
    /// Asks all members once. Fails if none answers, unless an operator can explain why.
    pub(crate) async fn reach(cluster: Rc<dyn Cluster>) -> Result<Rc<Self>> {
        let members = Self {
            supervision: RefCell::new(cluster.supervise().await),
            cluster,
            links: RefCell::default(),
            newest: RefCell::default(),
            committed_at: Cell::new(Instant::now()),
            is_replaced: Cell::new(false),
            names: RefCell::default(),
            served: RefCell::default(),
            quotas: RefCell::new(Ok(Vec::new())),
        };
        let links = members.renew_links();
        let answers = members.poll_first(&links).await;
        let failures = Vec::from_iter(answers.iter().filter_map(|answer| answer.as_ref().err()));
        let is_lasting = |status: &&Status| status.code() != Code::Unavailable;
        let has_operator = members.supervision.borrow().has_operator;
        if !has_operator
            && failures
                .iter()
                .any(|status| status.message().starts_with(OTHER_CLUSTER))
        {
            bail!(
                "the endpoints belong to different clusters; pass only those of one cluster. With the same endpoints, `etcdctl endpoint status -w json` shows the cluster ID of each"
            );
        }
        if failures.len() == links.len() && (failures.iter().any(is_lasting) || !has_operator) {
            let mut messages = Vec::from_iter(failures.iter().map(|status| status.message()));
            messages.dedup();
            match failures.iter().any(is_lasting) {
                true => bail!("{}", messages.join("\n")),
                false => bail!(Unreachable(messages.join("\n"))),
            }
        }
        Ok(Rc::new(members))
    }

    /// Once one member has answered, those that hang get only a short time.
    async fn poll_first(&self, links: &[Rc<Link>]) -> Vec<Result<(), Status>> {
        let mut polls = FuturesUnordered::from_iter(links.iter().map(|link| self.poll(link)));
        let mut answers = Vec::new();
        while !answers.iter().any(Result::is_ok)
            && let Some(answer) = polls.next().await
        {
            answers.push(answer);
        }
        answers.extend(
            polls
                .take_until(sleep(STRAGGLERS_TIMEOUT))
                .collect::<Vec<_>>()
                .await,
        );
        answers
    }

    /// Asks the addresses that have neither answered nor failed, such as those that the first answers have named.
    /// Asks all members once more if their answers disagree.
    pub(crate) async fn poll_rest(&self, began: Instant) {
        let mut links = self.renew_links();
        links.retain(|link| matches!(link.contact.borrow().view, Err(None)));
        let poll = async |link: &Rc<Link>| {
            if timeout(CALL_TIMEOUT, self.poll(link)).await.is_err() {
                let contact = &mut *link.contact.borrow_mut();
                let cause = format!("{}: no response within {CALL_TIMEOUT:?}", contact.address);
                contact.view = Err(Some(Status::unavailable(cause)));
            }
        };
        join_all(links.iter().map(poll)).await;
        // The others have answered before a frozen member resumed.
        let has_resumed = began.elapsed() >= POLL_PERIOD && self.sightings().has_unheard_member();
        if has_resumed {
            sleep(REJOIN_TIME).await;
        }
        if has_resumed || self.sightings().may_be_split() {
            join_all(self.answering().iter().map(|(_, link)| poll(link))).await;
        }
    }

    pub(crate) async fn poll_quotas(&self) {
        let quotas = self.list_quotas(Bytes::new(), QUOTA_PREFIXES_MAX).await;
        *self.quotas.borrow_mut() = quotas.map_err(|error| format!("{error:#}"));
    }

    /// Returns the rules, each with its fullest prefixes above and below `prefix`.
    pub(crate) async fn list_quotas(&self, prefix: Bytes, limit: u32) -> Result<Vec<Quota>> {
        // A diagnosis must not wait for a member that lags.
        let request = ListRequest {
            prefix,
            limit,
            serializable: true,
        };
        let ask = async |channel| {
            let mut client =
                QuotasClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            Ok(client.list(request.clone()).await?.into_inner())
        };
        let report = self.ask_any(CALL_TIMEOUT, ask).await?;
        let quota = |usage| Quota {
            overrides_retention: report.is_compaction_undecided,
            ..Quota::from(usage)
        };
        Ok(report.rules.into_iter().map(quota).collect())
    }

    /// Asks each member again and again. One that hangs delays no other.
    pub(crate) async fn follow(self: &Rc<Self>) -> Infallible {
        let supervise = async {
            loop {
                sleep(SUPERVISION_PERIOD).await;
                self.supervision.replace(self.cluster.supervise().await);
            }
        };
        let quotas = async {
            loop {
                self.poll_quotas().await;
                sleep(QUOTAS_PERIOD).await;
            }
        };
        let poll = async {
            loop {
                for link in self.renew_links().into_iter().filter(|link| {
                    !std::mem::replace(&mut link.contact.borrow_mut().is_asked_again, true)
                }) {
                    let members = Rc::clone(self);
                    tokio::task::spawn_local(async move {
                        if members
                            .poll(&link)
                            .await
                            .is_err_and(|status| is_denial(&status))
                        {
                            sleep(REFUSED_PAUSE).await;
                        }
                        members.read_served(&link).await;
                        link.contact.borrow_mut().is_asked_again = false;
                    });
                }
                sleep(POLL_PERIOD).await;
            }
        };
        tokio::select! {
            never = supervise => never,
            never = quotas => never,
            never = poll => never,
        }
    }

    pub(crate) fn sightings(&self) -> Sightings {
        let links = self.links.borrow();
        Sightings {
            title: self.cluster.title(),
            contacts: links
                .iter()
                .map(|link| link.contact.borrow().clone())
                .collect(),
            newest: self.newest.borrow().clone(),
            since_commit: self.committed_at.get().elapsed(),
            is_replaced: self.is_replaced.get(),
            supervision: self.supervision.borrow().clone(),
            quotas: self.quotas.borrow().clone().unwrap_or_default(),
            quotas_error: self.quotas.borrow().as_ref().err().cloned(),
            invocation: self.cluster.invocation(),
            now_unix_ms: jiff::Timestamp::now()
                .as_millisecond()
                .max(0)
                .cast_unsigned(),
        }
        .without_outdated()
    }

    /// Returns the name of a member, or else the start of its ID. One that has left gets both if another has its name.
    pub(crate) fn name(&self, id: u64) -> String {
        let (names, newest, digits) = (
            self.names.borrow(),
            self.newest.borrow(),
            MemberId(id).to_string(),
        );
        let has_left = !(newest.iter().flat_map(|view| &view.members)).any(|peer| peer.id == id);
        match names.get(&id) {
            Some(name) if has_left && names.values().filter(|it| *it == name).count() > 1 => {
                format!("{name} ({digits:.4})")
            }
            Some(name) => name.clone(),
            None => format!("member {digits:.8}"),
        }
    }

    /// Returns the names of the members that the console can't ask.
    pub(crate) fn missing(&self) -> Vec<String> {
        let (newest, answering) = (self.newest.borrow(), self.answering());
        let ids = newest
            .iter()
            .flat_map(|view| &view.members)
            .map(|peer| peer.id);
        let missing = ids.filter(|id| !answering.iter().any(|(view, _)| view.id == *id));
        missing.map(|id| self.name(id)).collect()
    }

    /// Makes a call to the first member that answers it.
    pub(crate) async fn ask_any<T>(
        &self,
        limit: Duration,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T> {
        let links = Vec::from_iter(self.answering().into_iter().map(|(_, link)| link));
        if links.is_empty()
            && let Some(refusal) = self.sightings().refusal()
        {
            bail!(refusal);
        }
        let ask = async |link: Rc<Link>| self.call(&link, limit, &call).await;
        let answer = try_each(links, |_| {}, ask).await;
        answer.map_err(|status| anyhow!("{}", status.message()))
    }

    /// Makes a call to each member that answers. Returns the results with the members' IDs.
    pub(crate) async fn ask_all<T>(
        &self,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Vec<(u64, Result<T, Status>)> {
        let links = BTreeMap::from_iter(
            self.answering()
                .into_iter()
                .map(|(view, link)| (view.id, link)),
        );
        let ask =
            async |(id, link): (u64, Rc<Link>)| (id, self.call(&link, CALL_TIMEOUT, &call).await);
        join_all(links.into_iter().map(ask)).await
    }

    /// Current members come first. Of these the leader comes last, since it has the most work.
    fn answering(&self) -> Vec<(Rc<MemberResponse>, Rc<Link>)> {
        let links = self.links.borrow();
        let with_view =
            |link: &Rc<Link>| Some((link.contact.borrow().view.clone().ok()?, Rc::clone(link)));
        let mut answering = Vec::from_iter(links.iter().filter_map(with_view));
        answering
            .sort_by_key(|(view, _)| (!view.is_serving, !view.has_quorum, view.id == view.leader));
        answering
    }

    fn renew_links(&self) -> Vec<Rc<Link>> {
        let newest = self.newest.borrow();
        let peers = newest.iter().flat_map(|view| &view.members);
        let advertised = peers.filter_map(|peer| peer.client_urls.first().cloned());
        let mut links = self.links.borrow_mut();
        let link = |address: String| match links
            .iter()
            .find(|it| it.contact.borrow().address == address)
        {
            Some(known) => Rc::clone(known),
            None => Rc::new(Link {
                connection: raftery_client::Link::default(),
                contact: RefCell::new(Contact {
                    address,
                    id: None,
                    view: Err(None),
                    earlier: Vec::new(),
                    is_asked_again: false,
                }),
            }),
        };
        *links = self
            .cluster
            .addresses(advertised.collect())
            .into_iter()
            .map(link)
            .collect();
        links.clone()
    }

    async fn poll(&self, link: &Link) -> Result<(), Status> {
        let ask = async |channel| insight(channel).member(MemberRequest {}).await;
        let earlier = Vec::from_iter(self.answering().into_iter().map(|(view, _)| view));
        let answer = self.call(link, CALL_TIMEOUT, ask).await;
        let view = answer.and_then(|answer| self.learn(answer.into_inner()));
        let contact = &mut *link.contact.borrow_mut();
        contact.id = view.as_ref().map(|view| view.id).ok().or(contact.id);
        (contact.view, contact.earlier) = (view.clone().map_err(Some), earlier);
        view.map(drop)
    }

    /// After a failure, the next poll asks for the same samples.
    async fn read_served(&self, link: &Link) {
        let Ok(view) = link.contact.borrow().view.clone() else {
            return;
        };
        let after_unix_ms = self.served.borrow().newest_ms(view.id);
        let ask = async |channel| {
            insight(channel)
                .served(ServedRequest { after_unix_ms })
                .await
        };
        if let Ok(answer) = self.call(link, CALL_TIMEOUT, ask).await
            // A load balancer may have chosen another member.
            && answer.get_ref().member == view.id
        {
            self.served.borrow_mut().add(answer.into_inner());
        }
    }

    fn learn(&self, view: MemberResponse) -> Result<Rc<MemberResponse>, Status> {
        let (view, known) = (Rc::new(view), self.newest.borrow().clone());
        if let Some(known) = known.as_ref().filter(|known| known.lineage != view.lineage) {
            // A cluster that was restored or recovered takes the place of the earlier one, once that is silent.
            if self
                .answering()
                .iter()
                .any(|(other, _)| other.lineage == known.lineage && other.id != view.id)
            {
                return Err(Status::failed_precondition(format!(
                    "{OTHER_CLUSTER}, {:x}",
                    view.cluster_id
                )));
            }
            self.is_replaced.set(true);
        }
        let known = known.filter(|known| known.lineage == view.lineage);
        let order = compare_progress(&view, known.as_deref());
        if order.is_gt() {
            self.committed_at.set(Instant::now());
        }
        if order.is_ge() {
            self.newest.replace(Some(Rc::clone(&view)));
        }
        let former = view
            .former_members
            .iter()
            .map(|it| (it.id, it.name.clone()));
        let named = view.members.iter().filter(|peer| !peer.name.is_empty());
        self.names
            .borrow_mut()
            .extend(named.map(|peer| (peer.id, peer.name.clone())).chain(former));
        Ok(view)
    }

    /// The code Unavailable means that another member may do better.
    async fn call<T>(
        &self,
        link: &Link,
        limit: Duration,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let address = link.contact.borrow().address.clone();
        let limit = match link.connection.is_connected() {
            true => limit,
            false => limit.max(CONNECT_TIMEOUT),
        };
        let connect = async || self.connect(&address).await;
        let call = async |it: &mut Connection| it.call_as(self.cluster.user(), call).await;
        let answer = link
            .connection
            .call(|| address.clone(), connect, limit, call);
        answer.await.map_err(|status| match status.code() {
            Code::Unimplemented => Status::unimplemented(format!(
                "{address} is etcd, not a client port, or a member that must be upgraded to 0.11.0 or later"
            )),
            _ if Failure::of(&status) == Failure::NoUser => {
                Status::unauthenticated("the cluster needs a login; name a user with --user, or present a certificate with --cert and --key")
            }
            _ => status,
        })
    }

    async fn connect(&self, address: &str) -> Result<Connection, String> {
        let cause = match timeout(CONNECT_TIMEOUT, self.cluster.connect(address)).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => format!("no response within {} s", CONNECT_TIMEOUT.as_secs()),
        };
        // A kubelet's message for a pod that is being deleted fills several lines.
        Err(match cause.contains("error forwarding port") {
            true => format!("{address}: {POD_REFUSES}"),
            false => format!("{address}: {cause}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarantined_member_does_not_hide_the_progress_of_others() {
        let view = |id, commit_index, proof: &str| MemberResponse {
            id,
            commit_index,
            quarantined: proof.to_owned(),
            ..MemberResponse::default()
        };
        let (healthy, diverged) = (view(1, 20, ""), view(2, 300, "a proof"));
        assert!(compare_progress(&healthy, Some(&diverged)).is_gt());
        assert!(compare_progress(&diverged, Some(&healthy)).is_lt());
        assert!(compare_progress(&diverged, Some(&view(2, 300, ""))).is_gt());
    }
}
