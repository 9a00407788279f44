//! `raftery quota`.

use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;

use anyhow::{Result, ensure};
use raftery_client::Authorized;
use raftery_diagnosis::Quota;
use raftery_diagnosis::text::unescape_key;
use raftery_proto::etcdserverpb::StatusRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::insight::MemberRequest;
use raftery_proto::insight::insight_client::InsightClient;
use raftery_proto::quotas::quotas_client::QuotasClient;
use raftery_proto::quotas::{DeleteRequest, ListRequest, PrefixUsage, Report, Rule, RuleUsage};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::client::Client;
use super::printer::{Outcome, print_outcome};
use crate::args::{QuotaCommand, QuotaSetArgs};
use crate::output::{count, escape_key, format_bytes, format_table, slash_warning};

const HEADINGS: [&str; 7] = [
    "RULE", "PREFIX", "SIZE", "MAX SIZE", "KEYS", "MAX KEYS", "USED",
];

/// Live data above this share of the cluster's quota leaves too little history to compact.
const OVERCOMMITTED_PERCENT: u64 = 80;
/// A key of 24 bytes with an empty value counts this much in a quota, and takes about this much memory.
const SHORT_KEY_BYTES: u64 = 88;
const KEY_MEMORY_BYTES: u64 = 170;

pub(crate) async fn run(command: &QuotaCommand) -> Result<()> {
    let args = command.client();
    // If the cluster is reached through endpoints, its members refuse the change.
    ensure!(
        args.cluster.is_none() || matches!(command, QuotaCommand::List { .. }),
        "the operator manages the quotas of a RaftCluster\nChange spec.quotas with `kubectl edit raftcluster`."
    );
    print_outcome(args, async |client| send(command, client).await).await
}

async fn send(command: &QuotaCommand, client: &Client) -> Result<Outcome> {
    match command {
        QuotaCommand::Set(args) => set(args, client).await,
        QuotaCommand::List { prefix, limit, .. } => {
            let prefix = prefix.as_ref().map(|it| unescape_key(it.as_bytes()));
            let request = ListRequest {
                prefix: prefix.unwrap_or_default().into(),
                limit: *limit,
                serializable: false,
            };
            let send = async |it| quotas(it).list(request.clone()).await.map_err(explain);
            let report = client.read("list the quotas", send).await?.into_inner();
            let rules = Value::from_iter(report.rules.iter().map(usage_json));
            let json = json!({"enabled": report.is_enabled, "rules": rules});
            Ok((json.to_string(), table(&report)))
        }
        QuotaCommand::Delete { name, .. } => {
            let request = DeleteRequest { name: name.clone() };
            let send = async |it| quotas(it).delete(request.clone()).await.map_err(explain);
            client.write("delete the quota", send).await?;
            let text = format!("Quota {name} deleted");
            Ok((json!({"name": name}).to_string(), text))
        }
    }
}

async fn set(args: &QuotaSetArgs, client: &Client) -> Result<Outcome> {
    let is_named = |it: &RuleUsage| it.rule.as_ref().is_some_and(|it| it.name == args.name);
    let replace = async |it: Authorized| {
        let rules = all_rules(it.clone()).await;
        let old = rules.iter().flatten().find(|usage| is_named(usage));
        let old = old.and_then(|it| it.rule.clone());
        let mut rule = match (&args.prefix, &old) {
            (Some(prefix), _) => Rule {
                name: args.name.clone(),
                prefix: unescape_key(prefix.as_bytes()).into(),
                each: args.each,
                ..Rule::default()
            },
            (None, Some(old)) => old.clone(),
            (None, None) => {
                let message = "this user sees no rule of that name, and a new rule needs --prefix";
                return rules.and(Err(Status::not_found(message)));
            }
        };
        (rule.bytes_max, rule.keys_max) =
            (args.size.or(rule.bytes_max), args.keys.or(rule.keys_max));
        quotas(it).set(rule.clone()).await.map_err(explain)?;
        Ok((old, rule))
    };
    let (old, rule) = client.write("set the quota", replace).await?;
    // The rule is set, so a failure of these reads only costs the warnings.
    let inspect = async |it: Authorized| {
        let rules = all_rules(it.clone()).await.unwrap_or_default();
        let member = InsightClient::new(it.clone())
            .member(MemberRequest {})
            .await;
        let memory = member.ok().and_then(|it| it.into_inner().stored_memory);
        let status = MaintenanceClient::new(it).status(StatusRequest {}).await;
        Ok((
            rules,
            memory,
            status.map_or(0, |it| it.get_ref().db_size_quota),
        ))
    };
    let (rules, memory, cluster_bytes) = client.try_members(inspect).await.unwrap_or_default();
    let warnings = [
        old.and_then(|old| replacement_warning(&old, &rule)),
        prefix_warning(&rule),
        size_warning(&rule, cluster_bytes.try_into().unwrap_or(0)),
        memory.and_then(|it| memory_warning(&rules, it.bytes_max)),
        (rules.into_iter().find(is_named)).and_then(|usage| usage_warning(&rule, &usage)),
    ];
    for warning in warnings.into_iter().flatten() {
        writeln!(io::stderr(), "Warning: {warning}")?;
    }
    let text = format!("Quota {} limits {}", rule.name, describe(&rule));
    Ok((rule_json(&rule).to_string(), text))
}

