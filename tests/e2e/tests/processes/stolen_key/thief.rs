//! The attacks of someone who has a follower's key and knows all IDs of the cluster.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use raftery_e2e::bare::{Cluster, LOOPBACK, Node};
use raftery_proto::admin::StatusResponse;
use raftery_proto::peer::conf_change::Change;
use raftery_proto::peer::message::Body;
use raftery_proto::peer::peer_client::PeerClient;
use raftery_proto::peer::{self as proto, Handshake, PeerFrame};
use raftery_raft::MemberId;
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_state::{Alarm, AlarmKind, ClusterVersion, MemberRecord};
use raftery_store::{PutOp, TxnOp, WriteOp};
use raftery_tls::Tls;
use tokio::net::{TcpListener, TcpSocket};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::impostor::{Impostor, handshake, outcome};

pub(super) const PLANTED_KEY: &str = "planted";
/// The stolen certificate names this host.
const THIEF_URL: &str = "https://127.0.0.1:1";
const UNKNOWN_ID: u64 = 0xbad;
const HIGHEST_TERM: u64 = u64::MAX / 2;
const DENIED: (Code, &str) = (Code::PermissionDenied, "not authorised");

pub(super) struct Attack {
    pub(super) name: &'static str,
    pub(super) answer: Status,
    /// The answer to a thief whose connection is accepted.
    pub(super) expected: (Code, &'static str),
}

impl Attack {
    fn new(name: &'static str, answer: Status, expected: (Code, &'static str)) -> Self {
        Self {
            name,
            answer,
            expected,
        }
    }
}

pub(super) struct Thief {
    pub(super) to_leader: Impostor,
    to_follower: Impostor,
    leader: StatusResponse,
    /// The follower whose key is not stolen.
    follower: StatusResponse,
    stolen_id: u64,
}

impl Thief {
    /// Creates a thief whose connections come from `address`.
    pub(super) async fn new(cluster: &Cluster, address: &str) -> Result<Self> {
        let (index, leader) = cluster.leader(Duration::from_secs(30)).await?;
        let [leading, following, robbed] = [0, 1, 2].map(|n| &cluster.nodes[(index + n) % 3]);
        let follower = following.admin()?.status().await?;
        let stolen_id = robbed.admin()?.status().await?.member_id;
        let tls = cluster.pki().peer.credentials(&robbed.name).tls()?;
        Ok(Self {
            to_leader: Impostor::new(connect(address, leading, &tls).await?, &leader, stolen_id),
            to_follower: Impostor::new(
                connect(address, following, &tls).await?,
                &follower,
                stolen_id,
            ),
            leader,
            follower,
            stolen_id,
        })
    }

    /// Tries everything that must fail even at the member's address.
    pub(super) async fn attack(&self) -> Result<Vec<Attack>> {
        let mut attacks = self.forward_commands().await?;
        attacks.extend(self.change_members().await?);
        for (target, id) in [
            (&self.to_follower, self.leader.member_id),
            (&self.to_follower, UNKNOWN_ID),
            (&self.to_leader, self.follower.member_id),
            (&self.to_leader, UNKNOWN_ID),
        ] {
            attacks.extend(self.impersonate(target, id).await?);
        }
        attacks.extend(self.exhaust().await);
        Ok(attacks)
    }

    /// Forwards a valid write in the robbed member's name.
    pub(super) async fn write(&self) -> Result<Status> {
        Ok(self.forward(self.put()?).await)
    }

    /// Sends the highest term in the robbed member's name.
    pub(super) async fn raise_term(&self) -> Status {
        deliver(&self.to_leader, highest_term(&self.to_leader.hello)).await
    }

    /// Claims leadership in the robbed member's name.
    pub(super) async fn lead(&self) -> Result<Status> {
        Ok(deliver(
            &self.to_follower,
            self.forged_append(&self.to_follower.hello)?,
        )
        .await)
    }

