//! `spec.options`: options of the nodes. The schema has no defaults for them, because a default
//! that the API server adds to existing objects would restart their pods.

use std::time::Duration;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::compaction::AutoCompaction;
use super::duration::DurationText;
use super::invalid::{InvalidSpec, require};
use super::shed_clients::ShedClients;
use super::size::{GIB, KIB, MIB, Size};
use super::storage::{SEGMENTS_PER_VOLUME, StorageSpec};
use super::upgrade::UpgradeDelayText;

const HEARTBEAT_INTERVAL_DEFAULT: Duration = Duration::from_millis(100);
const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// What to do about [`OptionsSpec::is_compaction_undecided`].
pub(crate) const COMPACTION_CHOICE: &str = "with both spec.quotas and spec.options.autoCompaction, set \
    spec.options.autoCompactionAtQuota to choose what happens when the history fills the cluster's quota: true keeps \
    less history, and false rejects all writes";

/// Options of the nodes.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(format!("{} >= 5 * {}", election_millis(), heartbeat_millis()))
        .message("spec.options.electionTimeout must be at least 5 times spec.options.heartbeatInterval"),
    validation = Rule::new(format!("{} >= 10", heartbeat_millis()))
        .message("spec.options.heartbeatInterval must be at least 10ms"),
    validation = Rule::new(format!("{} <= 50000", election_millis()))
        .message("spec.options.electionTimeout must be at most 50s"),
    validation = DurationText::rule("spec.options.watchProgressNotifyInterval", "100ms", "24h"),
    validation = DurationText::rule("spec.options.corruptCheckTime", "1s", "30d"),
    validation = DurationText::rule("spec.options.grpcKeepaliveMinTime", "0s", "24h"),
    validation = DurationText::rule("spec.options.grpcKeepaliveInterval", "1s", "24h")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OptionsSpec {
    /// Interval between the leader's heartbeats. Default: 100ms.
    pub(crate) heartbeat_interval: Option<DurationText>,
    /// A follower starts an election if it hears nothing from the leader for a random time between
    /// one and two election timeouts. Must be at least five heartbeat intervals. Default: 1s.
    pub(crate) election_timeout: Option<DurationText>,
    /// Whether members shorten both timeouts according to measured round-trip times, scheduling
    /// delays and fsync durations. Default: true if electionTimeout is 1s.
    pub(crate) adaptive_timers: Option<bool>,
    /// Level of the nodes' logs. Default: info.
    #[schemars(extend("enum" = ["error", "warn", "info", "debug"]))]
    pub(crate) log_level: Option<String>,
    /// How much history automatic compaction keeps: a duration such as 1h, a number of revisions
    /// such as 1000, or Off. Default: the leader compacts the older half of the history when the
    /// quota is nearly reached.
    pub(crate) auto_compaction: Option<AutoCompaction>,
    /// Whether the leader also compacts when the quota or the memory limit is nearly reached, even
    /// history that autoCompaction would keep. It must be set if the spec has both autoCompaction
    /// and quotas. Default: true without autoCompaction, and otherwise false.
    pub(crate) auto_compaction_at_quota: Option<bool>,
    /// Maximum request size, 1Ki to 10Mi. Default: 1.5Mi.
    pub(crate) max_request_bytes: Option<Size<KIB, { 10 * MIB }>>,
    /// Maximum response size, 1Mi to 2Gi. Default: 1Gi.
    pub(crate) max_response_bytes: Option<Size<MIB, { 2 * GIB }>>,
    /// Maximum number of operations in a transaction. Default: 128.
    #[schemars(range(min = 1, max = 1_000_000))]
    pub(crate) max_txn_ops: Option<i32>,
    /// Maximum number of keys that a transaction may compare or read while other writes wait.
    /// Default: 20000.
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub(crate) max_txn_keys: Option<i32>,
    /// Maximum number of concurrent requests and watch streams on one connection. Default: 2048.
    #[schemars(range(min = 4, max = 1_000_000_000))]
    pub(crate) max_concurrent_streams: Option<i32>,
    /// Time between progress notifications on idle watches, 100ms to 24h. Default: 10m.
    pub(crate) watch_progress_notify_interval: Option<DurationText>,
    /// Time between corruption checks, which compare the data of all members, 1s to 30d. A
    /// difference raises the alarm CORRUPT. Default: never.
    pub(crate) corrupt_check_time: Option<DurationText>,
    /// The connection of a client that sends pings more often than this is closed. Default: 5s.
    pub(crate) grpc_keepalive_min_time: Option<DurationText>,
    /// A client that has been inactive for this long gets a ping, 1s to 24h. Default: 1m.
    pub(crate) grpc_keepalive_interval: Option<DurationText>,
    /// Memory for all requests, responses, watchers and connections of clients, at least 16Mi.
    /// Default: a part of the memory limit, or 3.4Gi without one.
    pub(crate) pool_memory_bytes: Option<Size<{ 16 * MIB }>>,
    /// Size of the files of the log and the store, 1Mi to 1Gi, and at most 1/32 of storage.size. It
    /// is rounded down to a multiple of 4Ki. Default: 64Mi, or 1/32 of a volume below 2Gi.
    pub(crate) segment_bytes: Option<Size<MIB, GIB>>,
    /// Whether the leader serves reads without confirmation from a majority. This saves a round
    /// trip, but can return stale data if clocks drift by more than 1 % or a virtual machine is
    /// paused. Default: false.
    pub(crate) lease_reads: Option<bool>,
    /// How a slow member moves its clients to other members. goaway asks them to reconnect, which
    /// moves clients of the Service. hold also delays new connections, which moves clients that
    /// list all members, but blocks those that know no other member. off does neither. Default:
    /// goaway.
    pub(crate) shed_clients: Option<ShedClients>,
    /// Whether a leader that has a slow network or is starved of CPU transfers leadership to a
    /// better voter. Default: true.
    pub(crate) leader_placement: Option<bool>,
    /// Trial period after an upgrade: a duration such as 7d, or never. The members can be rolled
    /// back until each has run the new version for this long. Default: 24h, but only for cluster
    /// versions above 10. Members older than 0.12 ignore it.
    pub(crate) upgrade_delay: Option<UpgradeDelayText>,
}

