//! Combines the defaults of an installation with a spec.

use super::backup::BackupSpec;
use super::bootstrap::RestoreSpec;
use super::cluster::RaftClusterSpec;
use super::defaults::{ClusterDefaults, DefaultSection, NAME, NAMESPACE, StorageDefaults};
use super::invalid::{InvalidSpec, require};
use super::monitoring::MonitoringSpec;

impl ClusterDefaults {
    /// Fills the gaps in the spec of a cluster, and returns the values that it took.
    pub(super) fn apply(
        mut self,
        spec: &mut RaftClusterSpec,
        namespace: &str,
        name: &str,
    ) -> Result<Self, InvalidSpec> {
        for section in spec.ignore_defaults.iter().flatten() {
            match section {
                DefaultSection::Backup => self.backup = None,
                DefaultSection::Bootstrap => self.bootstrap = None,
                DefaultSection::Ledger => self.ledger = None,
                DefaultSection::Storage => self.storage = None,
                DefaultSection::Resources => self.resources = None,
                DefaultSection::Monitoring => self.monitoring = None,
            }
        }
        if let Some(url) = self.url_mut() {
            *url = url.replace(NAMESPACE, namespace).replace(NAME, name);
        }
        // Credentials must not meet another URL, nor requests another limit.
        fill(&mut spec.backup, &mut self.backup);
        fill(&mut spec.resources, &mut self.resources);
        self.bootstrap
            .take_if(|_| spec.backup.is_none() || spec.awaits_import());
        if let Some(default) = self.bootstrap {
            spec.bootstrap.get_or_insert_default().backup = Some(RestoreSpec {
                if_missing: default.backup.if_missing,
                ..RestoreSpec::default()
            });
        }
        // The retention of the shared MongoDB must not delete documents in a cluster's own.
        self.ledger.take_if(|_| spec.ledger.mongodb.is_some());
        if let Some(default) = &mut self.ledger {
            fill(&mut spec.ledger.mongodb, &mut default.mongodb);
            fill(&mut spec.ledger.retention, &mut default.retention);
            fill(&mut spec.ledger.when_full, &mut default.when_full);
        }
        if let Some(default) = &mut self.storage {
            let own = &mut spec.storage;
            default
                .max_size
                .take_if(|max| max.bytes() < own.size.bytes());
            fill(&mut own.max_size, &mut default.max_size);
            fill(&mut own.storage_class_name, &mut default.storage_class_name);
        }
        if let Some(default) = &mut self.monitoring {
            let own = spec.monitoring.get_or_insert_default();
            fill(&mut own.enabled, &mut default.enabled);
            fill(&mut own.labels, &mut default.labels);
            fill(&mut own.client_secret_ref, &mut default.client_secret_ref);
        }
        self.storage.take_if(|it| *it == StorageDefaults::default());
        self.monitoring
            .take_if(|it| *it == MonitoringSpec::default());
        require(
            !self.mounts_secret(&format!("{name}-ca")),
            "spec.ignoreDefaults",
            "must contain backup, or spec.backup must be set: the default backup names the Secret \
             <name>-ca, and the operator keeps its CA keys there",
        )?;
        require(
            !self.exports_with_secret(&format!("{name}-ca")),
            "spec.ignoreDefaults",
            "must contain ledger, or spec.ledger.mongodb must be set: the default MongoDB names the \
             Secret <name>-ca, and the operator keeps its CA keys there",
        )?;
        Ok(self)
    }

    fn url_mut(&mut self) -> Option<&mut String> {
        self.backup.as_mut()?.settings.url.as_mut()
    }

    fn exports_with_secret(&self, name: &str) -> bool {
        let mongodb = self.ledger.as_ref().and_then(|it| it.mongodb.as_ref());
        mongodb.is_some_and(|mongodb| {
            mongodb.uri_secret_ref.iter().any(|it| it.name == name)
                || mongodb.ca_secret_ref.iter().any(|it| it.name == name)
        })
    }

    fn mounts_secret(&self, name: &str) -> bool {
        self.backup
            .as_deref()
            .is_some_and(|BackupSpec { settings, .. }| {
                let names = [
                    settings.credentials_secret_ref.as_ref().map(|it| &*it.name),
                    settings.key_secret_ref.as_ref().map(|it| &*it.name),
                    settings.ca_secret_ref.as_ref().map(|it| &*it.name),
                    settings.client_secret_ref.as_ref().map(|it| &*it.name),
                ];
                names.contains(&Some(name))
            })
    }
}

/// Copies a default into a field that is not set, or else drops the default.
fn fill<T: Clone>(own: &mut Option<T>, default: &mut Option<T>) {
    match own {
        Some(_) => *default = None,
        None => own.clone_from(default),
    }
}
