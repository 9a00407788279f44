//! Describes single requests: the slowest ones, and the administrative actions for the timeline.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raftery_behaviour::MemberId;
use raftery_proto::insight::{Action, ClientName, SlowRequest};

use super::format::{clock, heading, latency};
use crate::cluster::screen::{Column, Screen};
use crate::output::format_bytes;
use crate::report::dossier::Dossier;

const SLOWEST_MAX: usize = 10;
/// Programs send these on a schedule.
const ROUTINE_METHODS: [&str; 3] = ["Compact", "Defragment", "Snapshot"];
/// If one client has more records of a routine action than this, they become one line.
const ROUTINE_LINES_MAX: usize = 2;
/// A client logs in and repeats a denied request within this time.
const LOGIN_MS_MAX: u64 = 3_000;

pub(super) fn show_slowest(dossier: &Dossier, screen: &mut Screen) {
    let thresholds = dossier.requests.iter().map(|(_, it)| it.threshold_micros);
    let Some(threshold) = thresholds.max() else {
        return;
    };
    heading("SLOWEST REQUESTS", screen);
    let mut slowest = Vec::new();
    for (member, requests) in &dossier.requests {
        slowest.extend(requests.slowest.iter().map(|it| (&**member, it)));
    }
    if slowest.is_empty() {
        let threshold = latency(threshold);
        return screen.line(&format!(
            "No recorded request took longer than {threshold}."
        ));
    }
    slowest.sort_by_key(|(_, it)| Reverse(it.took_micros));
    slowest.truncate(SLOWEST_MAX);
    let columns: [Column<(&str, &SlowRequest)>; 8] = [
        ("TIME", |(_, it)| Some(clock(it.at_unix_ms))),
        ("MEMBER", |(member, _)| Some((*member).to_owned())),
        ("METHOD", |(_, it)| Some(method(&it.method).to_owned())),
        ("DURATION", |(_, it)| Some(latency(it.took_micros))),
        ("RESULT", |(_, it)| Some(it.code.clone())),
        ("KEYS", |(_, it)| Some(it.keys?.to_string())),
        ("IN/OUT", |(_, it)| {
            let sizes = [it.request_bytes, it.response_bytes];
            Some(sizes.map(format_bytes).join("/"))
        }),
        ("CLIENT", |(_, it)| Some(client(it.client.as_ref()))),
    ];
    screen.columns(&columns, &slowest);
}

/// Returns the time and the description of each administrative action.
pub(super) fn actions(dossier: &Dossier) -> Vec<(u64, String)> {
    let mut groups = BTreeMap::<_, Vec<(&str, &Action)>>::new();
    for (member, requests) in &dossier.requests {
        for (at, action) in requests.actions.iter().enumerate() {
            if (requests.actions.get(at + 1))
                .is_some_and(|next| is_repeated_after_login(action, next))
            {
                continue;
            }
            let sender = action.client.as_ref().map(|it| (&it.user, &it.address));
            let key = (method(&action.method), sender, &action.code);
            groups.entry(key).or_default().push((&**member, action));
        }
    }
    let mut lines = Vec::new();
    for ((method, ..), group) in groups {
        let is_routine = ROUTINE_METHODS.contains(&method) && group.len() > ROUTINE_LINES_MAX;
        for records in group.chunks(if is_routine { group.len() } else { 1 }) {
            let times = records.iter().map(|(_, it)| it.count).sum();
            let last = records.iter().max_by_key(|(_, it)| it.at_unix_ms);
            lines.extend(last.map(|(to, it)| (it.at_unix_ms, describe(dossier, to, it, times))));
        }
    }
    lines
}

/// A client may try its certificate, or no credentials, before it logs in. Only the second attempt is of interest.
fn is_repeated_after_login(first: &Action, next: &Action) -> bool {
    let (Some(before), Some(after)) = (&first.client, &next.client) else {
        return false;
    };
    // etcd's code for a missing user is InvalidArgument.
    let is_denied = first.code == "PermissionDenied"
        || (first.code == "InvalidArgument" && before.user.is_empty());
    is_denied
        && first.count == 1
        && before.user != after.user
        && (&first.method, &first.subject, &before.address)
            == (&next.method, &next.subject, &after.address)
        && next.at_unix_ms.saturating_sub(first.at_unix_ms) <= LOGIN_MS_MAX
}

fn describe(dossier: &Dossier, member: &str, action: &Action, times: u64) -> String {
    if action.method == "ForcedRecovery" {
        return format!(
            "Forced recovery: {member} became the only member ({}). Any acknowledged writes that {member} had not \
             received were lost.",
            action.subject
        );
    }
    let (method, client) = (method(&action.method), client(action.client.as_ref()));
    if let Some(event) = import_event(method, action, times) {
        return format!("{event}. The request was sent by {client} to {member}.");
    }
    let mut subject = with_names(dossier, &action.subject);
    if !subject.is_empty() {
        subject = format!(" ({subject})");
    }
    let result = match &*action.code {
        "OK" => "succeeded".to_owned(),
        code => format!("failed with {code}"),
    };
    let repeated = match times {
        0 | 1 => String::new(),
        times => format!(", the last of {times} such requests"),
    };
    format!("{method}{subject} {result}, sent by {client} to {member}{repeated}.")
}

/// Describes a step of an import, a restore or a migration. Returns `None` for other actions.
fn import_event(method: &str, action: &Action, times: u64) -> Option<String> {
    let what = match method {
        "Step" => "An import or restore",
        "Move" => "A migration from etcd",
        _ => return None,
    };
    Some(match (&*action.code, &*action.subject) {
        ("OK", "begin") if times > 1 => format!("{what} was resumed"),
        ("OK", "begin") => format!("{what} began"),
        ("OK", "seal") => format!("{what} had copied all data, and sealed this cluster"),
        ("OK", "cancel") => format!("{what} was cancelled"),
        ("OK", other) => format!("{what} finished{}", other.strip_prefix("finish")?),
        (code, verb) => format!("{what} failed to {verb} with {code}"),
    })
}

/// Replaces each `member ID` with the member's name.
fn with_names(dossier: &Dossier, subject: &str) -> String {
    let mut words = Vec::<String>::new();
    for word in subject.split(' ') {
        let id = u64::from_str_radix(word, 16).ok();
        let id = id.filter(|_| words.pop_if(|last| *last == "member").is_some());
        words.push(id.map_or_else(|| word.to_owned(), |id| dossier.name(MemberId(id))));
    }
    words.join(" ")
}

fn method(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn client(name: Option<&ClientName>) -> String {
    match name.map(|it| (&*it.user, &*it.address)) {
        None | Some(("", "")) => "an unknown client".to_owned(),
        Some(("", one) | (one, "")) => one.to_owned(),
        Some((user, address)) => format!("{user} at {address}"),
    }
}
