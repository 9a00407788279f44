//! `raftery quota`.

use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;

use anyhow::{Result, ensure};
use raftery_client::Authorized;
use raftery_console::text::unescape_key;
use raftery_proto::etcdserverpb::StatusRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::quotas::quotas_client::QuotasClient;
use raftery_proto::quotas::{DeleteRequest, ListRequest, PrefixUsage, Report, Rule, RuleUsage};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::client::Client;
use super::printer::Printer;
use crate::args::{QuotaCommand, QuotaSetArgs};
use crate::output::{count, escape_key, format_bytes, format_table, printable_lines};
use crate::progress::Progress;

const HEADINGS: [&str; 7] = [
    "RULE", "PREFIX", "SIZE", "MAX SIZE", "KEYS", "MAX KEYS", "USED",
];

/// Live data above this share of the cluster's quota leaves too little history to compact.
const OVERCOMMITTED_PERCENT: u64 = 80;

/// The result as JSON and as text.
type Outcome = (Value, String);

pub(crate) async fn run(command: &QuotaCommand, program: &'static str) -> Result<()> {
    let args = command.client();
    // If the cluster is reached through endpoints, its members refuse the change.
    ensure!(
        args.cluster.is_none() || matches!(command, QuotaCommand::List { .. }),
        "the operator manages the quotas of a RaftCluster\nChange spec.quotas with `kubectl edit raftcluster`."
    );
    let printer = Printer::new(args)?;
    let outcome = Progress::logging(async |progress| {
        send(command, &mut Client::find(args, program, progress).await?).await
    });
    let (json, text) = outcome.await?;
    printer.print(
        || json.to_string(),
        |out| writeln!(out, "{}", printable_lines(&text)),
    )
}

async fn send(command: &QuotaCommand, client: &mut Client) -> Result<Outcome> {
    match command {
        QuotaCommand::Set(args) => set(args, client).await,
        QuotaCommand::List { prefix, limit, .. } => {
            let prefix = prefix.as_ref().map(|it| unescape_key(it.as_bytes()));
            let request = ListRequest {
                prefix: prefix.unwrap_or_default().into(),
                limit: *limit,
            };
            let send = async |it| quotas(it).list(request.clone()).await.map_err(explain);
            let report = client.read("list the quotas", send).await?.into_inner();
            let rules = Value::from_iter(report.rules.iter().map(usage_json));
            Ok((
                json!({"enabled": report.is_enabled, "rules": rules}),
                table(&report),
            ))
        }
        QuotaCommand::Delete { name, .. } => {
            let request = DeleteRequest { name: name.clone() };
            let send = async |it| quotas(it).delete(request.clone()).await.map_err(explain);
            client.write("delete the quota", send).await?;
            Ok((json!({"name": name}), format!("Quota {name} deleted")))
        }
    }
}

async fn set(args: &QuotaSetArgs, client: &mut Client) -> Result<Outcome> {
    let rule = Rule {
        name: args.name.clone(),
        prefix: unescape_key(args.prefix.as_bytes()).into(),
        each: args.each,
        bytes_max: args.size,
        keys_max: args.keys,
    };
    let replace = async |it: Authorized| {
        let old = usage_of(&rule.name, it.clone()).await;
        quotas(it).set(rule.clone()).await.map_err(explain)?;
        Ok(old.and_then(|it| it.rule))
    };
    let old = client.write("set the quota", replace).await?;
    // The rule is set, so a failure of these reads only costs the warnings.
    let inspect = async |it: Authorized| {
        let usage = usage_of(&rule.name, it.clone()).await;
        let status = MaintenanceClient::new(it).status(StatusRequest {}).await;
        Ok((usage, status.map_or(0, |it| it.get_ref().db_size_quota)))
    };
    let (usage, cluster_bytes) = client.try_members(inspect).await.unwrap_or_default();
    let warnings = [
        old.and_then(|old| replacement_warning(&old, &rule)),
        prefix_warning(&rule),
        size_warning(&rule, cluster_bytes.try_into().unwrap_or(0)),
        usage.and_then(|usage| usage_warning(&rule, &usage)),
    ];
    for warning in warnings.into_iter().flatten() {
        writeln!(io::stderr(), "Warning: {warning}")?;
    }
    Ok((
        rule_json(&rule),
        format!("Quota {} limits {}", rule.name, describe(&rule)),
    ))
}

/// Returns a rule with its fullest prefix, unless the rule is missing or the request fails.
async fn usage_of(name: &str, channel: Authorized) -> Option<RuleUsage> {
    let request = ListRequest {
        limit: 1,
        ..ListRequest::default()
    };
    let report = quotas(channel).list(request).await.ok()?.into_inner();
    let has_name = |it: &RuleUsage| it.rule.as_ref().is_some_and(|it| it.name == name);
    report.rules.into_iter().find(has_name)
}

fn describe(rule: &Rule) -> String {
    let limits = [
        rule.bytes_max.map(size),
        rule.keys_max.map(|it| count(it, "key")),
    ];
    let limits = Vec::from_iter(limits.into_iter().flatten()).join(" and ");
    let each = if rule.each { "each child of " } else { "" };
    format!("{each}{} to {limits}", escape_key(&rule.prefix))
}

fn replacement_warning(old: &Rule, new: &Rule) -> Option<String> {
    let drops_limit = (&old.prefix, old.each) != (&new.prefix, new.each)
        || (old.bytes_max.is_some() && new.bytes_max.is_none())
        || (old.keys_max.is_some() && new.keys_max.is_none());
    drops_limit.then(|| {
        format!(
            "this replaces the whole rule, which limited {}.",
            describe(old)
        )
    })
}

