//! Compares each member's figures with absolute limits. Scores compare the members with each other, so they miss what
//! all members share.

use raftery_proto::insight::{Certificate, MemberResponse};

use super::conduct::reach_micros;
use super::vitals::{Vitals, format_date, format_percentile, size};
use super::{Sightings, own_name};
use crate::advice::Step;
use crate::finding::{Finding, Level};
use crate::text::format_duration;

/// From this mean latency on, a disk is slow. Network storage needs a few milliseconds.
pub const SLOW_SYNC_MICROS: u32 = 50_000;
/// Above this p99, the latency of requests is high.
pub const SLOW_REQUEST_MICROS: u32 = 250_000;
/// A disk is also slow if the p99 of many fsyncs reaches this bucket, even though most of them are fast.
const SLOW_SYNC_P99_MICROS: u32 = 256_000;
const SYNCS_FOR_P99_MIN: u32 = 100;
const HANGING_SYNC_MICROS: u64 = 2_000_000;
/// The p99 of fewer requests is the slowest one, such as a list or a write that has waited for an election.
const REQUESTS_FOR_P99_MIN: u32 = 100;
const SLOW_QUORUM_MICROS: u64 = 100_000;
/// A member lacks CPU time if its timers fire so late on average.
pub const LATE_TIMER_MICROS: u32 = 20_000;
/// It also does if its cgroup is throttled for this share of the time.
pub const THROTTLED_PERCENT: u64 = 25;
const ERROR_PERCENT: f64 = 1.0;
const FAILED_REQUESTS_MIN: u32 = 3;
const MEMORY_PERCENT_MAX: u64 = 90;
/// One address may have only three quarters of the connections.
const CONNECTIONS_PERCENT_MAX: u64 = 70;
const VOLUME_FREE_PERCENT_MIN: u64 = 10;
const PLENTY_BYTES_MIN: u64 = 1 << 30;
const FULL_VOLUME_BYTES: u64 = 1 << 20;
/// The operator and cert-manager renew a certificate when a third of its lifetime is left.
const CERTIFICATE_LEFT_PERCENT_MIN: u64 = 20;

/// A problem that each member can have independently of the others.
pub(super) struct Symptom {
    /// It is also the state of a member that has no worse one.
    pub(super) title: &'static str,
    level: Level,
    runbook: &'static str,
    /// Returns the evidence if this member has the problem. The second argument is the present time.
    evidence: fn(&MemberResponse, u64) -> Option<String>,
    /// The consequence and the remedy. `{}` stands for the command of `step`.
    advice: &'static str,
    step: Step<'static>,
}