    async fn forward_commands(&self) -> Result<Vec<Attack>> {
        let id = self.follower.member_id;
        let fatal = Command::SetClusterVersion {
            version: ClusterVersion(99),
        };
        let redirect = Command::UpdateMember {
            id,
            peer_urls: vec![THIEF_URL.to_owned()],
        };
        let bind = Command::BindDisk {
            incarnation: 1,
            peer_urls: vec![THIEF_URL.to_owned()],
        };
        let rename = |id| Command::Publish {
            id,
            name: self.leader.name.clone(),
            client_urls: Vec::new(),
        };
        let alarm = Command::SetAlarm {
            alarm: Alarm {
                kind: AlarmKind::Corrupt,
                member: MemberId(id),
            },
            is_raised: true,
        };
        let mut attacks = Vec::new();
        for (name, command, reason) in [
            ("a command that stops all", fatal, "only the leader"),
            ("redirect a member", redirect, "managed"),
            ("bind a disk", bind, "managed"),
            ("rename another member", rename(id), "belongs to"),
            ("take another name", rename(self.stolen_id), "managed"),
            ("raise an alarm", alarm, "managed"),
        ] {
            let answer = self.forward(self.encode(&command)?).await;
            attacks.push(Attack::new(name, answer, (Code::InvalidArgument, reason)));
        }
        // Each level is a list of one operation: a transaction without compares.
        let empty = self.encode_write(WriteOp::Txn(TxnOp::default()))?;
        let nested = [&empty[..empty.len() - 3], &[1, 3, 0].repeat(100_000)].concat();
        let answer = self.forward(nested.into()).await;
        attacks.push(Attack::new(
            "overflow the stack",
            answer,
            (Code::InvalidArgument, "cannot append"),
        ));
        Ok(attacks)
    }

    async fn change_members(&self) -> Result<Vec<Attack>> {
        let mut client = self.to_leader.client.clone();
        let peer_urls = vec![THIEF_URL.to_owned()];
        let record = MemberRecord {
            peer_urls: peer_urls.clone(),
            ..MemberRecord::default()
        };
        let learner = proto::AddLearner {
            id: UNKNOWN_ID,
            context: record.encode()?,
        };
        let request = |change| {
            let change = proto::ConfChange {
                change: Some(change),
            };
            proto::ForwardRequest {
                cluster_id: self.leader.cluster_id,
                lineage: self.leader.lineage,
                request: Some(proto::forward_request::Request::ConfChange(change)),
            }
        };
        let add = request(Change::AddLearner(learner));
        let remove = request(Change::Remove(self.follower.member_id));
        let join = proto::JoinRequest {
            peer_urls,
            ..Default::default()
        };
        let ask = proto::GetBootstrapInfoRequest::default();
        let answers = [
            ("add a member", outcome(client.forward(add)).await),
            ("remove a member", outcome(client.forward(remove)).await),
            ("join", outcome(client.join(join)).await),
            ("bootstrap", outcome(client.get_bootstrap_info(ask)).await),
        ];
        Ok(answers
            .map(|(name, answer)| Attack::new(name, answer, DENIED))
            .into())
    }

    /// Speaks as member `from`: on a stream in that name, and on one in the robbed member's name.
    async fn impersonate(&self, own: &Impostor, from: u64) -> Result<Vec<Attack>> {
        // A member that is remembered with a later start would count as rolled back.
        let hello = Handshake {
            from,
            boot: u64::MAX,
            ..own.hello.clone()
        };
        let other = Impostor {
            client: own.client.clone(),
            hello: hello.clone(),
        };
        let lost_entries = Body::Heartbeat(proto::Heartbeat {
            commit: 1 << 40,
            ..Default::default()
        });
        let lost_entries = message(&hello, self.leader.term + 1, lost_entries);
        let snapshot = other.send_snapshot(1_000, Vec::new()).await;
        let mut attacks = vec![Attack::new("forge a snapshot", snapshot, DENIED)];
        for (name, frame) in [
            ("use up all terms", highest_term(&hello)),
            ("forge a leader", self.forged_append(&hello)?),
            ("claim lost entries", lost_entries),
        ] {
            let wrong_sender = (Code::InvalidArgument, "on the stream of");
            attacks.push(Attack::new(
                name,
                deliver(&other, frame.clone()).await,
                DENIED,
            ));
            attacks.push(Attack::new(name, deliver(own, frame).await, wrong_sender));
        }
        Ok(attacks)
    }