impl OptionsSpec {
    /// Returns whether the history, and not only the current keys, should fit into the quota.
    pub(crate) fn keeps_history(&self) -> bool {
        self.auto_compaction.is_some() || self.auto_compaction_at_quota == Some(false)
    }

    /// Returns whether quotas by prefix would shorten a chosen history although nobody has allowed that.
    pub(crate) fn is_compaction_undecided(&self) -> bool {
        self.auto_compaction.is_some() && self.auto_compaction_at_quota.is_none()
    }

    pub(super) fn validate(&self, storage: &StorageSpec) -> Result<(), InvalidSpec> {
        if let Some(segment) = &self.segment_bytes {
            let field = "spec.options.segmentBytes";
            require(
                Some(segment.parse_field(field)?)
                    <= storage.size.bytes().map(|size| size / SEGMENTS_PER_VOLUME),
                field,
                "must be at most 1/32 of spec.storage.size",
            )?;
        }
        let parse = |text: &Option<DurationText>, field, default| {
            text.as_ref()
                .map_or(Ok(default), |text| text.parse_field(field))
        };
        let heartbeat = parse(
            &self.heartbeat_interval,
            "spec.options.heartbeatInterval",
            HEARTBEAT_INTERVAL_DEFAULT,
        )?;
        let field = "spec.options.electionTimeout";
        let election = parse(&self.election_timeout, field, ELECTION_TIMEOUT_DEFAULT)?;
        require(
            election / 5 >= heartbeat,
            field,
            "must be at least 5 times spec.options.heartbeatInterval",
        )
    }
}

fn heartbeat_millis() -> String {
    cel_millis("heartbeatInterval", HEARTBEAT_INTERVAL_DEFAULT)
}

fn election_millis() -> String {
    cel_millis("electionTimeout", ELECTION_TIMEOUT_DEFAULT)
}

/// Returns a CEL expression for the milliseconds of an optional field.
fn cel_millis(name: &str, default: Duration) -> String {
    let given = DurationText::cel_millis(&format!("self.{name}"));
    format!("(has(self.{name}) ? {given} : {})", default.as_millis())
}