/// Causes come before their effects.
const SYMPTOMS: [Symptom; 14] = [
    Symptom {
        title: DISK_FULL,
        level: Level::Bad,
        runbook: "RafteryVolumeNearlyFull",
        evidence: |view, _| is_disk_full(view).then(|| free_space(view)),
        advice: "Any free space is the member's reserve. Expand the volume, remove other programs' files, or delete keys and compact; {} shows the largest prefixes. Delete no file in the data directory.",
        step: Step::ShowUsage,
    },
    Symptom {
        title: DAMAGED_STORE,
        level: Level::Bad,
        runbook: "RafteryStoreDamaged",
        evidence: |view, _| {
            (view.lost_values > 0).then(|| format!("unreadable values: {}", view.lost_values))
        },
        advice: "The member fetches these values from its peers, and logs why if it cannot. Until then, reads of them fail there, and it refuses all requests if a write needs one. Remove no member while all are damaged. Follow the progress with {}.",
        step: Step::Watch,
    },
    Symptom {
        title: "Expired certificate",
        level: Level::Bad,
        runbook: "RafteryCertificateExpiring",
        evidence: |view, now_ms| certificates(view, |it| expired(it, now_ms)),
        advice: "New TLS connections fail. Renew the certificate; members load it without a restart. Confirm that with {}.",
        step: Step::Watch,
    },
    Symptom {
        title: "CPU starvation",
        level: Level::Warning,
        runbook: "CPU throttling",
        evidence: |view, _| lack_of_cpu(view),
        advice: "Raise or remove the CPU limit, or move other workloads off the host. {} charts the CPU usage and lists the busiest clients.",
        step: Step::OpenConsole,
    },
    Symptom {
        title: "Slow disk",
        level: Level::Warning,
        runbook: "Slow disks",
        evidence: |view, _| slow_disk(view),
        advice: "Each write waits for an fsync on a majority. Check the IOPS limit of the storage, and other workloads that use it. {} shows when this began.",
        step: Step::Report,
    },
    Symptom {
        title: "High network latency",
        level: Level::Warning,
        runbook: "High request latency",
        evidence: |view, _| distant_quorum(view),
        advice: "Each write and each linearizable read waits for this round trip. Check the network between the members. {} shows the latency of each link.",
        step: Step::OpenConsole,
    },
    Symptom {
        title: "Low memory",
        level: Level::Warning,
        runbook: "Low memory",
        evidence: |view, _| low_memory(view),
        advice: "Raise the memory limit, or reduce large reads and the number of keys. {} charts the memory and lists the largest requests.",
        step: Step::OpenConsole,
    },
    Symptom {
        title: "Too many connections",
        level: Level::Warning,
        runbook: "Too many connections",
        evidence: |view, _| many_connections(view),
        advice: "Look for a client that leaks connections, or raise the limits on memory and open files. {} lists the clients.",
        step: Step::OpenConsole,
    },
    Symptom {
        title: "Clients are rejected",
        level: Level::Warning,
        runbook: "RafteryClientsRefused",
        evidence: |view, _| refused_clients(view),
        advice: "Look for a client that leaks connections, or raise the limits on memory and open files. {} lists the clients.",
        step: Step::OpenConsole,
    },
    Symptom {
        title: "Failed requests",
        level: Level::Warning,
        runbook: "Failed requests",
        evidence: |view, _| failed_requests(view),
        advice: "{} shows all errors, and when they began.",
        step: Step::Report,
    },
    Symptom {
        title: "High request latency",
        level: Level::Warning,
        runbook: "High request latency",
        evidence: |view, _| slow_requests(view),
        advice: "{} lists the slowest requests and their senders.",
        step: Step::OpenConsole,
    },
    Symptom {
        title: "Low disk space",
        level: Level::Warning,
        runbook: "RafteryVolumeNearlyFull",
        evidence: |view, _| {
            (is_low_on_space(view) && !is_disk_full(view)).then(|| free_space(view))
        },
        advice: "Expand the volume, or free space on it. {} shows which keys take the space.",
        step: Step::ShowUsage,
    },
    Symptom {
        title: "Invalid TLS files",
        level: Level::Warning,
        runbook: "RafteryCertificateUnusable",
        evidence: |view, _| certificates(view, unusable),
        advice: "The previous certificate is still in use, but a restart would fail. Repair the files, and confirm that with {}.",
        step: Step::Watch,
    },
    Symptom {
        title: "Expiring certificate",
        level: Level::Warning,
        runbook: "RafteryCertificateExpiring",
        evidence: |view, now_ms| certificates(view, |it| expiring(it, now_ms)),
        advice: "Renew the certificate; members load it without a restart. Confirm that with {}.",
        step: Step::Watch,
    },
];
pub(super) const DISK_FULL: &str = "Disk full";
pub(super) const DAMAGED_STORE: &str = "Damaged store";

impl Sightings {
    /// Returns one finding for each symptom, with the evidence of all members that have it.
    pub(super) fn symptoms(&self) -> impl Iterator<Item = Finding> {
        SYMPTOMS.iter().filter_map(|symptom| {
            let views = self.members_that_respond();
            let evidence =
                |view| Some((own_name(view), (symptom.evidence)(view, self.now_unix_ms)?));
            let affected = Vec::from_iter(views.iter().copied().filter_map(evidence));
            let names = match affected.len() {
                0 => return None,
                count if count > 1 && count == views[0].members.len() => "all members".to_owned(),
                _ => Vec::from_iter(affected.iter().map(|(name, _)| name.as_str())).join(", "),
            };
            let facts = affected.iter().map(|(name, fact)| match affected.len() {
                1 => format!("{}{}. ", fact[..1].to_uppercase(), &fact[1..]),
                _ => format!("On {name}, {fact}. "),
            });
            let advice = symptom.advice.replace("{}", &self.command(symptom.step));
            let title = format!("{} on {names}", symptom.title);
            let finding = Finding {
                members: Vec::from_iter(affected.iter().map(|(name, _)| name.clone())),
                ..Finding::new(symptom.level, title, String::from_iter(facts).trim_end())
            };
            Some(finding.with_remedy(&advice).with_runbook(symptom.runbook))
        })
    }

