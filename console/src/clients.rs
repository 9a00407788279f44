//! The page Clients: the busiest ones of all members together, watchers that lag, and locks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use raftery_client::{Authorized, is_denial};
use raftery_proto::insight as pb;
use serde::Serialize;
use tonic::{Response, Status};

use crate::data::Lease;
use crate::members::{CALL_TIMEOUT, Members, insight};
use crate::text::{escape_key, short_key};

const CLIENTS_MAX: usize = 20;
/// Members before 0.13.0 cut keys to this length, and do not say so.
const CUT_KEY_BYTES: usize = 256;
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
    /// The holder, and the first waiters in their order.
    claims: Vec<Claim>,
    /// The number of further waiters.
    unlisted: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Claim {
    key_hex: String,
    lease: Lease,
    renewal: Option<Renewal>,
}

/// The last grant or renewal of a lease that a member remembers.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Renewal {
    client: Name,
    member: String,
    /// Members before 0.13.0 name only connected clients, without a time.
    age_ms: Option<u64>,
}

pub(crate) async fn clients(members: &Members) -> Clients {
    let ask_for_locks = async |channel| insight(channel).locks(pb::LocksRequest::default()).await;
    let locks = members.ask_any(CALL_TIMEOUT, ask_for_locks).await;
    let found = locks.iter().flat_map(|it| &it.get_ref().locks);
    let request = pb::ClientsRequest {
        leases: found.flat_map(leases).map(|it| it.id).collect(),
    };
    let ask_for_clients = async |channel| insight(channel).clients(request.clone()).await;
    let (answers, gaps) = ask_as_root(members, "clients", ask_for_clients).await;
    let mut page = Clients {
        gaps,
        ..Clients::default()
    };
    let mut traffic = BTreeMap::<Name, Traffic>::new();
    let mut renewers: Vec<(i64, Renewal)> = Vec::new();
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
                keys: describe_range(&stream.key, &stream.range_end, &stream.key_lengths),
                client: stream.client.into(),
            }));
        for renewer in answer.renewers {
            let renewal = Renewal {
                client: renewer.client.into(),
                member: member.clone(),
                age_ms: renewer.age_ms,
            };
            renewers.extend(renewer.leases.into_iter().map(|id| (id, renewal.clone())));
        }
    }
    // The map keeps the last entry for each lease.
    renewers.sort_by_key(|(_, it)| Reverse(it.age_ms));
    let renewers = HashMap::from_iter(renewers);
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

fn leases(lock: &pb::Lock) -> impl Iterator<Item = &pb::Lease> {
    lock.lease.iter().chain(&lock.waiters)
}

fn lock(found: &pb::Lock, renewers: &HashMap<i64, Renewal>) -> Lock {
    let name_length = found.key.iter().rposition(|byte| *byte == b'/');
    let name = &found.key[..name_length.unwrap_or_default()];
    let claim = |lease: &pb::Lease| {
        let sign = if lease.id < 0 { "-" } else { "" };
        let suffix = format!("/{sign}{:x}", lease.id.unsigned_abs());
        Claim {
            key_hex: hex::encode([name, suffix.as_bytes()].concat()),
            lease: (*lease).into(),
            renewal: renewers.get(&lease.id).cloned(),
        }
    };
    Lock {
        name: short_key(name),
        claims: leases(found).map(claim).collect(),
        unlisted: found.waiting.saturating_sub(found.waiters.len() as u64),
    }
}

/// A member sends only the start of a long key, with the `lengths` of the whole key and range end.
pub(crate) fn describe_range(key: &[u8], range_end: &[u8], lengths: &[u64]) -> String {
    let [from, to] = [(key, 0), (range_end, 1)].map(|(start, at)| match lengths.get(at) {
        Some(&length) if length == start.len() as u64 => escape_key(start),
        Some(length) => format!("{}… ({length} bytes)", escape_key(start)),
        None if start.len() < CUT_KEY_BYTES => escape_key(start),
        None => format!("{}…", escape_key(start)),
    });
    let is_prefix = match (key.split_last(), range_end.split_last()) {
        (Some((last, start)), Some((end, end_start))) => {
            start == end_start && last.checked_add(1) == Some(*end)
        }
        _ => false,
    };
    match (key, range_end) {
        (_, []) => from,
        ([] | [0], [0]) => "all keys".to_owned(),
        (_, [0]) => format!("from {from}"),
        _ if is_prefix => format!("prefix {from}"),
        _ => format!("{from} to {to}"),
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
