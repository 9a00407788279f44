//! Controls a Kubernetes cluster in which the operator runs.

mod secrets;
mod status;

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client, Resource, ResourceExt};
use raftery_tls::Tls;
use serde_json::{Value, json};

use crate::admin::Admin;
use crate::pki::Credentials;
use crate::process::{self, Process};
use crate::undo::{Undo, run_blocking};
use crate::{environment, etcd, http, wait};
pub use secrets::{SERVER_NAME, Secrets, credentials_in};
pub use status::{Condition, Handled, Member, Status};

/// The operator's namespace.
pub const OPERATOR_NAMESPACE: &str = "raftery-system";

pub const ADMIN_PORT: u16 = 2382;
const CLIENT_PORT: u16 = 2379;
const METRICS_PORT: u16 = 2383;
const UNPROTECT_ATTEMPTS_MAX: usize = 20;

/// A namespace of the Kubernetes cluster.
#[derive(Clone)]
pub struct Kube {
    /// Client for typed requests.
    pub client: Client,
    /// The namespace.
    pub namespace: String,
    /// Holds the files of saved Secrets.
    directory: Arc<tempfile::TempDir>,
}

impl Kube {
    /// Connects to an existing namespace.
    pub async fn at(namespace: &str) -> Result<Self> {
        environment::kubeconfig()?;
        Ok(Self {
            client: Client::try_default().await?,
            namespace: namespace.to_owned(),
            directory: Arc::new(
                tempfile::Builder::new()
                    .permissions(PermissionsExt::from_mode(0o700))
                    .tempdir()?,
            ),
        })
    }

    /// Runs kubectl in this namespace and returns its standard output.
    pub async fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let mut command = tokio::process::Command::new(environment::tool("kubectl")?);
        command
            .args(["--namespace", &self.namespace])
            .args(arguments);
        process::run(&mut command).await
    }

    /// Applies a manifest with `kubectl apply`.
    pub async fn apply(&self, manifest: &str) -> Result<String> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), manifest)?;
        let path = file.path().display().to_string();
        self.kubectl(&["apply", "--filename", &path]).await
    }

    /// Applies a manifest of objects that have no namespace, and so would outlast the test.
    /// `objects` lists them as `KIND/NAME`.
    pub async fn apply_temporarily(&self, manifest: &str, objects: &[&str]) -> Result<Undo> {
        let mut delete = Command::new(environment::tool("kubectl")?);
        delete.args(["delete", "--ignore-not-found"]).args(objects);
        let undo = Undo::with([delete]);
        self.apply(manifest).await?;
        Ok(undo)
    }

    /// Returns the API for objects of one kind in this namespace.
    pub fn objects<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns a RaftCluster of this namespace.
    #[must_use]
    pub fn cluster(&self, name: &str) -> RaftCluster {
        RaftCluster {
            kube: self.clone(),
            name: name.to_owned(),
        }
    }
}

/// A port forwarded to a Service through the API server, which works wherever kubectl works. The
/// forwarding ends when this value is dropped.
pub struct PortForward {
    /// Local port on 127.0.0.1.
    pub port: u16,
    _kubectl: Process,
    _log: tempfile::TempDir,
}

impl PortForward {
    /// Forwards a free local port to a port of a Service.
    pub async fn to_service(kube: &Kube, service: &str, port: u16) -> Result<Self> {
        let log = tempfile::tempdir()?;
        let mut command = Command::new(environment::tool("kubectl")?);
        command
            .args(["--namespace", &kube.namespace, "port-forward"])
            .args([format!("service/{service}"), format!(":{port}")]);
        let mut kubectl =
            Process::start("kubectl port-forward", &command, &log.path().join("log"))?;
        let what = format!("kubectl forwards a port to {service}");
        let (port, _) = wait::until(&what, Duration::from_secs(30), async || {
            let output = kubectl.output();
            let port = output
                .lines()
                .find_map(|line| line.strip_prefix("Forwarding from 127.0.0.1:"))
                .and_then(|rest| rest.split(' ').next());
            if port.is_none() && kubectl.exit_status()?.is_some() {
                // kubectl fails while the Service has no running pod.
                kubectl =
                    Process::start("kubectl port-forward", &command, &log.path().join("log"))?;
            }
            Ok(port.with_context(|| output.clone())?.parse()?)
        })
        .await?;
        Ok(Self {
            port,
            _kubectl: kubectl,
            _log: log,
        })
    }
}

