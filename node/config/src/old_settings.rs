//! Settings of etcd 3.4 to 3.6 that etcd 3.7 has renamed or removed.
//!
//! Releases up to 0.10 ignored them in variables and files. So only a flag's value may keep a node from starting.

use crate::durations::TimeSpan;
use crate::error::{UsageError, ValueError};
use crate::options::{Options, variable_of};
use crate::other_settings::{DISCOVERY, GivenSetting, OtherSettings};
use crate::values::parse_switch;

/// Describes how the node handles an old setting.
#[derive(Clone, Copy)]
enum Fate {
    /// It has lost [`PREFIX`]. The function stores a value, and returns `None` if that is invalid.
    Renamed(fn(&mut Options, &str) -> Option<()>),
    /// It is the feature gate `CompactHashCheck`.
    CompactHashCheck,
    /// Nothing corresponds to it in this node.
    Ignored,
    /// Like `Ignored`, but a user who has turned it on needs this advice.
    Lost(&'static str),
    /// It decides which cluster the node joins, and needs this missing feature.
    Unsupported(&'static str),
}

pub(crate) const PREFIX: &str = "experimental-";
const NO_V2: Fate = Fate::Lost("the v2 API is not served, and its data is not migrated");
const LOG_LEVEL: Fate = Fate::Lost("use --log-level");

/// The present name takes precedence if one origin has both.
macro_rules! renamed {
    ($field:ident, $parse:expr) => {
        Fate::Renamed(|options, value| {
            options.$field.get_or_insert($parse(value).ok()?);
            Some(())
        })
    };
}

/// Flags that may stand without a value.
const SWITCHES: [(&str, Fate); 11] = [
    ("debug", LOG_LEVEL),
    ("enable-v2", NO_V2),
    (
        "experimental-compact-hash-check-enabled",
        Fate::CompactHashCheck,
    ),
    ("experimental-enable-distributed-tracing", Fate::Ignored),
    ("experimental-enable-lease-checkpoint", Fate::Ignored),
    (
        "experimental-enable-lease-checkpoint-persist",
        Fate::Ignored,
    ),
    ("experimental-memory-mlock", Fate::Ignored),
    (
        "experimental-peer-skip-client-san-verification",
        renamed!(peer_skip_client_san_verification, parse_switch),
    ),
    ("experimental-stop-grpc-service-on-defrag", Fate::Ignored),
    (
        "experimental-txn-mode-write-with-shared-buffer",
        Fate::Ignored,
    ),
    ("next-cluster-version-compatible", Fate::Ignored),
];

const VALUED: [(&str, Fate); 28] = [
    ("discovery", Fate::Unsupported(DISCOVERY)),
    ("discovery-proxy", Fate::Unsupported(DISCOVERY)),
    ("experimental-backend-bbolt-freelist-type", Fate::Ignored),
    (
        "experimental-bootstrap-defrag-threshold-megabytes",
        Fate::Ignored,
    ),
    (
        "experimental-compact-hash-check-time",
        renamed!(compact_hash_check_time, parse_time),
    ),
    ("experimental-compaction-batch-limit", Fate::Ignored),
    ("experimental-compaction-sleep-interval", Fate::Ignored),
    (
        "experimental-corrupt-check-time",
        renamed!(corrupt_check_time, parse_time),
    ),
    ("experimental-distributed-tracing-address", Fate::Ignored),
    (
        "experimental-distributed-tracing-instance-id",
        Fate::Ignored,
    ),
    (
        "experimental-distributed-tracing-sampling-rate",
        Fate::Ignored,
    ),
    (
        "experimental-distributed-tracing-service-name",
        Fate::Ignored,
    ),
    ("experimental-downgrade-check-time", Fate::Ignored),
    ("experimental-enable-v2v3", NO_V2),
    (
        "experimental-max-learners",
        Fate::Lost("use --max-learners"),
    ),
    ("experimental-wait-cluster-ready-timeout", Fate::Ignored),
    ("experimental-snapshot-catchup-entries", Fate::Ignored),
    (
        "experimental-warning-apply-duration",
        renamed!(warning_apply_duration, parse_time),
    ),
    (
        "experimental-warning-unary-request-duration",
        renamed!(warning_unary_request_duration, parse_time),
    ),
    (
        "experimental-watch-progress-notify-interval",
        renamed!(watch_progress_notify_interval, parse_time),
    ),
    ("log-output", Fate::Lost("use --log-outputs")),
    ("log-package-levels", LOG_LEVEL),
    (
        "proxy",
        Fate::Unsupported("v2 proxy; connect its clients to the members"),
    ),
    ("proxy-dial-timeout", Fate::Ignored),
    ("proxy-failure-wait", Fate::Ignored),
    ("proxy-read-timeout", Fate::Ignored),
    ("proxy-refresh-interval", Fate::Ignored),
    ("proxy-write-timeout", Fate::Ignored),
];

/// Returns the names of all flags in this module, each with true if it may stand without a value.
pub(crate) fn flags() -> impl Iterator<Item = (&'static str, bool)> {
    let switches = SWITCHES.into_iter().map(|(name, _)| (name, true));
    switches.chain(VALUED.map(|(name, _)| (name, false)))
}

/// Moves the old settings of one origin from `others` into `options`, if they have an effect.
pub(crate) fn translate(
    options: &mut Options,
    others: &mut OtherSettings,
    warnings: &mut Vec<String>,
) -> Result<(), UsageError> {
    for (name, fate) in SWITCHES.into_iter().chain(VALUED) {
        let given = others.get(name).filter(|it| !it.value.is_empty());
        let Some(GivenSetting { origin, value }) = given.cloned() else {
            continue;
        };
        let is_flag = origin.strip_prefix("--") == Some(name);
        let is_off =
            !name.starts_with("discovery") && (value == "off" || parse_switch(&value) == Ok(false));
        let successor = match fate {
            Fate::Renamed(store) => {
                store(options, &value).map(|()| name.trim_start_matches(PREFIX).to_owned())
            }
            Fate::CompactHashCheck => parse_switch(&value).ok().map(|is_on| {
                let gates = options.feature_gates.get_or_insert_default();
                gates.default_compact_hash_check(is_on);
                format!("feature-gates=CompactHashCheck={is_on}")
            }),
            Fate::Lost(advice) if !is_off => {
                warnings.push(format!("{origin} is ignored: {advice}"));
                continue;
            }
            Fate::Unsupported(feature) if !is_off => {
                if is_flag {
                    return Err(UsageError::Unsupported { origin, feature });
                }
                warnings.push(format!("{origin} is ignored: there is no {feature}"));
                // A file with such a key for discovery is refused later.
                if origin == variable_of(name) {
                    others.take(name);
                }
                continue;
            }
            Fate::Ignored | Fate::Lost(_) | Fate::Unsupported(_) => continue,
        };
        others.take(name);
        let why = format!("{value:?} is not a valid value");
        warnings.push(match successor {
            Some(successor) => format!("{origin} is deprecated; use --{successor}"),
            None if is_flag => return Err(UsageError::BadValue { origin, why }),
            None => format!("{origin} is ignored: {why}"),
        });
    }
    Ok(())
}

/// A number without a unit means nanoseconds, as in etcd's files.
fn parse_time(text: &str) -> Result<TimeSpan, ValueError> {
    text.parse().or_else(|_| format!("{text}ns").parse())
}
