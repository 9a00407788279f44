//! `raftery quota`.

use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;

use anyhow::{Result, ensure};
use raftery_client::Authorized;
use raftery_console::text::unescape_key;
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
    let send = async |it| quotas(it).set(rule.clone()).await.map_err(explain);
    client.write("set the quota", send).await?;
    let prefix = escape_key(&rule.prefix);
    if rule.each && !rule.prefix.ends_with(b"/") {
        writeln!(
            io::stderr(),
            "Warning: all keys below {prefix}/ share one quota. To limit each of its children, end the prefix with a slash."
        )?;
    }
    let limits = [args.size.map(size), args.keys.map(|it| count(it, "key"))];
    let limits = Vec::from_iter(limits.into_iter().flatten()).join(" and ");
    let each = if rule.each { "each child of " } else { "" };
    Ok((
        rule_json(&rule),
        format!("Quota {} limits {each}{prefix} to {limits}", rule.name),
    ))
}

/// A rule may have any number of children.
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
                "\nThe rule {name} has {all} prefixes. To see all of them, add --limit 0."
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