/// A namespace for one test, which is deleted afterwards.
pub struct Sandbox {
    /// The namespace.
    pub kube: Kube,
    awaits_deletion: bool,
}

impl Sandbox {
    /// Creates the namespace. Deletes one that an earlier run left behind first.
    pub async fn new(name: &str) -> Result<Self> {
        let kube = Kube::at(name).await?;
        delete_namespace(name, &["--ignore-not-found"])?;
        kube.kubectl(&["create", "namespace", name]).await?;
        wait::until(
            "the namespace has its service account",
            Duration::from_secs(30),
            async || kube.kubectl(&["get", "serviceaccount", "default"]).await,
        )
        .await?;
        Ok(Self {
            kube,
            awaits_deletion: true,
        })
    }

    /// Lets the next test start while this namespace is being deleted. Between tests that run alone,
    /// the machine would otherwise be idle.
    #[must_use]
    pub fn deleted_in_background(mut self) -> Self {
        self.awaits_deletion = false;
        self
    }

    /// Prints the state that helps to understand a failed test.
    fn show(&self) {
        let Ok(kubectl) = environment::tool("kubectl") else {
            return;
        };
        let namespace = self.kube.namespace.as_str();
        for (scope, arguments) in [
            (namespace, "get raftclusters --output yaml"),
            (
                namespace,
                "get statefulsets,pods,persistentvolumeclaims,poddisruptionbudgets --output wide",
            ),
            (namespace, "get nodes"),
            (OPERATOR_NAMESPACE, "get pods,leases --output wide"),
            (
                namespace,
                "get events --sort-by .metadata.creationTimestamp",
            ),
            (
                namespace,
                "logs --prefix --tail 15 --ignore-errors --selector raftery.dev/component,raftery.dev/component!=mongodb",
            ),
            (
                OPERATOR_NAMESPACE,
                "logs --prefix --tail 60 --selector app.kubernetes.io/component=operator",
            ),
        ] {
            let shown = Command::new(&kubectl)
                .args(["--namespace", scope, "--request-timeout=20s"])
                .args(arguments.split(' '))
                .output();
            if let Ok(shown) = shown {
                eprintln!("--- kubectl --namespace {scope} {arguments}");
                eprintln!("{}", String::from_utf8_lossy(&shown.stdout));
                eprintln!("{}", String::from_utf8_lossy(&shown.stderr));
            }
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.show();
        }
        // Wait for the deletion, so that it does not slow down the next test.
        let wait = format!("--wait={}", self.awaits_deletion);
        let _ = delete_namespace(&self.kube.namespace, &["--timeout=60s", &wait]);
    }
}

/// Deletes a namespace, even if its RaftClusters are protected.
fn delete_namespace(name: &str, options: &[&str]) -> Result<()> {
    let kubectl = |arguments: &[&str]| {
        let mut command = Command::new(environment::tool("kubectl")?);
        command.args(["--namespace", name]).args(arguments);
        run_blocking(command)
    };
    let delete = [&["delete", "namespace", name], options].concat();
    // The admission policy reads a cache, so it may refuse again.
    for _ in 0..UNPROTECT_ATTEMPTS_MAX {
        match kubectl(&delete) {
            Err(error) if error.to_string().contains("deletionProtection") => {}
            outcome => return outcome.map(drop),
        }
        for cluster in kubectl(&["get", "raftclusters", "--output=name"])?.lines() {
            let patch = r#"--patch={"spec":{"deletionProtection":false}}"#;
            kubectl(&["patch", cluster, "--type=merge", patch])?;
        }
    }
    kubectl(&delete).map(drop)
}

/// A RaftCluster, as users and the operator see it.
#[derive(Clone)]
pub struct RaftCluster {
    /// Namespace of the RaftCluster.
    pub kube: Kube,
    /// Its name.
    pub name: String,
}

