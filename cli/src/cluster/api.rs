//! Reads and patches RaftClusters, and reads the objects around them, through the Kubernetes API.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::upgrade::Upgraded;
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams};
use kube::client::Body;
use kube::core::Status;
use kube::{Api, Client};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::evidence::{Evidence, Lease, MEMBER_PODS, Pod, Reading};
use super::forward::PROTOCOL;
use super::namespace::Namespace;
use super::resource::RaftCluster;
use super::{kubeconfig, proxy};
use crate::args::KubeArgs;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Time limit for pods and Leases. Each command also works without them.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_CONNECTION: &str = "check the network, --context and --kubeconfig";

/// A client for the RaftClusters of one namespace.
pub(super) struct ClusterApi {
    client: Client,
    namespace: String,
    /// The part of a path that restricts a list to the namespace. Empty if lists cover all namespaces.
    scope: String,
    pub(super) url: String,
    server: String,
}

#[derive(Deserialize)]
struct List<T> {
    items: Option<Vec<T>>,
}

impl ClusterApi {
    pub(super) fn connect(args: &KubeArgs, lists_all_namespaces: bool) -> Result<Self> {
        let config = kubeconfig::load(args).map_err(|error| {
            anyhow!(
                "cannot load the kubeconfig: {error:#}; check --kubeconfig, --context and $KUBECONFIG"
            )
        })?;
        let namespace = args.namespace.as_ref().filter(|name| !name.is_empty());
        let namespace = namespace.unwrap_or(&config.default_namespace).clone();
        let scope = match lists_all_namespaces {
            true => String::new(),
            false => format!("/namespaces/{namespace}"),
        };
        let url = config.cluster_url.to_string();
        let mut server = format!("the Kubernetes API server at {url}");
        if let Some(proxy) = &config.proxy_url {
            server += &format!(" (through the proxy {})", proxy::display(proxy));
        }
        let client = Client::try_from(config)
            .map_err(|error| anyhow!("cannot use {server}: {error}; check the kubeconfig"))?;
        Ok(Self {
            client,
            namespace,
            scope,
            url,
            server,
        })
    }

    /// Returns the RaftClusters, and the time on the server's clock.
    pub(super) async fn list(&self) -> Result<(Namespace, Timestamp)> {
        self.list_matching(None).await
    }

    /// Like [`Self::list`], with a label selector.
    pub(super) async fn list_matching(
        &self,
        selector: Option<&str>,
    ) -> Result<(Namespace, Timestamp)> {
        let mut path = format!("/apis/raftery.dev/v1alpha1{}/raftclusters", self.scope);
        if let Some(selector) = selector {
            let params = ListParams::default().labels(selector);
            path = kube::core::Request::new(path)
                .list(&params)?
                .uri()
                .to_string();
        }
        let (body, date) = match self.in_time(self.get(&path)).await? {
            Ok(answer) => answer,
            Err(kube::Error::Api(status)) if status.code == 404 => bail!(
                "{} does not know RaftClusters; install the Raftery Helm chart with its CRD, or \
                 choose another --context",
                self.server
            ),
            Err(error) => return Err(self.explain(error)),
        };
        let list: List<RaftCluster> = serde_json::from_slice(&body)
            .context("cannot parse the RaftClusters; use the same version as the operator")?;
        let namespace = Namespace {
            name: self.namespace.clone(),
            clusters: list.items.unwrap_or_default(),
        };
        Ok((namespace, date.unwrap_or_else(Timestamp::now)))
    }

