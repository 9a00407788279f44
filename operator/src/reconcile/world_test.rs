//! An operator and a fake API server, for the tests of whole reconciliations.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use kube::runtime::reflector::ObjectRef;
use serde_json::{Value, json};

use super::memory::Memory;
use super::{Context, Reconciler};
use crate::api::{ClusterDefaults, MonitoringDefaults};
use crate::fake_api_test::FakeApi;
use crate::images::Images;
use crate::kubernetes::{Cache, LeaseDeadline, fence};
use crate::resources::TEMPLATE_HASH_ANNOTATION;

pub(super) const CORE: &str = "/api/v1/namespaces/default";
pub(super) const APPS: &str = "/apis/apps/v1/namespaces/default";
pub(super) const POLICY: &str = "/apis/policy/v1/namespaces/default";
pub(super) const NETWORKING: &str = "/apis/networking.k8s.io/v1/namespaces/default";
pub(super) const OURS: &str = "/apis/raftery.dev/v1alpha1/namespaces/default/raftclusters";
pub(super) const DEMO: &str = "/apis/raftery.dev/v1alpha1/namespaces/default/raftclusters/demo";
pub(super) const SET: &str = "/apis/apps/v1/namespaces/default/statefulsets/demo";
pub(super) const POD: &str = "/api/v1/namespaces/default/pods/demo-0";
pub(super) const CLAIM: &str = "/api/v1/namespaces/default/persistentvolumeclaims/data-demo-0";

pub(super) struct World {
    pub(super) api: FakeApi,
    pub(super) operator: Reconciler,
}

impl World {
    pub(super) fn new() -> Self {
        Self::install(FakeApi::default(), "default/first")
    }

    pub(super) fn install(api: FakeApi, installation: &str) -> Self {
        let lease = LeaseDeadline::default();
        lease.set(Some(Instant::now() + Duration::from_secs(3600)));
        let context = Context {
            client: fence(api.client(), lease.clone()),
            lease,
            installation: installation.to_owned(),
            replica: "replica".to_owned(),
            images: Images::example(),
            monitoring: MonitoringDefaults::default(),
            defaults: ClusterDefaults::default(),
            rollouts_max: 0,
            fleet: Arc::default(),
            teams: Arc::default(),
            metrics: Arc::default(),
        };
        let operator = Reconciler::new(context, Cache::watch(&api.client(), None).0);
        Self { api, operator }
    }

    /// Returns a world in which the operator has written the objects of the cluster `demo`.
    pub(super) async fn with_demo(spec: &Value) -> Self {
        let mut world = Self::new();
        world.create("demo", "u1", spec);
        world.reconcile("demo").await;
        world
    }

    /// The same with pods and claims.
    pub(super) async fn running(spec: &Value) -> Self {
        let mut world = Self::with_demo(spec).await;
        world.create_pods();
        world.reconcile("demo").await;
        world
    }

    /// Returns a founded cluster with pods, for which an earlier operator has left these notes.
    pub(super) async fn with_notes(spec: &Value, notes: &Value) -> Self {
        let mut world = Self::new();
        world.create("demo", "u1", spec);
        let status = json!({"founded": true, "operator": notes});
        world.edit(DEMO, json!({"status": status})).await;
        world.create_pods();
        world.reconcile("demo").await;
        world
    }

    /// Lets the claims of `demo` be those of members.
    pub(super) fn bind_claims(&self) {
        for ordinal in 0..3 {
            let patch = json!({
                "metadata": {"annotations": {"raftery.dev/member-id": format!("a{ordinal}")}},
                "spec": {"volumeName": format!("pv-{ordinal}")},
            });
            self.api.patch(
                &format!("{CORE}/persistentvolumeclaims/data-demo-{ordinal}"),
                &patch,
            );
        }
    }

    /// Creates the nodes `old` and `new`, each in the pool of its name, and the volume `pv` on `old`.
    pub(super) fn create_pools(&mut self) {
        for name in ["old", "new"] {
            let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
            let metadata = json!({"name": name, "labels": {"pool": name}});
            let node = json!({"metadata": metadata, "status": ready});
            self.api.put(&format!("/api/v1/nodes/{name}"), node);
        }
        let term =
            json!({"matchExpressions": [{"key": "pool", "operator": "In", "values": ["old"]}]});
        let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
        self.api.put("/api/v1/persistentvolumes/pv", volume);
        // The fake API server has no watches.
        self.operator.context.fleet = Arc::default();
    }

    /// Deletes the RaftCluster `demo`, and creates another one.
    pub(super) async fn recreate(&mut self, spec: &Value) {
        self.api.delete(DEMO);
        self.api.collect_garbage();
        self.create("demo", "u2", spec);
        self.reconcile("demo").await;
    }

    pub(super) fn create(&self, name: &str, uid: &str, spec: &Value) {
        let object = json!({
            "apiVersion": "raftery.dev/v1alpha1", "kind": "RaftCluster",
            "metadata": {"name": name, "uid": uid}, "spec": spec,
        });
        self.api.put(&format!("{OURS}/{name}"), object);
    }

    /// Patches an object, and lets the operator react.
    pub(super) async fn edit(&mut self, path: &str, patch: Value) {
        self.api.patch(path, &patch);
        self.reconcile("demo").await;
    }

