//! The volumes of the pod `<name>-backup`, and the variables that name their files.

use k8s_openapi::api::core::v1::{
    DownwardAPIProjection, DownwardAPIVolumeFile, EmptyDirVolumeSource, ObjectFieldSelector,
    PersistentVolumeClaimVolumeSource, ProjectedVolumeSource, SecretProjection, Volume,
    VolumeMount, VolumeProjection,
};
use raftery_plan::certificates::Holder;

use crate::api::{BACKUP_ROOT, BackupJob, DesiredCluster};
use crate::resources::container::mount;
use crate::resources::etc_volume::{ETC_MOUNT_PATH, ETC_VOLUME, item};
use crate::resources::names::{
    CA_KEY, CERTIFICATE_KEY, CLIENT_CA_KEY, ORDER_ANNOTATION, PRIVATE_KEY_KEY, admin_secret_name,
};

pub(super) const SCRATCH_PATH: &str = "/scratch";
pub(super) const ORDER_FILE_VARIABLE: &str = "RAFTERY_BACKUP_ORDER_FILE";
/// The image has the public CAs here.
const PUBLIC_CA_DIR: &str = "/etc/ssl/certs";
const STORE_CA_DIR: &str = "store-ca";
const OWN_BACKUP_ROOT: &str = "/own-backup";

/// A Secret that the settings of a backup name.
pub(crate) struct BackupSecret<'a> {
    pub(crate) field: &'static str,
    pub(crate) name: &'a str,
    /// The keys that it must have. None for the credentials, whose keys depend on the cloud.
    pub(crate) keys: Vec<&'a str>,
    /// Whether the program notices a change without a restart.
    pub(crate) is_reloaded: bool,
}

pub(crate) fn backup_secrets(job: &BackupJob) -> Vec<BackupSecret<'_>> {
    let own = &job.settings;
    let secret = |field, name, keys| BackupSecret {
        field,
        name,
        keys,
        is_reloaded: false,
    };
    let all = [
        (own.credentials_secret_ref.as_ref())
            .map(|it| secret("credentialsSecretRef", &*it.name, Vec::new())),
        (own.key_secret_ref.as_ref()).map(|it| secret("keySecretRef", &*it.name, vec![&*it.key])),
        (own.ca_secret_ref.as_ref()).map(|it| secret("caSecretRef", &*it.name, vec![&*it.key])),
        own.client_secret_ref.as_ref().map(|it| BackupSecret {
            is_reloaded: true,
            ..secret(
                "clientSecretRef",
                &*it.name,
                vec![CERTIFICATE_KEY, PRIVATE_KEY_KEY],
            )
        }),
    ];
    all.into_iter().flatten().collect()
}

/// Returns the URL at which a pod that restores from another place finds `spec.backup`.
pub(crate) fn own_url_in_pod(own: &BackupJob) -> String {
    match own.directory() {
        Some(directory) => format!("file://{OWN_BACKUP_ROOT}/{directory}"),
        None => own.url.clone(),
    }
}