/// Returns each rule with its fullest prefix.
async fn all_rules(channel: Authorized) -> Result<Vec<RuleUsage>, Status> {
    let request = ListRequest {
        limit: 1,
        ..ListRequest::default()
    };
    let report = quotas(channel).list(request).await;
    report.map(|it| it.into_inner().rules).map_err(explain)
}

fn describe(rule: &Rule) -> String {
    let limits = [
        rule.bytes_max.map(format_bytes),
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
    if rule.each && !rule.prefix.ends_with(b"/") {
        Some(format!(
            "all keys below {prefix}/ share one quota. To limit each of its children, end the prefix with a slash."
        ))
    } else {
        slash_warning(&rule.prefix)
    }
}

/// A `cluster_bytes` of 0 means that the cluster's quota is unknown.
fn size_warning(rule: &Rule, cluster_bytes: u64) -> Option<String> {
    let safe_bytes = cluster_bytes / 100 * OVERCOMMITTED_PERCENT;
    (cluster_bytes > 0 && rule.bytes_max? > safe_bytes).then(|| {
        format!(
            "the cluster's quota is {}, so one prefix can still fill it. Keep the sum of all sizes below 70 % of that.",
            format_bytes(cluster_bytes)
        )
    })
}

/// Counts the present children of a rule with `each`, and no rule below another. A `memory_bytes` of 0 means no limit.
fn memory_warning(usages: &[RuleUsage], memory_bytes: u64) -> Option<String> {
    let rules = || (usages.iter()).filter_map(|it| Some((it.rule.as_ref()?, it.prefix_count)));
    let is_nested = |rule: &Rule| {
        rules()
            .any(|(outer, _)| outer.prefix != rule.prefix && rule.prefix.starts_with(&outer.prefix))
    };
    let mut allowed = 0_u64;
    for (rule, prefixes) in rules().filter(|it| !is_nested(it.0)) {
        let by_size = rule.bytes_max.map(|it| it / SHORT_KEY_BYTES);
        let keys = by_size.into_iter().chain(rule.keys_max).min().unwrap_or(0);
        allowed = allowed.saturating_add(keys.saturating_mul(prefixes.max(1)));
    }
    let held = memory_bytes / KEY_MEMORY_BYTES;
    (memory_bytes > 0 && allowed > held).then(|| {
        format!(
            "the rules allow {allowed} keys, but the members' memory holds about {held}. Limit them with --keys, or raise the memory limit."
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
            format_bytes(used.bytes),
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
        let quota = Quota::from(usage.clone());
        if rule.each || usage.prefixes.is_empty() {
            rows.push(row(&rule, None, None));
        }
        let fills = quota.fullest.iter().map(|it| quota.format_fill(it));
        rows.extend(
            (usage.prefixes.iter().zip(fills)).map(|(it, fill)| row(&rule, Some(it), Some(fill))),
        );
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
fn row(rule: &Rule, used: Option<&PrefixUsage>, fill: Option<String>) -> Vec<String> {
    let own = || escape_key(&rule.prefix) + if rule.each { " (each)" } else { "" };
    let cells = [
        Some(rule.name.clone()),
        Some(used.map_or_else(own, |it| escape_key(&it.prefix))),
        used.map(|it| format_bytes(it.bytes)),
        rule.bytes_max.map(format_bytes),
        used.map(|it| it.keys.to_string()),
        rule.keys_max.map(|it| it.to_string()),
        fill,
    ];
    cells.map(|it| it.unwrap_or_else(|| "-".to_owned())).into()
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
