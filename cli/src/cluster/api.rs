//! Reads and annotates RaftClusters, and reads their Secrets, through the Kubernetes API.

use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::json;
use tokio::time::timeout;

use super::namespace::Namespace;
use super::request::Request;
use crate::args::KubeArgs;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const CHECK_CONNECTION: &str = "check the network, --context and --kubeconfig";

/// A client for the RaftClusters of one namespace.
pub(super) struct ClusterApi {
    api: Api<DynamicObject>,
    namespace: String,
    url: String,
    server: String,
}

impl ClusterApi {
    pub(super) async fn connect(args: &KubeArgs) -> Result<Self> {
        let config = load_config(args).await.map_err(|error| {
            anyhow!(
                "cannot load the kubeconfig: {error}; check --kubeconfig, --context and $KUBECONFIG"
            )
        })?;
        let namespace = args.namespace.as_ref().filter(|name| !name.is_empty());
        let namespace = namespace.unwrap_or(&config.default_namespace).clone();
        let url = config.cluster_url.to_string();
        let server = format!("the Kubernetes API server at {url}");
        let client = Client::try_from(config)
            .map_err(|error| anyhow!("cannot use {server}: {error}; check the kubeconfig"))?;
        let kind = GroupVersionKind::gvk("raftery.dev", "v1alpha1", "RaftCluster");
        let api = Api::namespaced_with(client, &namespace, &ApiResource::from_gvk(&kind));
        Ok(Self {
            api,
            namespace,
            url,
            server,
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) async fn list(&self) -> Result<Namespace> {
        let objects = match self.in_time(self.api.list(&ListParams::default())).await? {
            Ok(list) => list.items,
            Err(kube::Error::Api(status)) if status.code == 404 => bail!(
                "{} does not know RaftClusters; install the Raftery Helm chart with its CRD, or \
                 choose another --context",
                self.server
            ),
            Err(error) => return Err(self.explain(error)),
        };
        let clusters = serde_json::to_value(objects)
            .and_then(serde_json::from_value)
            .context("cannot parse the RaftClusters; use the same version as the operator")?;
        let name = self.namespace.clone();
        Ok(Namespace { name, clusters })
    }

    pub(super) async fn secret(&self, name: &str) -> Result<Option<Secret>> {
        let secrets = Api::namespaced(self.api.clone().into_client(), &self.namespace);
        let answer = self.in_time(secrets.get_opt(name)).await?;
        answer.map_err(|error| self.explain(error))
    }

    /// Stores a request. Returns false, and stores nothing, if the RaftCluster has changed since it
    /// was read: somebody else may have made a request in between.
    pub(super) async fn annotate(&self, request: &Request<'_>) -> Result<bool> {
        const IN_DOUBT: &str = "the request may or may not be stored, so check the status";
        let metadata = &request.cluster.metadata;
        let patch = Patch::Merge(json!({"metadata": {
            "resourceVersion": metadata.resource_version,
            "annotations": {request.key: request.value},
        }}));
        let params = PatchParams::default();
        let call = self.api.patch(&metadata.name, &params, &patch);
        match self.in_time(call).await.context(IN_DOUBT)? {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            Err(error @ kube::Error::Api(_)) => Err(self.explain(error)),
            Err(error) => Err(self.explain(error).context(IN_DOUBT)),
        }
    }

    async fn in_time<T>(&self, call: impl Future<Output = T>) -> Result<T> {
        let (server, seconds) = (&self.server, REQUEST_TIMEOUT.as_secs());
        let answer = timeout(REQUEST_TIMEOUT, call).await;
        answer
            .map_err(|_| anyhow!("{server} did not respond within {seconds} s; {CHECK_CONNECTION}"))
    }

    fn explain(&self, error: kube::Error) -> Error {
        let server = &self.server;
        let kube::Error::Api(status) = error else {
            let cause = Error::new(error).root_cause().to_string();
            return anyhow!("cannot reach {server}: {cause}; {CHECK_CONNECTION}");
        };
        let message = status.message.trim();
        match status.code {
            401 => anyhow!("{server} does not accept your credentials; log in again"),
            403 => {
                anyhow!("{message}; check the namespace (-n), or ask an administrator for access")
            }
            code => anyhow!("{server} answered with status {code}: {message}"),
        }
    }
}

async fn load_config(args: &KubeArgs) -> Result<Config> {
    let kubeconfig = match (&args.kubeconfig, &args.context) {
        (Some(path), _) => Kubeconfig::read_from(path)?,
        (None, Some(_)) => Kubeconfig::read()?,
        // In a pod, this falls back to the service account.
        (None, None) => return Ok(Config::infer().await?),
    };
    let options = KubeConfigOptions {
        context: args.context.clone(),
        ..KubeConfigOptions::default()
    };
    Ok(Config::from_custom_kubeconfig(kubeconfig, &options).await?)
}
