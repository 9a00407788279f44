//! Reads the state of a cluster: its Kubernetes objects, mostly from the cache, and what each node
//! reports about itself. The planner draws the conclusions.

mod backup;
mod backup_report;
mod blocking_object;
mod certificates;
mod children;
mod claims;
mod credentials;
mod defaults;
mod events;
mod http;
mod limit_ranges;
mod limited;
mod live_bytes;
mod machine;
mod mongodb;
mod node_client;
mod node_watch;
mod old_cluster;
mod passwords;
mod platform;
mod pod;
mod quotas;
mod report;
mod resource_quotas;
mod scrape;
mod secrets;
mod server_cas;
mod snapshot;
mod supply;
mod topology;
mod volume_pools;

#[cfg(test)]
pub(crate) use backup::BackupPod;
pub(crate) use backup::{BackupPodState, BackupSilence, ObservedBackup};
pub(crate) use backup_report::{BackupReport, flush_backup};
pub(crate) use blocking_object::{BlockingObject, Owner};
pub(crate) use claims::{claim_capacity, grown_bytes, requested_bytes};
pub(crate) use credentials::{Credentials, DerivedSecret};
pub(crate) use defaults::read_recorded_defaults;
pub(crate) use limit_ranges::read_limit_ranges;
pub(crate) use live_bytes::LiveBytes;
pub(crate) use mongodb::ObservedMongodb;
pub(crate) use node_client::{CHANGE_TIMEOUT, with_deadline};
pub(crate) use old_cluster::{OldCluster, Origin, has_old_selector};
pub(crate) use passwords::Passwords;
pub(crate) use platform::Platform;
pub(crate) use pod::{node_name, template_of};
pub(crate) use quotas::QuotaRefusals;
pub(crate) use resource_quotas::read_limits;
pub(crate) use scrape::find_scrape;
pub(crate) use secrets::{Secrets, data_of};
pub(crate) use snapshot::Snapshot;
pub(crate) use supply::SupplyReader;