impl RaftCluster {
    /// Reads the RaftCluster.
    pub async fn object(&self) -> Result<DynamicObject> {
        let kind = GroupVersionKind::gvk("raftery.dev", "v1alpha1", "RaftCluster");
        let resource = ApiResource::from_gvk(&kind);
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.kube.client.clone(), &self.kube.namespace, &resource);
        Ok(api.get(&self.name).await?)
    }

    /// Reads the status.
    pub async fn status(&self) -> Result<Status> {
        Status::of(&self.object().await?)
    }

    /// Changes fields of the spec. `null` removes a field.
    pub async fn patch(&self, spec: &Value) -> Result<()> {
        let patch = format!("--patch={}", json!({ "spec": spec }));
        let arguments = ["patch", "raftcluster", &self.name, "--type=merge", &patch];
        self.kube.kubectl(&arguments).await?;
        Ok(())
    }

    /// Sets (`key=value`) or removes (`key-`) an annotation.
    pub async fn annotate(&self, annotation: &str) -> Result<()> {
        let arguments = [
            "annotate",
            "--overwrite",
            "raftcluster",
            &self.name,
            annotation,
        ];
        self.kube.kubectl(&arguments).await?;
        Ok(())
    }

    /// Waits until the status refers to the current spec and `holds` for it. Returns that status.
    pub async fn wait_until(
        &self,
        what: &str,
        limit: Duration,
        holds: impl Fn(&Status) -> bool,
    ) -> Result<Status> {
        let what = format!("{what} (RaftCluster {})", self.name);
        let (status, _) = wait::until(&what, limit, async || {
            let status = Status::current(&self.object().await?)?;
            ensure!(holds(&status), "{status}");
            Ok(status)
        })
        .await?;
        Ok(status)
    }

    /// Waits until the cluster matches its spec and all members are ready. Returns the time that
    /// took.
    pub async fn settled(&self, limit: Duration) -> Result<Duration> {
        let what = format!("{} is ready", self.name);
        let ((), took) = wait::until(&what, limit, async || {
            let object = self.object().await?;
            let status = Status::current(&object)?;
            let size = serde_json::from_value(object.data["spec"]["replicas"].clone())?;
            ensure!(status.is_settled(size), "{status}");
            // The status may not show yet that a pod has just been deleted.
            self.ready_pods(size).await?;
            Ok(())
        })
        .await?;
        Ok(took)
    }

    /// Returns the pods. Fails unless there are exactly `count` of them, and all are ready.
    pub async fn ready_pods(&self, count: usize) -> Result<Vec<Pod>> {
        let pods = self.pods().await?;
        ensure!(
            pods.len() == count,
            "{} pods instead of {count}",
            pods.len()
        );
        for pod in &pods {
            ensure!(is_ready(pod), "pod {} is not ready", pod.name_any());
        }
        Ok(pods)
    }

    /// Returns the events of the RaftCluster, in no particular order.
    pub async fn events(&self) -> Result<Vec<Event>> {
        let fields = format!(
            "involvedObject.kind=RaftCluster,involvedObject.name={}",
            self.name
        );
        let list = ListParams::default().fields(&fields);
        Ok(self.kube.objects::<Event>().list(&list).await?.items)
    }

    /// Returns the volume claim at this ordinal.
    pub async fn claim(&self, ordinal: u32) -> Result<PersistentVolumeClaim> {
        let name = format!("data-{}-{ordinal}", self.name);
        Ok(self.kube.objects().get(&name).await?)
    }

    /// Returns the name of the Kubernetes node that runs the pod at this ordinal.
    pub async fn machine(&self, ordinal: u32) -> Result<String> {
        let machine = self
            .pod(ordinal)
            .await?
            .spec
            .and_then(|spec| spec.node_name);
        machine.with_context(|| format!("pod {}-{ordinal} is not scheduled", self.name))
    }

    /// Returns the ID of the member at this ordinal.
    pub async fn member_id(&self, ordinal: u32) -> Result<String> {
        let status = self.status().await?;
        let member = status.member(ordinal);
        let member = member.with_context(|| format!("no member at ordinal {ordinal}: {status}"))?;
        Ok(member.id.clone())
    }

    /// Returns the pod at this ordinal.
    pub async fn pod(&self, ordinal: u32) -> Result<Pod> {
        let name = format!("{}-{ordinal}", self.name);
        Ok(self.kube.objects::<Pod>().get(&name).await?)
    }

    /// Returns the pods of all nodes.
    pub async fn pods(&self) -> Result<Vec<Pod>> {
        let selector = format!(
            "raftery.dev/cluster={},raftery.dev/component=node",
            self.name
        );
        let list = ListParams::default().labels(&selector);
        Ok(self.kube.objects::<Pod>().list(&list).await?.items)
    }

    /// Returns the URL of the client service.
    #[must_use]
    pub fn client_url(&self) -> String {
        let (name, namespace) = (&self.name, &self.kube.namespace);
        format!("https://{name}-client.{namespace}.svc:{CLIENT_PORT}")
    }

    /// Returns a client URL for this ordinal that stays valid when the pod is recreated.
    #[must_use]
    pub fn member_url(&self, ordinal: u32) -> String {
        let (name, namespace) = (&self.name, &self.kube.namespace);
        format!("https://{name}-{ordinal}.{name}-peers.{namespace}.svc:{CLIENT_PORT}")
    }

    #[must_use]
    pub fn secrets(&self) -> Secrets {
        Secrets {
            api: self.kube.objects(),
            cluster: self.name.clone(),
            directory: Arc::clone(&self.kube.directory),
        }
    }

    /// Returns an etcd client that uses only the member at this ordinal.
    pub async fn client(&self, ordinal: u32) -> Result<etcd_client::Client> {
        self.client_at(&ip(&self.pod(ordinal).await?)?).await
    }

    /// Returns an etcd client that uses only the member with this IP address.
    pub async fn client_at(&self, ip: &str) -> Result<etcd_client::Client> {
        let url = url(ip, CLIENT_PORT)?;
        etcd::client_with(&[url], Some(self.secrets().client_options().await?)).await
    }

    /// Reads a page from the metrics port of the member at this ordinal.
    pub async fn get(&self, ordinal: u32, path: &str) -> Result<String> {
        self.get_as(&self.secrets().client().await?, ordinal, path)
            .await
    }

    /// Like `get`, with another certificate than the present one for clients.
    pub async fn get_as(&self, client: &Credentials, ordinal: u32, path: &str) -> Result<String> {
        let ip = ip(&self.pod(ordinal).await?)?;
        let url = url(&ip, METRICS_PORT)? + path;
        let (status, page) = http::get_with(&url, Some((&client.tls()?, SERVER_NAME))).await?;
        ensure!(status == 200, "GET {url}: {status} {page}");
        Ok(page)
    }

    /// Returns a client for the admin service of the node at this ordinal.
    pub async fn admin(&self, ordinal: u32) -> Result<Admin> {
        let pod = self.pod(ordinal).await?;
        self.admin_of(&pod, &self.secrets().operator().await?)
    }

    /// Returns a client for the admin service of the node in a pod.
    pub fn admin_of(&self, pod: &Pod, operator: &Tls) -> Result<Admin> {
        let url = url(&ip(pod)?, ADMIN_PORT)?;
        let name = format!("{}-admin.{}.svc", self.name, self.kube.namespace);
        Admin::new(&url, Some((operator, &name)))
    }

    /// Waits until the status names a leader, and returns its ordinal.
    pub async fn leader(&self, limit: Duration) -> Result<u32> {
        let (ordinal, _) = wait::until("a leader is known", limit, async || {
            let leader = self
                .status()
                .await?
                .leader
                .context("the status names no leader")?;
            let ordinal = leader.rsplit('-').next().unwrap_or_default();
            ordinal
                .parse()
                .with_context(|| format!("leader {leader:?} is not the name of a pod"))
        })
        .await?;
        Ok(ordinal)
    }

    /// Transfers leadership to the member at this ordinal, without the operator.
    pub async fn lead(&self, ordinal: u32) -> Result<()> {
        let limit = Duration::from_secs(90);
        wait::until("leadership moves", limit, async || {
            let target = self.admin(ordinal).await?.status().await?;
            if target.leader_id != target.member_id {
                let leader = self.admin(self.leader(limit).await?).await?;
                leader.transfer(target.member_id).await?;
                bail!("the leader was just asked to hand over");
            }
            Ok(())
        })
        .await?;
        Ok(())
    }
}

/// An IPv6 address needs brackets in a URL.
fn url(ip: &str, port: u16) -> Result<String> {
    Ok(format!("https://{}", SocketAddr::new(ip.parse()?, port)))
}

/// Returns the IP address of a pod.
pub fn ip(pod: &Pod) -> Result<String> {
    let ip = pod.status.as_ref().and_then(|status| status.pod_ip.clone());
    ip.with_context(|| format!("pod {:?} has no IP address", pod.metadata.name))
}

/// Returns whether a pod is ready and is not being deleted.
#[must_use]
pub fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}