    /// Returns the first symptom of a member as its state. The evidence is in [`Self::symptoms`].
    pub(super) fn first_symptom(&self, view: &MemberResponse) -> Option<Finding> {
        let has = |symptom: &&Symptom| (symptom.evidence)(view, self.now_unix_ms).is_some();
        let symptom = SYMPTOMS.iter().find(has)?;
        Some(Finding::new(symptom.level, symptom.title, "").with_runbook(symptom.runbook))
    }
}

/// A tenth of a large, shared volume can be more than the member will ever use.
fn is_low_on_space(view: &MemberResponse) -> bool {
    let plenty = view.quota_bytes.saturating_mul(2).max(PLENTY_BYTES_MIN);
    view.volume_free_bytes < plenty.min(view.volume_bytes / 100 * VOLUME_FREE_PERCENT_MIN)
}

/// A member raises NOSPACE for the quota only if the data takes at least half of it.
pub(super) fn is_disk_full(view: &MemberResponse) -> bool {
    let has_alarm = view.alarms.iter().any(|alarm| alarm == "NOSPACE");
    let is_reported = has_alarm && view.total_bytes < view.quota_bytes / 2;
    match is_reported {
        // It then releases its reserve, which can be a large part of a small volume.
        true => view.volume_free_bytes < view.volume_bytes / 4,
        false => is_low_on_space(view) && view.volume_free_bytes < FULL_VOLUME_BYTES,
    }
}

fn free_space(view: &MemberResponse) -> String {
    let (free, all) = (size(view.volume_free_bytes), size(view.volume_bytes));
    format!("the volume has {free} of {all} free")
}

pub(super) fn lack_of_cpu(view: &MemberResponse) -> Option<String> {
    let recent = view.recent.filter(|it| it.span_ms > 0)?;
    let throttled = 100 * u64::from(recent.throttled_ms) / u64::from(recent.span_ms);
    if throttled >= THROTTLED_PERCENT {
        let share = throttled.min(100);
        return Some(format!(
            "the CPU limit throttles the process for {share} % of the time"
        ));
    }
    let late = recent.timer_delay_micros;
    (late >= LATE_TIMER_MICROS).then(|| {
        format!(
            "the process waits {} for the CPU on average",
            format_duration(late.into())
        )
    })
}

fn slow_disk(view: &MemberResponse) -> Option<String> {
    let (recent, pending) = (view.recent?, view.process?.pending_sync_micros);
    if pending >= HANGING_SYNC_MICROS {
        return Some(format!(
            "a write has been waiting for the disk for {}",
            format_duration(pending)
        ));
    }
    let (mean, p99) = (recent.sync_mean_micros, recent.sync_p99_micros);
    // An idle member has only a few fsyncs, so a single outlier would raise their mean.
    let is_repeated = u64::from(mean) * u64::from(recent.syncs) > u64::from(p99) || p99 == u32::MAX;
    let has_slow_tail = recent.syncs >= SYNCS_FOR_P99_MIN && p99 >= SLOW_SYNC_P99_MICROS;
    ((mean >= SLOW_SYNC_MICROS && is_repeated) || has_slow_tail).then(|| {
        format!(
            "an fsync takes {} on average (p99 {})",
            format_duration(mean.into()),
            format_percentile(p99)
        )
    })
}

