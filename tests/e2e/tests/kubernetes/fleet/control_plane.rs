//! etcd, kube-apiserver, and the controllers that turn the operator's objects into pods.

use std::fmt::Debug;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::bare::{Cluster, Program};
use raftery_e2e::process::{Process, run};
use raftery_e2e::{environment, wait};
use rustix::process::{Resource, getrlimit, setrlimit};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::cluster::MEMBERS;
use crate::READY_LIMIT;

/// The Kubernetes node for each ordinal.
pub(super) const MACHINES: [&str; MEMBERS] = ["machine-0", "machine-1", "machine-2"];

pub(super) struct ControlPlane {
    pub(super) client: Client,
    pub(super) kubeconfig: PathBuf,
    _controllers: Process,
    pub(super) server: ApiServer,
    _store: Cluster,
}

impl ControlPlane {
    pub(super) async fn start() -> Result<Self> {
        // Each pod takes two sockets.
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files)?;

        let mut store = Cluster::running(Program::Etcd, 1)?;
        store.start().await?;
        let directory = store.directory().join("kubernetes");
        let server = ApiServer::start(&directory, &store.client_urls()).await?;
        let kubeconfig = directory.join("kubeconfig");
        std::fs::write(&kubeconfig, server.kubeconfig().to_string())?;
        let mut command = Command::new(environment::tool("kube-controller-manager")?);
        command.arg("--kubeconfig").arg(&kubeconfig).args([
            "--controllers=statefulset,deployment,replicaset,disruption,serviceaccount,resourcequota",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=100",
            "--kube-api-burst=200",
        ]);
        let log = directory.join("controllers.log");
        let controllers = Process::start("kube-controller-manager", &command, &log)?;
        install_crds(&server).await?;
        let client = server.client().await?;
        create_machines(&client).await?;
        Ok(Self {
            client,
            kubeconfig,
            _controllers: controllers,
            server,
            _store: store,
        })
    }
}

pub(super) async fn create<K>(api: &Api<K>, object: Value) -> Result<()>
where
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    api.create(&PostParams::default(), &serde_json::from_value(object)?)
        .await?;
    Ok(())
}

async fn install_crds(server: &ApiServer) -> Result<()> {
    let mut kubectl = server.kubectl(&["create", "--validate=false"])?;
    for path in ["crds", "tests/monitoring/crds.yaml"] {
        kubectl.arg("--filename").arg(environment::checkout(path));
    }
    run(&mut kubectl.into()).await?;
    wait::until("the CRDs are served", READY_LIMIT, async || {
        run(&mut server.kubectl(&["get", "raftclusters,podmonitors"])?.into()).await
    })
    .await?;
    Ok(())
}

async fn create_machines(client: &Client) -> Result<()> {
    for name in MACHINES {
        let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        let node = json!({ "metadata": { "name": name }, "status": status });
        let nodes = Api::<Node>::all(client.clone());
        create(&nodes, node).await?;
        // The API server taints a new node as not ready, and no controller here removes that.
        let ready = Patch::Merge(json!({ "spec": { "taints": null } }));
        nodes.patch(name, &PatchParams::default(), &ready).await?;
    }
    let default = json!({ "storageclass.kubernetes.io/is-default-class": "true" });
    let class = json!({
        "metadata": { "name": "standard", "annotations": default },
        "provisioner": "raftery.dev/stand-in",
    });
    create(&Api::<StorageClass>::all(client.clone()), class).await
}
