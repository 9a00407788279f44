//! The text that `nodes` prints.

use super::result::{NodesResult, Parameters};
use crate::cluster::System;
use crate::figures::{format_three_digits as digits, format_with_thousands};

const MIB: f64 = (1 << 20) as f64;

pub(super) fn title(parameters: &Parameters) -> String {
    format!(
        "{}, {} nodes, mix {}, {} members, {} s{}",
        parameters.system,
        format_with_thousands(parameters.nodes.into()),
        parameters.mix.name(),
        parameters.members,
        parameters.seconds,
        if parameters.has_faults {
            ", with faults"
        } else {
            ""
        },
    )
}

pub(super) fn describe(result: &NodesResult) -> String {
    let (load, usage) = (&result.load, &result.usage);
    let mut verdict = match result.violations().join("; ") {
        reasons if reasons.is_empty() => "sustained".to_owned(),
        reasons => format!("not sustained: {reasons}"),
    };
    if result.is_generator_the_limit() {
        verdict += "; the load generator is the limit";
    }
    let rate =
        |count: u64| format_with_thousands((count as f64 / load.seconds.max(0.1)).round() as u64);
    let mut lines = vec![
        format!("{}: {verdict}", title(&result.parameters)),
        format!(
            "writes     {} a second; p50 {} ms, p99 {} ms, max {} ms; longest pause {} ms",
            rate(load.writes),
            digits(load.write_p50_ms),
            digits(load.write_p99_ms),
            digits(load.write_max_ms),
            digits(load.longest_pause_ms),
        ),
        format!(
            "watches    {} events a second; lag p99 {} ms, max {} ms; {} cancelled",
            rate(load.events),
            digits(load.watch_lag_p99_ms),
            digits(load.watch_lag_max_ms),
            load.cancelled_watches,
        ),
        format!(
            "requests   {} failed, {} repeated; {} compactions",
            load.failed_requests, load.retries, load.compactions
        ),
        format!(
            "CPU        {} of a core; busiest member {}",
            percent(usage.cores),
            percent(usage.member_cores)
        ),
        format!(
            "memory     {:.0} MiB; largest member {:.0} MiB",
            usage.memory_bytes / MIB,
            usage.member_memory_bytes / MIB
        ),
        format!(
            "disk       {} MB for a member",
            digits(usage.member_disk_bytes / 1e6)
        ),
    ];
    if let Some(bytes) = usage.member_sent_bytes_per_second {
        lines.push(format!(
            "network    {} MB/s from the busiest member",
            digits(bytes / 1e6)
        ));
    }
    if load.compactions > 0 {
        lines.push(format!(
            "compaction p99 of writes {} ms in the next 30 s, and {} ms at other times",
            digits(load.write_p99_after_compaction_ms),
            digits(load.write_p99_at_other_times_ms)
        ));
    }
    if load.list_ms > 0.0 {
        lines.push(format!(
            "list       {} s for all Pods",
            digits(load.list_ms / 1e3)
        ));
    }
    if let Some(backup) = &result.backup {
        lines.push(format!(
            "backup     lag {} s; base {} MB, changes {} kB/s, {} more bases with {} kB/s; {} of a core",
            digits(backup.lag_seconds_max),
            digits(backup.base_bytes / 1e6),
            digits(backup.change_bytes_per_second / 1e3), backup.later_bases, digits(backup.later_base_bytes_per_second / 1e3),
            percent(backup.cores),
        ));
    }
    lines.push(format!(
        "generator  {} of a core; p99 of its own delay {} ms",
        percent(usage.generator_cores),
        digits(load.lateness_p99_ms)
    ));
    if !load.first_error.is_empty() {
        lines.push(format!("first error: {}", load.first_error));
    }
    lines.join("\n  ")
}

pub(super) fn ratios(ours: &NodesResult, theirs: &NodesResult) -> String {
    let ratio = |figure: fn(&NodesResult) -> f64| digits(figure(ours) / figure(theirs));
    format!(
        "{}, relative to etcd: CPU time {}x, memory {}x, disk {}x, p50 {}x, p99 {}x, longest pause {}x",
        title(&ours.parameters),
        ratio(|it| it.usage.cores),
        ratio(|it| it.usage.memory_bytes),
        ratio(|it| it.usage.member_disk_bytes),
        ratio(|it| it.load.write_p50_ms),
        ratio(|it| it.load.write_p99_ms),
        ratio(|it| it.load.longest_pause_ms),
    )
}

pub(super) fn largest(system: System, results: &[NodesResult]) -> String {
    let runs = || results.iter().filter(|it| it.parameters.system == system);
    let sustained = runs().filter(|it| it.is_sustained());
    let Some(nodes) = sustained.map(|it| it.parameters.nodes).max() else {
        return format!("{system} sustains none of the node counts");
    };
    let failed = runs().filter(|it| !it.is_sustained());
    let note = match failed.min_by_key(|it| it.parameters.nodes) {
        Some(next) if next.is_generator_the_limit() => "; the load generator is the limit",
        _ => "",
    };
    format!(
        "{system} sustains {} nodes{note}",
        format_with_thousands(nodes.into())
    )
}

pub(super) fn percent(cores: f64) -> String {
    format!("{:.1} %", 100.0 * cores)
}
