//! The result of one run, and whether the load was sustained.

use serde::{Deserialize, Serialize};

use crate::cluster::System;
pub(crate) use crate::mix::Mix;

pub(crate) const WRITE_P99_MS_MAX: f64 = 100.0;
pub(crate) const WATCH_LAG_MS_MAX: f64 = 1000.0;
/// Beyond these, the load generator delays requests by itself.
const GENERATOR_CORE_SHARE_MAX: f64 = 0.9;
const LATENESS_P99_MS_MAX: f64 = WRITE_P99_MS_MAX / 4.0;

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Parameters {
    pub(crate) system: System,
    pub(crate) nodes: u32,
    pub(crate) mix: Mix,
    pub(crate) members: usize,
    pub(crate) seconds: f64,
    pub(crate) compact_every_seconds: f64,
    pub(crate) has_faults: bool,
}

/// What the load generator has measured.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) seconds: f64,
    pub(crate) writes: u64,
    pub(crate) write_p50_ms: f64,
    pub(crate) write_p99_ms: f64,
    pub(crate) write_max_ms: f64,
    /// The writes that were due within 30 s after a compaction.
    #[serde(default)]
    pub(crate) write_p99_after_compaction_ms: f64,
    #[serde(default)]
    pub(crate) write_p99_at_other_times_ms: f64,
    pub(crate) events: u64,
    /// From the response to a write until its event.
    pub(crate) watch_lag_p99_ms: f64,
    pub(crate) watch_lag_max_ms: f64,
    /// The longest time in which an API server waited for writes, and none succeeded.
    pub(crate) longest_pause_ms: f64,
    /// The list of all Pods; 0 in a short run.
    pub(crate) list_ms: f64,
    /// From when a request was due until the generator noticed that.
    pub(crate) lateness_p99_ms: f64,
    pub(crate) compactions: u32,
    pub(crate) retries: u64,
    pub(crate) failed_requests: u64,
    pub(crate) cancelled_watches: u64,
    /// Lost, repeated or incomplete events.
    pub(crate) wrong_events: u64,
    pub(crate) first_error: String,
    pub(crate) gave_up: bool,
}