    /// Returns the text at a path of the namespace.
    pub(super) async fn read(&self, group: &str, path: &str) -> Result<String> {
        let answer = self
            .in_time(self.get(&format!("/{group}{}/{path}", self.scope)))
            .await?;
        let (body, _) = answer.map_err(|error| self.explain(error))?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// Reads the pods, and the Leases of the operators that manage these clusters.
    pub(super) async fn evidence(&self, clusters: &[&RaftCluster], now: Timestamp) -> Evidence {
        let selector = MEMBER_PODS.replace('=', "%3D");
        let pods = format!("/api/v1{}/pods?labelSelector={selector}", self.scope);
        let leases = self.leases(clusters);
        let (pods, leases) = tokio::join!(self.try_read::<List<Pod>>(&pods), leases);
        let pods = pods
            .and_then(|list| list.ok_or_else(|| "the API server does not serve pods".to_owned()));
        Evidence {
            now,
            local_now: Timestamp::now(),
            pods: pods.map(|list| list.items.unwrap_or_default()),
            leases,
            diagnosis: None,
        }
    }

    pub(super) async fn leases(
        &self,
        clusters: &[&RaftCluster],
    ) -> BTreeMap<String, Reading<Option<Lease>>> {
        let mut leases = BTreeMap::new();
        for (namespace, name) in clusters.iter().filter_map(|c| c.operator_lease()) {
            let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
            if let Entry::Vacant(entry) = leases.entry(format!("{namespace}/{name}")) {
                entry.insert(self.try_read(&path).await);
            }
        }
        leases
    }

    pub(super) async fn secret(&self, name: &str) -> Result<Option<Secret>> {
        let secrets = Api::namespaced(self.client.clone(), &self.namespace);
        let answer = self.in_time(secrets.get_opt(name)).await?;
        answer.map_err(|error| {
            self.explain_needing(error, &format!("the permission to get the Secret {name}"))
        })
    }

    /// Opens a WebSocket to a subresource of a pod. `remedy` is for a proxy that allows none.
    pub(super) async fn open_socket(
        &self,
        pod: &str,
        subresource: &str,
        query: &str,
        remedy: &str,
    ) -> Result<Upgraded> {
        let mut key = vec![0; 16];
        getrandom::fill(&mut key).map_err(|error| anyhow!("cannot get random bytes: {error}"))?;
        let base64_key: String = serde_json::from_value(json!(ByteString(key)))?;
        let path = format!(
            "/api/v1/namespaces/{}/pods/{pod}/{subresource}?{query}",
            self.namespace
        );
        let request = hyper::Request::get(path)
            .header("connection", "Upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", base64_key)
            .header("sec-websocket-protocol", PROTOCOL)
            .body(Body::empty())?;
        // From version 1.35 on, Kubernetes asks for both verbs.
        let rights = format!("the permissions get and create on pods/{subresource}");
        let response = self.in_time(self.send(request)).await?;
        let response = response.map_err(|error| self.explain_needing(error, &rights))?;
        let agreed = response.headers().get("sec-websocket-protocol");
        ensure!(
            response.status() == StatusCode::SWITCHING_PROTOCOLS
                && agreed.is_some_and(|name| name == PROTOCOL),
            "{} did not open a WebSocket; {remedy}",
            self.server
        );
        Ok(self.in_time(hyper::upgrade::on(response)).await??)
    }

    /// Like [`Self::patch`]. `None` removes the annotation.
    pub(super) async fn patch_annotation(
        &self,
        cluster: &RaftCluster,
        key: &str,
        value: Option<&str>,
    ) -> Result<bool> {
        self.patch(cluster, json!({"metadata": {"annotations": {key: value}}}))
            .await
    }

    /// Applies a merge patch. Returns false, and stores nothing, if the RaftCluster has changed since it was read.
    pub(super) async fn patch(&self, cluster: &RaftCluster, mut patch: Value) -> Result<bool> {
        const IN_DOUBT: &str = "the request may or may not be stored, so check the status";
        let metadata = &cluster.metadata;
        patch["metadata"]["resourceVersion"] = json!(metadata.resource_version);
        let patch = Patch::Merge(patch);
        let namespace = match self.scope.is_empty() {
            true => &metadata.namespace,
            false => &self.namespace,
        };
        let params = PatchParams::default();
        let kind = GroupVersionKind::gvk("raftery.dev", "v1alpha1", "RaftCluster");
        let resource = ApiResource::from_gvk(&kind);
        let api = Api::<DynamicObject>::namespaced_with(self.client.clone(), namespace, &resource);
        let call = api.patch(&metadata.name, &params, &patch);
        match self.in_time(call).await.context(IN_DOUBT)? {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
            Err(error @ kube::Error::Api(_)) => Err(self.explain(error)),
            Err(error) => Err(self.explain(error).context(IN_DOUBT)),
        }
    }

    /// Returns `None` if the object does not exist.
    async fn try_read<T: DeserializeOwned>(&self, path: &str) -> Reading<Option<T>> {
        let answer = timeout(EVIDENCE_TIMEOUT, self.get(path)).await;
        match answer.map_err(|_| format!("no response within {} s", EVIDENCE_TIMEOUT.as_secs()))? {
            Ok((body, _)) => serde_json::from_slice(&body).map_err(|error| error.to_string()),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            Err(kube::Error::Api(status)) if status.code == 403 => {
                Err("you have no permission to read that".to_owned())
            }
            Err(error) => Err(self.explain(error).to_string()),
        }
    }

    /// Unlike kube's own calls, this one keeps the header `Date`.
    async fn get(&self, path: &str) -> Result<(Bytes, Option<Timestamp>), kube::Error> {
        let request = hyper::Request::get(path).body(Vec::new().into());
        let request = request.map_err(kube::Error::HttpError)?;
        let (head, body) = self.send(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        let date = head.headers.get("date");
        let date =
            date.and_then(|date| DateTimeParser::new().parse_timestamp(date.as_bytes()).ok());
        Ok((body, date))
    }

    /// Turns a refusal of the server into an error.
    async fn send(
        &self,
        request: hyper::Request<Body>,
    ) -> Result<hyper::Response<Body>, kube::Error> {
        let response = self.client.send(request).await?;
        let code = response.status();
        if code.is_success() || code == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let body = response.into_body().collect().await?.to_bytes();
        let status = serde_json::from_slice::<Status>(&body);
        let status =
            status.unwrap_or_else(|_| Status::failure(&String::from_utf8_lossy(&body), ""));
        Err(kube::Error::Api(status.with_code(code.as_u16()).boxed()))
    }

    async fn in_time<T>(&self, call: impl Future<Output = T>) -> Result<T> {
        let (server, seconds) = (&self.server, REQUEST_TIMEOUT.as_secs());
        let answer = timeout(REQUEST_TIMEOUT, call).await;
        answer
            .map_err(|_| anyhow!("{server} did not respond within {seconds} s; {CHECK_CONNECTION}"))
    }

    /// Like [`Self::explain`], but names the rights that a forbidden request needs.
    fn explain_needing(&self, error: kube::Error, rights: &str) -> Error {
        match error {
            kube::Error::Api(status) if status.code == 403 => anyhow!(
                "{}; ask an administrator for {rights} in the namespace {}",
                status.message.trim(),
                self.namespace
            ),
            error => self.explain(error),
        }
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
            code => anyhow!("{server} responded with status {code}: {message}"),
        }
    }
}
