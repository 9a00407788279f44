//! Turns a member's record of its requests into files of the archive. Each field is listed here, so that the key ranges
//! of slow requests stay out.

use raftery_behaviour::MemberId;
use raftery_proto::insight::{
    Action, AlarmEpisode, ClientName, Failures, RequestsResponse, ServedResponse, SlowRequest,
};
use serde_json::{Value, json};

const HEADINGS: &str = "at_unix_ms,span_ms,requests,p99_micros,failed_requests,fsyncs,fsync_mean_micros,\
    fsync_p99_micros,cpu_ms,throttled_ms,resident_bytes,total_bytes,memory_refusals,connection_refusals\n";

/// Returns CSV.
pub(super) fn samples(served: &ServedResponse) -> String {
    let mut text = HEADINGS.to_owned();
    for it in &served.samples {
        let cells = [
            it.at_unix_ms,
            it.span_ms.into(),
            it.requests.into(),
            it.p99_micros.into(),
            it.failed_requests.into(),
            it.syncs.into(),
            it.sync_mean_micros.into(),
            it.sync_p99_micros.into(),
            it.cpu_ms.into(),
            it.throttled_ms.into(),
            it.resident_bytes,
            it.total_bytes,
            it.memory_refusals.into(),
            it.connection_refusals.into(),
        ];
        text += &format!("{}\n", cells.map(|it| it.to_string()).join(","));
    }
    text
}

pub(super) fn failures(served: &ServedResponse) -> Value {
    let failure = |it: &Failures| json!({"fromUnixMs": it.from_unix_ms, "untilUnixMs": it.until_unix_ms, "count": it.count, "error": it.error});
    let alarm = |it: &AlarmEpisode| {
        let alarm = it.alarm.as_ref();
        json!({
            "fromUnixMs": it.from_unix_ms,
            "untilUnixMs": it.until_unix_ms,
            "kind": alarm.map(|it| &it.kind),
            "member": alarm.filter(|it| it.member != 0).map(|it| MemberId(it.member)),
        })
    };
    json!({
        "failures": Value::from_iter(served.failures.iter().map(failure)),
        "alarms": Value::from_iter(served.alarms.iter().map(alarm)),
    })
}

pub(super) fn requests(requests: &RequestsResponse) -> Value {
    let client = |it: &ClientName| json!({"user": it.user, "address": it.address});
    let slow = |it: &SlowRequest| {
        json!({
            "atUnixMs": it.at_unix_ms,
            "method": it.method,
            "client": it.client.as_ref().map(client),
            "tookMicros": it.took_micros,
            "code": it.code,
            "keyCount": it.keys,
            "requestBytes": it.request_bytes,
            "responseBytes": it.response_bytes,
        })
    };
    let action = |it: &Action| {
        json!({
            "atUnixMs": it.at_unix_ms,
            "method": it.method,
            "client": it.client.as_ref().map(client),
            "subject": it.subject,
            "code": it.code,
            "count": it.count,
        })
    };
    json!({
        "thresholdMicros": requests.threshold_micros,
        "slowest": Value::from_iter(requests.slowest.iter().map(slow)),
        "actions": Value::from_iter(requests.actions.iter().map(action)),
    })
}
