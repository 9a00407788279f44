//! The page Clients: the busiest ones of all members together, watchers that lag, and locks.

use std::collections::{BTreeMap, HashMap};

use raftery_client::{Authorized, is_denial};
use raftery_proto::insight as pb;
use serde::Serialize;
use tonic::{Response, Status};

use crate::data::Lease;
use crate::members::{CALL_TIMEOUT, Members, insight};
use crate::text::{escape_key, short_key};

const CLIENTS_MAX: usize = 20;
/// In the order of the busiest clients, so many bytes count like one request, as on the members.
const BYTES_PER_REQUEST: f64 = 4_096.0;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Clients {
    busiest: Vec<Traffic>,
    lagging: Vec<Lagging>,
    locks: Vec<Lock>,
    has_more_locks: bool,
    #[serde(flatten)]
    gaps: Gaps,
}

/// Why a page lacks the data of some members.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Gaps {
    /// Only the role root sees other clients.
    is_denied: bool,
    problems: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize)]
pub(crate) struct Name {
    user: String,
    address: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Traffic {
    client: Name,
    requests_per_second: f64,
    received_bytes_per_second: f64,
    sent_bytes_per_second: f64,
    request_seconds_per_second: f64,
    requests: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Lagging {
    client: Name,
    member: String,
    watchers: u64,
    revisions_behind: i64,
    keys: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Lock {
    name: String,
    key_hex: String,
    /// The client that renews the holder's lease.
    holder: Option<Name>,
    lease: Lease,
    waiting: u64,
}

pub(crate) async fn clients(members: &Members) -> Clients {
    let ask_for_clients = async |channel| insight(channel).clients(pb::ClientsRequest {}).await;
    let ask_for_locks = async |channel| insight(channel).locks(pb::LocksRequest::default()).await;
    let ((answers, gaps), locks) = tokio::join!(
        ask_as_root(members, "clients", ask_for_clients),
        members.ask_any(CALL_TIMEOUT, ask_for_locks)
    );
    let mut page = Clients {
        gaps,
        ..Clients::default()
    };
    let (mut traffic, mut renewers) = (BTreeMap::<Name, Traffic>::new(), HashMap::new());
    for (member, answer) in answers {
        for one in answer.busiest {
            traffic
                .entry(one.client.clone().into())
                .or_default()
                .add(one);
        }
        page.lagging
            .extend(answer.lagging.into_iter().map(|stream| Lagging {
                member: member.clone(),
                watchers: stream.watchers,
                revisions_behind: stream.revisions_behind,
                keys: describe_range(&stream.key, &stream.range_end),
                client: stream.client.into(),
            }));
        for renewer in answer.renewers {
            let client = Name::from(renewer.client);
            renewers.extend(
                renewer
                    .leases
                    .into_iter()
                    .map(|lease| (lease, client.clone())),
            );
        }
    }
    page.busiest.extend(traffic.into_values());
    page.busiest.sort_by(|a, b| {
        b.load()
            .total_cmp(&a.load())
            .then(b.requests.cmp(&a.requests))
    });
    page.busiest.truncate(CLIENTS_MAX);
    page.lagging.sort_by_key(|stream| -stream.revisions_behind);
    match locks.map(tonic::Response::into_inner) {
        Ok(answer) => {
            page.has_more_locks = !answer.is_complete;
            page.locks.extend(
                answer
                    .locks
                    .into_iter()
                    .map(|found| lock(&found, &renewers)),
            );
        }
        Err(error) => page
            .gaps
            .problems
            .push(format!("Cannot list the locks: {error:#}")),
    }
    page
}

/// Sends a request that needs the role root to all members. Returns the responses with the names of their members.
pub(crate) async fn ask_as_root<T>(
    members: &Members,
    subject: &str,
    call: impl AsyncFn(Authorized) -> Result<Response<T>, Status>,
) -> (Vec<(String, T)>, Gaps) {
    let (mut answers, mut gaps) = (Vec::new(), Gaps::default());
    for (member, answer) in members.ask_all(call).await {
        let member = members.name(member);
        match answer {
            Ok(answer) => answers.push((member, answer.into_inner())),
            Err(status) if is_denial(&status) => gaps.is_denied = true,
            Err(status) => gaps.problems.push(format!(
                "Cannot list the {subject} of {member}: {}",
                status.message()
            )),
        }
    }
    let missing = members.missing().join(", ");
    if !missing.is_empty() {
        gaps.problems.push(format!(
            "Cannot list the {subject} of {missing}. The Overview page shows why"
        ));
    }
    (answers, gaps)
}

fn lock(found: &pb::Lock, renewers: &HashMap<i64, Name>) -> Lock {
    let lease = found.lease.unwrap_or_default();
    let name_length = found.key.iter().rposition(|byte| *byte == b'/');
    Lock {
        name: short_key(&found.key[..name_length.unwrap_or_default()]),
        key_hex: hex::encode(&found.key),
        holder: renewers.get(&lease.id).cloned(),
        lease: lease.into(),
        waiting: found.waiting,
    }
}

pub(crate) fn describe_range(key: &[u8], range_end: &[u8]) -> String {
    let is_prefix = match (key.split_last(), range_end.split_last()) {
        (Some((last, start)), Some((end, end_start))) => {
            start == end_start && last.checked_add(1) == Some(*end)
        }
        _ => false,
    };
    match (key, range_end) {
        (_, []) => short_key(key),
        ([] | [0], [0]) => "all keys".to_owned(),
        (_, [0]) => format!("from {}", short_key(key)),
        _ if is_prefix => format!("prefix {}", short_key(key)),
        _ => format!("{} to {}", short_key(key), short_key(range_end)),
    }
}

impl Traffic {
    fn add(&mut self, other: pb::Traffic) {
        self.client = other.client.into();
        self.requests_per_second += other.requests_per_second;
        self.received_bytes_per_second += other.received_bytes_per_second;
        self.sent_bytes_per_second += other.sent_bytes_per_second;
        self.request_seconds_per_second += other.request_seconds_per_second;
        self.requests += other.requests;
    }

    fn load(&self) -> f64 {
        self.requests_per_second
            + (self.received_bytes_per_second + self.sent_bytes_per_second) / BYTES_PER_REQUEST
    }
}

impl From<Option<pb::ClientName>> for Name {
    fn from(name: Option<pb::ClientName>) -> Self {
        let pb::ClientName { user, address } = name.unwrap_or_default();
        Self {
            user: escape_key(user.as_bytes()),
            address,
        }
    }
}