/// What the processes have used during the measurement. Figures of one member are those of the member that used most.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) cores: f64,
    pub(crate) member_cores: f64,
    pub(crate) memory_bytes: f64,
    pub(crate) member_memory_bytes: f64,
    pub(crate) member_disk_bytes: f64,
    /// It is unknown without the program `ss`.
    pub(crate) member_sent_bytes_per_second: Option<f64>,
    pub(crate) generator_cores: f64,
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Backup {
    pub(crate) cores: f64,
    /// The age of the recovery point, which includes the interval between uploads.
    pub(crate) lag_seconds_max: f64,
    /// The first base backup, which precedes the measurement.
    pub(crate) base_bytes: f64,
    pub(crate) change_bytes_per_second: f64,
    /// The base backups that the amount of changes has caused.
    pub(crate) later_bases: usize,
    pub(crate) later_base_bytes_per_second: f64,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct NodesResult {
    pub(crate) parameters: Parameters,
    /// The commit and the kind of Raftery's build.
    pub(crate) commit: String,
    pub(crate) version: String,
    pub(crate) date: String,
    pub(crate) machine: String,
    pub(crate) load: Load,
    pub(crate) usage: Usage,
    pub(crate) backup: Option<Backup>,
    /// Why the leader could not be restarted, or the member could not be replaced.
    pub(crate) fault_error: Option<String>,
}

impl NodesResult {
    pub(crate) fn new(parameters: Parameters) -> Self {
        Self {
            parameters,
            commit: String::new(),
            version: String::new(),
            date: String::new(),
            machine: String::new(),
            load: Load::default(),
            usage: Usage::default(),
            backup: None,
            fault_error: None,
        }
    }

    /// The rest of the machine's description has a measured latency, which differs between runs.
    pub(crate) fn processor(&self) -> &str {
        self.machine.split(',').next().unwrap_or_default()
    }

    pub(crate) fn is_sustained(&self) -> bool {
        self.violations().is_empty()
    }

    /// Returns the reasons why the load was not sustained.
    pub(crate) fn violations(&self) -> Vec<String> {
        let load = &self.load;
        let counts = [
            (load.failed_requests, "failed requests"),
            (load.cancelled_watches, "cancelled watches"),
            (load.wrong_events, "lost or wrong events"),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let mut reasons = Vec::from_iter(counts.map(|(count, what)| format!("{count} {what}")));
        for (millis, limit, what) in [
            (load.write_p99_ms, WRITE_P99_MS_MAX, "the p99 of writes"),
            (
                load.watch_lag_max_ms,
                WATCH_LAG_MS_MAX,
                "the lag of watches",
            ),
        ] {
            if millis >= limit {
                reasons.push(format!("{what} is not below {limit} ms"));
            }
        }
        if load.gave_up {
            reasons.push(format!("the run ended after {:.0} s", load.seconds));
        }
        reasons.extend(self.fault_error.clone());
        reasons
    }

    pub(crate) fn is_generator_the_limit(&self) -> bool {
        self.usage.generator_cores > GENERATOR_CORE_SHARE_MAX
            || self.load.lateness_p99_ms > LATENESS_P99_MS_MAX
    }

    /// Returns true if this is etcd's run with the parameters of Raftery's run `ours`.
    pub(crate) fn is_etcd_twin_of(&self, ours: &Self) -> bool {
        let twin = Parameters {
            system: System::Etcd,
            ..ours.parameters
        };
        ours.parameters.system.is_raftery() && self.parameters == twin
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A sustained run of twelve minutes, in which etcd needs twice as much of everything.
    pub(crate) fn sample(system: System, nodes: u32) -> NodesResult {
        let scale = f64::from(nodes) / if system.is_raftery() { 1e3 } else { 500.0 };
        let mut result = NodesResult::new(Parameters {
            system,
            nodes,
            mix: Mix::Full,
            members: 3,
            seconds: 720.0,
            compact_every_seconds: 300.0,
            has_faults: false,
        });
        result.commit = "1234abcd (profile-guided build)".to_owned();
        result.load = Load {
            seconds: 720.0,
            write_p99_ms: scale,
            watch_lag_max_ms: scale,
            longest_pause_ms: scale,
            ..Load::default()
        };
        result.usage = Usage {
            cores: 0.02 * scale,
            member_cores: 0.01 * scale,
            memory_bytes: 3e7 * scale,
            member_memory_bytes: 1e7 * scale,
            member_disk_bytes: 1e8 * scale,
            member_sent_bytes_per_second: Some(1e6 * scale),
            generator_cores: 0.5,
        };
        result.backup = Some(Backup {
            cores: 0.1,
            lag_seconds_max: 10.0,
            base_bytes: 1e7 * scale,
            change_bytes_per_second: 1e4 * scale,
            ..Backup::default()
        });
        result
    }

    #[test]
    fn each_limit_alone_decides_the_verdict() {
        assert!(sample(System::Raftery, 1000).is_sustained());
        let changes: [fn(&mut Load); 6] = [
            |load| load.failed_requests = 1,
            |load| load.cancelled_watches = 1,
            |load| load.wrong_events = 1,
            |load| load.write_p99_ms = 100.0,
            |load| load.watch_lag_max_ms = 1000.0,
            |load| load.gave_up = true,
        ];
        for change in changes {
            let mut result = sample(System::Raftery, 1000);
            change(&mut result.load);
            assert_eq!(result.violations().len(), 1, "{:?}", result.load);
        }
    }

    #[test]
    fn a_busy_or_late_generator_is_the_limit() {
        let mut result = sample(System::Raftery, 1000);
        assert!(!result.is_generator_the_limit());
        result.usage.generator_cores = 0.95;
        assert!(result.is_generator_the_limit());
        (result.usage.generator_cores, result.load.lateness_p99_ms) = (0.5, 40.0);
        assert!(result.is_generator_the_limit());
    }
}