/// Only the leader's distance affects all clients. A process that lacks CPU time also measures long round trips.
fn distant_quorum(view: &MemberResponse) -> Option<String> {
    let is_reliable = view.id == view.leader && lack_of_cpu(view).is_none();
    let micros = reach_micros(view).filter(|it| is_reliable && *it >= SLOW_QUORUM_MICROS)?;
    Some(format!(
        "a round trip to a majority takes {}",
        format_duration(micros)
    ))
}

fn reaches(used: u64, percent: u64, limit: u64) -> bool {
    u128::from(used) * 100 >= u128::from(limit) * u128::from(percent)
}

fn low_memory(view: &MemberResponse) -> Option<String> {
    let (recent, process) = (view.recent?, view.process?);
    let is_harmful = recent.failed_requests > 0 || slow_requests(view).is_some();
    match process.anonymous_bytes.zip(process.memory_limit_bytes) {
        Some((used, limit)) if reaches(used, MEMORY_PERCENT_MAX, limit) => Some(format!(
            "the process uses {} of its limit of {}, and may be OOMKilled",
            size(used),
            size(limit)
        )),
        // A short wait for a pool harms nobody.
        _ => (recent.memory_refusals > 0 && is_harmful).then(|| {
            let (count, seconds) = (recent.memory_refusals, recent.span_ms / 1_000);
            format!("{count} requests were delayed or rejected for lack of memory in the last {seconds} s")
        }),
    }
}

fn many_connections(view: &MemberResponse) -> Option<String> {
    let (open, limit) = (view.process?.connections, view.process?.connections_max?);
    reaches(open, CONNECTIONS_PERCENT_MAX, limit)
        .then(|| format!("{open} of at most {limit} client connections are open"))
}

fn refused_clients(view: &MemberResponse) -> Option<String> {
    let refused = view.recent?.connection_refusals;
    (refused > 0)
        .then(|| format!("the number of recently refused or closed connections is {refused}"))
}

fn failed_requests(view: &MemberResponse) -> Option<String> {
    let vitals = Vitals::of(view).filter(|it| it.failed_requests >= FAILED_REQUESTS_MIN)?;
    let percent = vitals.error_percent().filter(|it| *it >= ERROR_PERCENT)?;
    let error = (view.recent_failures.first()).map(|it| format!(", mostly with \"{}\"", it.error));
    Some(format!(
        "{} requests ({percent:.0} %) failed in the last {} s{}",
        vitals.failed_requests,
        vitals.span_ms / 1_000,
        error.unwrap_or_default()
    ))
}

fn slow_requests(view: &MemberResponse) -> Option<String> {
    let recent = view.recent?;
    (recent.requests >= REQUESTS_FOR_P99_MIN && recent.p99_micros > SLOW_REQUEST_MICROS).then(
        || {
            let limit = format_duration(SLOW_REQUEST_MICROS.into());
            let (requests, p99) = (recent.requests, format_percentile(recent.p99_micros));
            format!("at least 1 % of {requests} requests took longer than {limit} (p99 {p99})")
        },
    )
}

fn certificates(
    view: &MemberResponse,
    fault: impl Fn(&Certificate) -> Option<String>,
) -> Option<String> {
    let describe = |it: &Certificate| {
        Some(format!(
            "the certificate of the {} port {}",
            it.port,
            fault(it)?
        ))
    };
    (view.certificates.iter().filter_map(describe)).reduce(|all, next| format!("{all}, and {next}"))
}

fn expired(certificate: &Certificate, now_ms: u64) -> Option<String> {
    let end = certificate.not_after_unix_ms;
    (end <= now_ms).then(|| format!("expired at {}", format_date(end)))
}

fn expiring(certificate: &Certificate, now_ms: u64) -> Option<String> {
    let end = certificate.not_after_unix_ms;
    let lifetime = end.saturating_sub(certificate.not_before_unix_ms);
    let left = end.checked_sub(now_ms).filter(|left| *left > 0)?;
    (left < lifetime / 100 * CERTIFICATE_LEFT_PERCENT_MIN)
        .then(|| format!("expires at {}", format_date(end)))
}

fn unusable(certificate: &Certificate) -> Option<String> {
    let error = &certificate.reload_error;
    (!error.is_empty()).then(|| format!("cannot be reloaded: {error}"))
}