    async fn exhaust(&self) -> [Attack; 2] {
        let flood = PeerFrame {
            refusals: vec![proto::Refusal::default(); 100_000],
            ..PeerFrame::default()
        };
        let flood = deliver(&self.to_leader, flood).await;
        let huge = self.to_follower.send_snapshot(1 << 60, Vec::new()).await;
        [
            Attack::new("fill the queue", flood, (Code::InvalidArgument, "limit")),
            Attack::new("fill the disk", huge, (Code::Internal, "a snapshot")),
        ]
    }

    /// Returns an entry of the next term, which its own message commits.
    fn forged_append(&self, hello: &Handshake) -> Result<PeerFrame> {
        let (term, index) = (self.follower.term, self.follower.last_index);
        let at = |term, index| Some(proto::LogId { term, index });
        let append = proto::Append {
            prev: at(term, index),
            entries: vec![proto::Entry {
                id: at(term + 1, index + 1),
                payload: Some(proto::entry::Payload::Data(self.put()?)),
            }],
            commit: index + 1,
        };
        Ok(message(hello, term + 1, Body::Append(append)))
    }

    async fn forward(&self, data: Bytes) -> Status {
        let term = self.leader.term;
        let frame = PeerFrame {
            commands: vec![proto::Command { term, data }],
            ..PeerFrame::default()
        };
        deliver(&self.to_leader, frame).await
    }

    fn put(&self) -> Result<Bytes> {
        self.encode_write(WriteOp::Put(PutOp {
            key: PLANTED_KEY.into(),
            ..PutOp::default()
        }))
    }

    fn encode_write(&self, op: WriteOp) -> Result<Bytes> {
        self.encode(&Command::Write {
            op,
            answer_bytes_max: None,
        })
    }

    fn encode(&self, command: &Command) -> Result<Bytes> {
        let waiter = ClientRequestId {
            origin: MemberId(self.stolen_id),
            request: 1,
        };
        Ok(command::encode(waiter, command)?)
    }
}

/// Connects to the peer port of a node through a relay whose connections come from `address`.
async fn connect(address: &str, node: &Node, tls: &Tls) -> Result<PeerClient<Channel>> {
    let source = SocketAddr::new(address.parse()?, 0);
    let target: SocketAddr = node.peer_url().trim_start_matches("https://").parse()?;
    let relay = TcpListener::bind((LOOPBACK, 0)).await?;
    let endpoint = Endpoint::from_shared(format!("https://{}", relay.local_addr()?))?;
    tokio::spawn(async move {
        while let Ok((mut near, _)) = relay.accept().await {
            tokio::spawn(async move {
                let socket = TcpSocket::new_v4()?;
                socket.bind(source)?;
                let mut far = socket.connect(target).await?;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
    });
    Ok(PeerClient::new(
        tls.channel(endpoint, Some(&target.ip().to_string())),
    ))
}

async fn deliver(caller: &Impostor, frame: PeerFrame) -> Status {
    caller.send(vec![handshake(&caller.hello), frame]).await
}

fn highest_term(hello: &Handshake) -> PeerFrame {
    message(
        hello,
        HIGHEST_TERM,
        Body::PreVoteResponse(proto::VoteAnswer { granted: false }),
    )
}

fn message(hello: &Handshake, term: u64, body: Body) -> PeerFrame {
    PeerFrame {
        messages: vec![proto::Message {
            from: hello.from,
            to: hello.to,
            term,
            body: Some(body),
            stamp: None,
        }],
        ..PeerFrame::default()
    }
}
