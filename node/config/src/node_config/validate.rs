//! Checks the settings, and that they fit together.

use std::collections::BTreeMap;
use std::time::Duration;

use super::NodeConfig;
use crate::cluster_start::ClusterStart;
use crate::error::ConfigError;
use crate::listen_url::ListenUrl;

/// Heartbeats that must fit into an election timeout; the same limit as etcd's.
const HEARTBEATS_PER_ELECTION_MIN: u32 = 5;
/// The longest election timeout; the same limit as etcd's.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(50);

/// The shortest retention of the ledger in MongoDB. Documents shouldn't expire before anyone has
/// read them.
const LEDGER_RETENTION_MIN: Duration = Duration::from_secs(3_600);
/// The longest retention of the ledger: MongoDB stores the seconds until a document expires in 31
/// bits.
const LEDGER_RETENTION_MAX: Duration = Duration::from_secs(i32::MAX as u64);

/// Valid sizes of segments, the files of the log and the store. They must also be multiples of
/// [`SEGMENT_ALIGNMENT_BYTES`].
const SEGMENT_BYTES_RANGE: std::ops::RangeInclusive<u64> = 1 << 20..=1 << 30;
const SEGMENT_ALIGNMENT_BYTES: u64 = 4096;

/// The largest response that etcd's clients accept.
const RESPONSE_BYTES_MAX: u64 = i32::MAX as u64;

impl NodeConfig {
    /// Returns the first error in the settings.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.validate_timers()?;
        self.validate_addresses()?;
        self.log.validate()?;
        if (1..crate::POOL_MEMORY_BYTES_MIN).contains(&self.pool_memory_bytes) {
            return Err(ConfigError::PoolMemoryBytes(self.pool_memory_bytes));
        }
        if self.max_response_bytes > RESPONSE_BYTES_MAX {
            return Err(ConfigError::ResponseBytes {
                bytes: self.max_response_bytes,
                bytes_max: RESPONSE_BYTES_MAX,
            });
        }
        let is_possible =
            |retention| (LEDGER_RETENTION_MIN..=LEDGER_RETENTION_MAX).contains(&retention);
        if let Some(retention) = self.ledger_retention
            && !is_possible(retention)
        {
            return Err(ConfigError::Retention(retention));
        }
        let bytes = self.segment_bytes;
        if !SEGMENT_BYTES_RANGE.contains(&bytes) || !bytes.is_multiple_of(SEGMENT_ALIGNMENT_BYTES) {
            return Err(ConfigError::SegmentBytes(bytes));
        }
        let is_word = |c: char| c != '=' && c != ',' && !c.is_whitespace();
        if self.name.is_empty() || !self.name.chars().all(is_word) {
            return Err(ConfigError::Name(self.name.clone()));
        }
        if self.start == ClusterStart::Managed && self.listen_admin_urls.is_empty() {
            return Err(ConfigError::ManagedWithoutAdmin);
        }
        self.validate_schemes()
    }

    fn validate_schemes(&self) -> Result<(), ConfigError> {
        if let Some(url) = self.listen_probe_urls.iter().find(|url| url.is_https()) {
            return Err(ConfigError::ProbesWithTls(url.to_string()));
        }
        let open_url = self
            .listen_admin_urls
            .iter()
            .find(|url| url.is_open_to_network());
        match open_url {
            Some(url) => Err(ConfigError::AdminWithoutTls {
                url: url.to_string(),
            }),
            None => Ok(()),
        }
    }

    fn validate_timers(&self) -> Result<(), ConfigError> {
        let (heartbeat, election) = (self.heartbeat_interval, self.election_timeout);
        if heartbeat < Duration::from_millis(1) {
            return Err(ConfigError::HeartbeatTooShort(heartbeat));
        }
        if election > ELECTION_TIMEOUT_MAX {
            return Err(ConfigError::ElectionTimeoutTooLong(election));
        }
        if election < heartbeat.saturating_mul(HEARTBEATS_PER_ELECTION_MIN) {
            return Err(ConfigError::ElectionTimeoutTooShort {
                election,
                heartbeat,
            });
        }
        Ok(())
    }

    fn validate_addresses(&self) -> Result<(), ConfigError> {
        for (flag, is_empty) in [
            ("listen-client-urls", self.listen_client_urls.is_empty()),
            (
                "advertise-client-urls",
                self.advertise_client_urls.is_empty(),
            ),
            ("listen-peer-urls", self.listen_peer_urls.is_empty()),
            (
                "initial-advertise-peer-urls",
                self.initial_advertise_peer_urls.is_empty(),
            ),
        ] {
            if is_empty {
                return Err(ConfigError::NoUrl { flag });
            }
        }
        let mut taken = BTreeMap::new();
        for (flag, urls) in [
            ("listen-client-urls", &self.listen_client_urls),
            ("listen-client-http-urls", &self.listen_client_http_urls),
            ("listen-peer-urls", &self.listen_peer_urls),
            ("listen-metrics-urls", &self.listen_metrics_urls),
            ("listen-probe-urls", &self.listen_probe_urls),
            ("listen-admin-urls", &self.listen_admin_urls),
        ] {
            // Port 0 can be used several times: the system selects a free port for each.
            let is_fixed = |url: &&ListenUrl| url.tcp_address().is_none_or(|tcp| tcp.port() != 0);
            for url in urls.iter().filter(is_fixed) {
                if let Some(first) = taken.insert(url.address(), flag) {
                    let url = url.to_string();
                    return Err(ConfigError::ListenUrlTwice {
                        url,
                        first,
                        second: flag,
                    });
                }
            }
        }
        Ok(())
    }
}