fn prefix_warning(rule: &Rule) -> Option<String> {
    let prefix = escape_key(&rule.prefix);
    if rule.prefix.ends_with(b"/") {
        None
    } else if rule.each {
        Some(format!(
            "all keys below {prefix}/ share one quota. To limit each of its children, end the prefix with a slash."
        ))
    } else {
        rule.prefix.contains(&b'/').then(|| {
            format!("keys below {prefix}2/ also count. To limit only {prefix}/, end the prefix with a slash.")
        })
    }
}

/// A `cluster_bytes` of 0 means that the cluster's quota is unknown.
fn size_warning(rule: &Rule, cluster_bytes: u64) -> Option<String> {
    let safe_bytes = cluster_bytes / 100 * OVERCOMMITTED_PERCENT;
    (cluster_bytes > 0 && rule.bytes_max? > safe_bytes).then(|| {
        format!(
            "the cluster's quota is {}, so one prefix can still fill it. Keep the sum of all sizes below 70 % of that.",
            size(cluster_bytes)
        )
    })
}

fn usage_warning(rule: &Rule, usage: &RuleUsage) -> Option<String> {
    let Some(used) = usage.prefixes.first().filter(|it| it.keys > 0) else {
        return (!usage.is_counting).then(|| {
            "the rule matches no keys yet. If you expected some, check the prefix.".to_owned()
        });
    };
    let is_full = rule.bytes_max.is_some_and(|max| used.bytes >= max)
        || rule.keys_max.is_some_and(|max| used.keys >= max);
    is_full.then(|| {
        format!(
            "{} already holds {} in {}, so it accepts no new keys.",
            escape_key(&used.prefix),
            size(used.bytes),
            count(used.keys, "key")
        )
    })
}

/// A list of many long prefixes exceeds the default limit.
fn quotas(channel: Authorized) -> QuotasClient<Authorized> {
    QuotasClient::new(channel).max_decoding_message_size(usize::MAX)
}

fn explain(status: Status) -> Status {
    if status.code() != Code::Unimplemented {
        return status;
    }
    Status::unimplemented(
        "this member is etcd or an older Raftery. Quotas by prefix need Raftery 0.11.0 or later on all members",
    )
}

fn table(report: &Report) -> String {
    if !report.is_enabled {
        return "No quotas. They need cluster version 9: upgrade all members to 0.11.0 or later."
            .to_owned();
    }
    if report.rules.is_empty() {
        return "No quotas found".to_owned();
    }
    let (mut rows, mut notes) = (Vec::new(), Vec::new());
    for usage in &report.rules {
        let rule = usage.rule.clone().unwrap_or_default();
        if rule.each || usage.prefixes.is_empty() {
            rows.push(row(&rule, None));
        }
        rows.extend(usage.prefixes.iter().map(|it| row(&rule, Some(it))));
        let (name, shown, all) = (&rule.name, usage.prefixes.len() as u64, usage.prefix_count);
        if shown < all {
            notes.push(format!(
                "\nThe rule {name} has {all} prefixes. To see more, use --limit or --prefix."
            ));
        }
        if usage.is_counting {
            notes.push(format!("\nThe member is still counting the keys of the rule {name}, so its figures may be too low."));
        }
    }
    format_table(&HEADINGS, rows).trim_end().to_owned() + &notes.concat()
}

/// Without `used`, the row describes the rule itself.
fn row(rule: &Rule, used: Option<&PrefixUsage>) -> Vec<String> {
    let own = || escape_key(&rule.prefix) + if rule.each { " (each)" } else { "" };
    let cells = [
        Some(rule.name.clone()),
        Some(used.map_or_else(own, |it| escape_key(&it.prefix))),
        used.map(|it| size(it.bytes)),
        rule.bytes_max.map(size),
        used.map(|it| it.keys.to_string()),
        rule.keys_max.map(|it| it.to_string()),
        used.map(|it| fill(rule, it)),
    ];
    cells.map(|it| it.unwrap_or_else(|| "-".to_owned())).into()
}

/// Rounds down, so that only a full prefix shows 100 %.
fn fill(rule: &Rule, used: &PrefixUsage) -> String {
    if rule.bytes_max == Some(0) || rule.keys_max == Some(0) {
        return "blocked".to_owned();
    }
    let percent = |used: u64, max: Option<u64>| max.map_or(0, |max| used.saturating_mul(100) / max);
    let percent = percent(used.bytes, rule.bytes_max).max(percent(used.keys, rule.keys_max));
    format!("{percent}%")
}

fn size(bytes: u64) -> String {
    format_bytes(bytes.try_into().unwrap_or(i64::MAX))
}

/// Programs read this: fields may be added, but never renamed or removed.
fn rule_json(rule: &Rule) -> Value {
    json!({
        "name": rule.name,
        "prefix": escape_key(&rule.prefix),
        "each": rule.each,
        "maxBytes": rule.bytes_max,
        "maxKeys": rule.keys_max,
    })
}

fn usage_json(usage: &RuleUsage) -> Value {
    let prefix = |it: &PrefixUsage| json!({"prefix": escape_key(&it.prefix), "bytes": it.bytes, "keys": it.keys});
    let mut json = rule_json(&usage.rule.clone().unwrap_or_default());
    json["prefixes"] = usage.prefixes.iter().map(prefix).collect();
    json["prefixCount"] = usage.prefix_count.into();
    json["counting"] = usage.is_counting.into();
    json["refusals"] = usage.refusals.into();
    json
}