    /// Does what the StatefulSet controller would do for `demo`.
    pub(super) fn create_pods(&self) {
        let set = self.object(SET);
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "demo",
            "uid": set["metadata"]["uid"], "controller": true});
        for ordinal in 0..set["spec"]["replicas"].as_u64().unwrap() {
            let mut pod = set["spec"]["template"].clone();
            pod["metadata"]["name"] = json!(format!("demo-{ordinal}"));
            pod["metadata"]["ownerReferences"] = json!([owner]);
            let claim = json!({"claimName": format!("data-demo-{ordinal}")});
            let volumes = pod["spec"]["volumes"].as_array_mut().unwrap();
            volumes.push(json!({"name": "data", "persistentVolumeClaim": claim}));
            self.api.put(&format!("{CORE}/pods/demo-{ordinal}"), pod);
            let mut claim = set["spec"]["volumeClaimTemplates"][0].clone();
            claim["metadata"]["name"] = json!(format!("data-demo-{ordinal}"));
            claim["status"] = json!({"capacity": claim["spec"]["resources"]["requests"]});
            self.api.put(
                &format!("{CORE}/persistentvolumeclaims/data-demo-{ordinal}"),
                claim,
            );
        }
        let generation = &set["metadata"]["generation"];
        self.api
            .patch(SET, &json!({"status": {"observedGeneration": generation}}));
    }

    /// Gives the planner a step that needs no node: deleting a broken pod with an old template.
    pub(super) fn outdate_pod(&self) {
        let metadata = json!({"annotations": {TEMPLATE_HASH_ANNOTATION: "old"}});
        self.api.patch(POD, &json!({"metadata": metadata}));
    }

    /// Reconciles several times, with a current cache and current Secrets.
    pub(super) async fn reconcile(&mut self, name: &str) {
        for _ in 0..3 {
            self.sync().await;
            self.change_memory(name, |memory| {
                memory.secrets.forget_all();
            });
            self.reconcile_cached(name).await;
        }
    }

    pub(super) async fn reconcile_cached(&self, name: &str) -> Duration {
        let cluster = self
            .operator
            .cache
            .clusters
            .get(&ObjectRef::new(name).within("default"));
        self.operator.reconcile(cluster.unwrap()).await
    }

    pub(super) async fn sync(&mut self) {
        let (cache, mut triggers) = Cache::watch(&self.api.client(), Some("default"));
        let began = Instant::now();
        // In a task of its own, the large frames of the unoptimised watches do not add to the test's stack.
        let listed = tokio::spawn(async move {
            while cache.missing_kind().is_some() || cache.clusters.is_empty() {
                assert!(
                    began.elapsed() < Duration::from_secs(30),
                    "cannot list {:?}",
                    cache.missing_kind()
                );
                tokio::time::timeout(Duration::from_millis(1), triggers.next())
                    .await
                    .ok();
            }
            cache
        });
        self.operator.cache = listed.await.unwrap();
    }

    pub(super) fn change_memory(&self, name: &str, change: impl FnOnce(&mut Memory)) {
        let cluster = self.object(&format!("{OURS}/{name}"));
        let uid = cluster["metadata"]["uid"].as_str().unwrap();
        let mut memory = self.operator.memories.take(uid);
        change(&mut memory);
        self.operator.memories.put(uid.to_owned(), memory);
    }

    pub(super) fn object(&self, path: &str) -> Value {
        self.api
            .get(path)
            .unwrap_or_else(|| panic!("{path} does not exist"))
    }

    /// Returns the hash of the template in the StatefulSet of `demo`.
    pub(super) fn hash(&self) -> String {
        let template = &self.object(SET)["spec"]["template"];
        template["metadata"]["annotations"][TEMPLATE_HASH_ANNOTATION]
            .as_str()
            .unwrap()
            .to_owned()
    }

    pub(super) fn config_map_path(&self) -> String {
        format!("{CORE}/configmaps/demo-config-{}", self.hash())
    }

    /// Returns the nodes' configuration file for the template in the StatefulSet.
    pub(super) fn node_options(&self) -> Value {
        let map = self.object(&self.config_map_path());
        serde_yaml::from_str(map["data"]["node.yaml"].as_str().unwrap()).unwrap()
    }

    /// Returns the first container of a StatefulSet.
    pub(super) fn container(&self, name: &str) -> Value {
        let mut set = self.object(&format!("{APPS}/statefulsets/{name}"));
        set["spec"]["template"]["spec"]["containers"][0].take()
    }

    pub(super) fn stalled(&self, name: &str) -> (String, String) {
        self.condition(name, "Stalled")
    }

    /// Returns reason and message of a condition.
    pub(super) fn condition(&self, name: &str, type_: &str) -> (String, String) {
        let cluster = self.api.get(&format!("{OURS}/{name}")).unwrap();
        let conditions = cluster["status"]["conditions"].as_array().unwrap();
        let condition = conditions.iter().find(|known| known["type"] == type_);
        let text = |key: &str| condition.unwrap()[key].as_str().unwrap().to_owned();
        (text("reason"), text("message"))
    }
}