#[derive(Default)]
pub(super) struct Files {
    pub(super) volumes: Vec<Volume>,
    pub(super) mounts: Vec<VolumeMount>,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Files {
    /// Unless the pod `has_fs_group`, the files may belong to root's group.
    pub(super) fn new(
        desired: &DesiredCluster,
        job: &BackupJob,
        own_backup: Option<&BackupJob>,
        has_server_ca: bool,
        has_fs_group: bool,
    ) -> Self {
        let mut files = Self::default();
        let secrets = ProjectedVolumeSource {
            default_mode: Some(if has_fs_group { 0o440 } else { 0o444 }),
            sources: Some(files.project_secrets(desired, job, own_backup, has_server_ca)),
            ..ProjectedVolumeSource::default()
        };
        files.add(mount(ETC_VOLUME, ETC_MOUNT_PATH, true)).projected = Some(secrets);
        let scratch = files.add(mount("scratch", SCRATCH_PATH, false));
        match job.settings.scratch_claim_name.clone() {
            Some(claim_name) => {
                scratch.persistent_volume_claim = Some(PersistentVolumeClaimVolumeSource {
                    claim_name,
                    read_only: None,
                });
            }
            None => scratch.empty_dir = Some(EmptyDirVolumeSource::default()),
        }
        files.mount_claim("backup", BACKUP_ROOT, job, job.is_restore());
        if let Some(own) = own_backup {
            // A pod with two volumes of one claim never starts.
            let is_shared = own.settings.volume_claim_name == job.settings.volume_claim_name;
            let volume = if is_shared { "backup" } else { "own-backup" };
            files.mount_claim(volume, OWN_BACKUP_ROOT, own, true);
        }
        files
    }

    /// Shows an annotation of the pod as a file. Unlike the pod's port, only the API server can change it.
    pub(super) fn project_order(&mut self) {
        let file = DownwardAPIVolumeFile {
            path: "order".to_owned(),
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: format!("metadata.annotations['{ORDER_ANNOTATION}']"),
            }),
            ..DownwardAPIVolumeFile::default()
        };
        (self.variables).push((ORDER_FILE_VARIABLE, format!("{ETC_MOUNT_PATH}/order")));
        if let Some(etc) = self.volumes.iter_mut().find_map(|it| it.projected.as_mut()) {
            etc.sources.get_or_insert_default().push(VolumeProjection {
                downward_api: Some(DownwardAPIProjection {
                    items: Some(vec![file]),
                }),
                ..VolumeProjection::default()
            });
        }
    }

    fn mount_claim(&mut self, volume: &str, root: &str, job: &BackupJob, is_read_only: bool) {
        let Some((claim, directory)) = job.settings.volume_claim_name.clone().zip(job.directory())
        else {
            return;
        };
        // The kubelet creates a missing subdirectory. A restore would refuse one that is absent.
        let place = VolumeMount {
            sub_path: Some(directory.to_owned()),
            ..mount(volume, &format!("{root}/{directory}"), is_read_only)
        };
        if self.volumes.iter().any(|known| known.name == volume) {
            return self.mounts.push(place);
        }
        self.add(place).persistent_volume_claim = Some(PersistentVolumeClaimVolumeSource {
            claim_name: claim,
            read_only: None,
        });
    }

    fn project_secrets(
        &mut self,
        desired: &DesiredCluster,
        job: &BackupJob,
        own_backup: Option<&BackupJob>,
        has_server_ca: bool,
    ) -> Vec<VolumeProjection> {
        let (own, mut sources) = (&job.settings, Vec::new());
        let mut project = |secret: &str, key: &str, path: &str| {
            sources.push(VolumeProjection {
                secret: Some(SecretProjection {
                    name: secret.to_owned(),
                    items: Some(vec![item(key, path)]),
                    optional: Some(false),
                }),
                ..VolumeProjection::default()
            });
            format!("{ETC_MOUNT_PATH}/{path}")
        };
        let issued = Holder::Backup.secret_name(desired.name());
        let admin = admin_secret_name(desired.name());
        let (client, server_ca, key) = match (&own.client_secret_ref, &desired.tls.server_secret) {
            (None, _) => (&issued, &issued, CA_KEY),
            (Some(client), Some(server)) => (&client.name, server, CA_KEY),
            (Some(client), None) => (&client.name, &admin, CLIENT_CA_KEY),
        };
        for (variable, key) in [
            ("ETCDCTL_CERT", CERTIFICATE_KEY),
            ("ETCDCTL_KEY", PRIVATE_KEY_KEY),
        ] {
            self.variables.push((variable, project(client, key, key)));
        }
        if has_server_ca {
            (self.variables).push(("ETCDCTL_CACERT", project(server_ca, key, CA_KEY)));
        }
        if let Some(secret) = &own.key_secret_ref {
            let file = project(&secret.name, &secret.key, "backup.key");
            self.variables.push(("RAFTERY_BACKUP_KEY_FILE", file));
        }
        if let Some(secret) = &own.ca_secret_ref {
            project(
                &secret.name,
                &secret.key,
                &format!("{STORE_CA_DIR}/{CA_KEY}"),
            );
            let directories = format!("{PUBLIC_CA_DIR}:{ETC_MOUNT_PATH}/{STORE_CA_DIR}");
            self.variables.push(("SSL_CERT_DIR", directories));
        }
        if let Some(secret) = own_backup.and_then(|it| it.settings.key_secret_ref.as_ref()) {
            let file = project(&secret.name, &secret.key, "own-backup.key");
            self.variables
                .push(("RAFTERY_OWN_RAFTERY_BACKUP_KEY_FILE", file));
        }
        if let Some(secret) = own_backup.and_then(|it| it.settings.ca_secret_ref.as_ref()) {
            let file = project(&secret.name, &secret.key, "own-store-ca.crt");
            self.variables.push(("RAFTERY_OWN_SSL_CERT_FILE", file));
        }
        sources
    }

    /// Returns the volume of a new mount, which has no source yet.
    fn add(&mut self, mount: VolumeMount) -> &mut Volume {
        let name = mount.name.clone();
        self.mounts.push(mount);
        self.volumes.push_mut(Volume {
            name,
            ..Volume::default()
        })
    }
}
