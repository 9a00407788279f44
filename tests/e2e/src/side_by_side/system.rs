//! One of the two compared clusters.

use std::fmt::Debug;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_proto::etcdserverpb::{MemberListRequest, StatusRequest};
use raftery_rig::answers::{self, Names};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use super::calls::Call;
use super::json_bridge::{self, Bridge};
use crate::bare::{Cluster, Program};
use crate::etcd::Etcdctl;
use crate::wait;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for elections, and for members to publish their URLs.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// One of the two compared clusters, with connections to its members.
pub struct System {
    pub cluster: Cluster,
    /// Index of the node that gets requests.
    pub asked: usize,
    /// In the order of the nodes.
    members: Vec<Member>,
    names: Mutex<Names>,
    program: Program,
}

struct Member {
    id: u64,
    channel: Channel,
}

impl System {
    /// Starts the cluster and waits until its members know each other's URLs.
    pub(super) async fn start(mut cluster: Cluster, program: Program) -> Result<Self> {
        cluster.start().await?;
        let mut system = Self {
            cluster,
            asked: 0,
            members: Vec::new(),
            names: Mutex::default(),
            program,
        };
        for _ in 0..system.cluster.nodes.len() {
            system.connect_next().await?;
        }
        system.wait_until_published().await?;
        Ok(system)
    }

    /// Adds a node to the cluster's, without starting it, so that its peer URL can be added as a member.
    pub fn add_node(&mut self) {
        self.cluster.add_node();
        self.name_urls(self.cluster.nodes.len() - 1);
    }

    /// Starts the node that was added last, and connects to it.
    pub async fn start_added_node(&mut self) -> Result<()> {
        self.cluster.nodes[self.members.len()].start()?;
        self.connect_next().await
    }

    /// Connects to the first node without a connection.
    async fn connect_next(&mut self) -> Result<()> {
        let node = &self.cluster.nodes[self.members.len()];
        let endpoint = Endpoint::from_shared(node.client_url())?.connect_timeout(CONNECT_TIMEOUT);
        let mut channel = endpoint.connect_lazy();
        if json_bridge::is_chosen() {
            let bridge = Bridge {
                address: node.client_url().replace("http://", ""),
                grpc: channel,
                is_full_duplex: self.program == Program::Raftery,
            };
            channel = bridge.start().await?;
        }
        let what = format!("{} answers", node.name);
        let (header, _) = wait::until(&what, SETTLE_TIMEOUT, async || {
            let status = StatusRequest::send(Request::new(StatusRequest {}), channel.clone());
            let header = status.await?.into_inner().header;
            let header = header.context("the status has no header")?;
            ensure!(header.member_id != 0, "the member has no ID yet");
            Ok(header)
        })
        .await?;
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.add_id(header.cluster_id, "<cluster>");
        names.add_id(header.member_id, &format!("<{}>", node.name));
        drop(names);
        self.name_urls(self.members.len());
        self.members.push(Member {
            id: header.member_id,
            channel,
        });
        Ok(())
    }

    fn name_urls(&self, node: usize) {
        let node = &self.cluster.nodes[node];
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.add(
            node.client_url(),
            &format!("<clients' URL of {}>", node.name),
        );
        names.add(node.peer_url(), &format!("<peers' URL of {}>", node.name));
    }

    async fn wait_until_published(&self) -> Result<()> {
        wait::until("all members list all URLs", SETTLE_TIMEOUT, async || {
            for member in &self.members {
                let request = Request::new(MemberListRequest::default());
                let answer = MemberListRequest::send(request, member.channel.clone()).await?;
                for listed in answer.into_inner().members {
                    ensure!(!listed.client_ur_ls.is_empty(), "{listed:?} lacks URLs");
                }
                // etcd sets this a moment after its start.
                let request = Request::new(StatusRequest {});
                let status = StatusRequest::send(request, member.channel.clone()).await?;
                let version = status.into_inner().storage_version;
                ensure!(version == "3.7.0", "the storage version is {version:?}");
            }
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// The connection to the node that gets requests.
    #[must_use]
    pub fn channel(&self) -> Channel {
        self.members[self.asked].channel.clone()
    }

    /// The member ID of a node.
    #[must_use]
    pub fn member_id(&self, node: usize) -> u64 {
        self.members[node].id
    }

    /// An etcdctl that uses the node that gets requests.
    #[must_use]
    pub fn etcdctl(&self) -> Etcdctl {
        Etcdctl::new(&[self.cluster.nodes[self.asked].client_url()])
    }

    /// A client of the `etcd-client` crate that uses the node that gets requests.
    pub async fn client(&self) -> Result<etcd_client::Client, Status> {
        let client = self.cluster.nodes[self.asked].client().await;
        client.map_err(|error| Status::internal(format!("{error:#}")))
    }

    /// Sends a request and returns the answer without what etcd leaves open.
    pub async fn call<C: Call>(&self, request: C) -> Result<C::Answer, Status> {
        self.call_with_metadata(Request::new(request)).await
    }

    /// Like `call`, for a request with metadata or a time limit.
    pub async fn call_with_metadata<C: Call>(
        &self,
        request: Request<C>,
    ) -> Result<C::Answer, Status> {
        let mut answer = C::send(request, self.channel()).await?.into_inner();
        C::normalise(&mut answer);
        Ok(answer)
    }

    /// Returns the index of the leader.
    pub async fn leader(&self) -> Result<usize> {
        let (leader, _) = wait::until("a leader is elected", SETTLE_TIMEOUT, async || {
            for (index, member) in self.members.iter().enumerate() {
                let request = Request::new(StatusRequest {});
                let status = StatusRequest::send(request, member.channel.clone()).await;
                if status.is_ok_and(|status| status.get_ref().leader == member.id) {
                    return Ok(index);
                }
            }
            anyhow::bail!("no member says that it leads")
        })
        .await?;
        Ok(leader)
    }

    /// Replaces an ID that this cluster has chosen by a name in the compared answers.
    pub fn name_id(&self, id: i64, name: &str) {
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.add_id(id.cast_unsigned(), name);
    }

    /// Returns the text by which an answer is compared.
    pub(super) fn describe<T: Debug>(&self, answer: &Result<T, Status>) -> String {
        let text = answers::describe(answer, self.members[self.asked].id);
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        names.replace_in(&text)
    }
}
