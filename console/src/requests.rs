//! The Requests page: the slowest and the administrative requests of all members together.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use raftery_proto::insight as pb;
use serde::Serialize;

use crate::clients::{Gaps, Name, ask_as_root, describe_range};
use crate::members::{Members, insight};
use crate::text::escape_key;

/// A member reports no more, so a longer list could have gaps.
const SLOWEST_MAX: usize = 50;
const ACTIONS_MAX: usize = 100;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Requests {
    /// The slowest first.
    slowest: Vec<Slow>,
    /// The members' thresholds for a slow request.
    thresholds_micros: BTreeSet<u64>,
    /// The newest first.
    actions: Vec<Action>,
    #[serde(flatten)]
    gaps: Gaps,
}

/// The facts that both lists have.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    at_ms: u64,
    member: String,
    method: String,
    client: Name,
    code: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Slow {
    #[serde(flatten)]
    request: Request,
    took_micros: u64,
    keys: Option<u64>,
    request_bytes: u64,
    response_bytes: u64,
    /// Empty if the request names no key.
    range: String,
}

#[derive(Debug, Serialize)]
struct Action {
    #[serde(flatten)]
    request: Request,
    subject: String,
    count: u64,
}

pub(crate) async fn requests(members: &Members) -> Requests {
    let ask = async |channel| insight(channel).requests(pb::RequestsRequest {}).await;
    let (answers, gaps) = ask_as_root(members, "requests", ask).await;
    Requests {
        gaps,
        ..merge(answers)
    }
}

/// Takes the responses with the names of their members.
fn merge(answers: Vec<(String, pb::RequestsResponse)>) -> Requests {
    let mut page = Requests::default();
    for (member, answer) in answers {
        let request = |at_ms, method: &str, client: Option<pb::ClientName>, code| Request {
            at_ms,
            member: member.clone(),
            method: escape_key(method.trim_start_matches("/etcdserverpb.").as_bytes()),
            client: client.into(),
            code,
        };
        page.thresholds_micros.insert(answer.threshold_micros);
        page.slowest
            .extend(answer.slowest.into_iter().map(|it| Slow {
                request: request(it.at_unix_ms, &it.method, it.client, it.code),
                took_micros: it.took_micros,
                keys: it.keys,
                request_bytes: it.request_bytes,
                response_bytes: it.response_bytes,
                range: describe_range(&it.key, &it.range_end, &it.key_lengths),
            }));
        page.actions
            .extend(answer.actions.into_iter().rev().map(|it| Action {
                request: request(it.at_unix_ms, &it.method, it.client, it.code),
                subject: escape_key(it.subject.as_bytes()),
                count: it.count,
            }));
    }
    page.slowest.sort_by_key(|it| Reverse(it.took_micros));
    page.slowest.truncate(SLOWEST_MAX);
    page.actions.sort_by_key(|it| Reverse(it.request.at_ms));
    page.actions.truncate(ACTIONS_MAX);
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_of_all_members_are_merged_in_order() {
        let answer = |member: &str, numbers: [u64; 2]| {
            let slowest = numbers.map(|took_micros| pb::SlowRequest {
                took_micros,
                ..pb::SlowRequest::default()
            });
            let actions = numbers.map(|at_unix_ms| pb::Action {
                at_unix_ms,
                ..pb::Action::default()
            });
            let response = pb::RequestsResponse {
                slowest: slowest.into(),
                actions: actions.into(),
                threshold_micros: 1,
            };
            (member.to_owned(), response)
        };
        let page = merge(vec![answer("a", [1, 3]), answer("b", [2, 4])]);
        let slowest = (page.slowest.iter()).map(|it| (&*it.request.member, it.took_micros));
        let actions = (page.actions.iter()).map(|it| (&*it.request.member, it.request.at_ms));
        let expected = [("b", 4), ("a", 3), ("b", 2), ("a", 1)];
        assert_eq!(Vec::from_iter(slowest), expected);
        assert_eq!(Vec::from_iter(actions), expected);
    }
}
