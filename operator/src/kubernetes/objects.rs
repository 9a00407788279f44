//! Requests for single objects. Every change of an existing object has a precondition.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{
    DeleteParams, GetParams, ListParams, Patch, PatchParams, PostParams, Preconditions,
};
use kube::core::{Request, Selector, request};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Client, Resource, ResourceExt};
use raftery_plan::ObjectVersion;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::trimmed::parse;
use crate::error::Error;

const FIELD_MANAGER: &str = "raftery-operator";

/// A kind of object that lives in a namespace.
pub(crate) trait Object:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Object for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// The objects of one namespace. Writes return the version that they have created.
#[derive(Clone, Copy)]
pub(crate) struct Objects<'a> {
    pub(crate) client: &'a Client,
    pub(crate) namespace: &'a str,
    is_dry_run: bool,
}

type Built = Result<axum::http::Request<Vec<u8>>, request::Error>;

impl<'a> Objects<'a> {
    pub(crate) fn new(client: &'a Client, namespace: &'a str) -> Self {
        Self {
            client,
            namespace,
            is_dry_run: false,
        }
    }

    /// Lets the API server check each write, but not store it.
    pub(crate) fn dry_run(self) -> Self {
        Self {
            is_dry_run: true,
            ..self
        }
    }

    pub(crate) fn cached<K: Object>(self, store: &Store<K>, name: &str) -> Option<Arc<K>> {
        store.get(&ObjectRef::new(name).within(self.namespace))
    }

    /// Reads an object that should exist. The cache may lag behind, and it lacks the objects of
    /// others. So only the API server can tell that the name is free.
    pub(crate) async fn find<K: Object>(
        self,
        store: &Store<K>,
        name: &str,
    ) -> Result<Option<Arc<K>>, Error> {
        match self.cached(store, name) {
            Some(object) => Ok(Some(object)),
            None => Ok(self.get(name).await?.map(Arc::new)),
        }
    }

    pub(crate) async fn get<K: Object>(self, name: &str) -> Result<Option<K>, Error> {
        self.get_as::<K, K>(name).await
    }

    /// Reads an object of the kind `K` into another type.
    pub(crate) async fn get_as<K: Object, T: DeserializeOwned>(
        self,
        name: &str,
    ) -> Result<Option<T>, Error> {
        let request = self.request::<K>().get(name, &GetParams::default());
        match self.send(describe::<K>("read", name), request).await {
            Err(error) if error.code() == Some(404) => Ok(None),
            result => parse(result?).map(Some).map_err(|error| Error::Request {
                what: describe::<K>("parse", name),
                source: error.into(),
            }),
        }
    }

    /// Reads the objects that have all of these labels.
    pub(crate) async fn list<K: Object>(
        self,
        labels: &BTreeMap<String, String>,
    ) -> Result<Vec<K>, Error> {
        let selector = Selector::from_iter(labels.clone());
        let params = ListParams::default().labels_from(&selector);
        let what = |verb| format!("{verb} {} objects", K::kind(&()));
        let request = self.request::<K>().list(&params);
        let list = self.send(what("list"), request).await?;
        let items = list["items"].as_array().into_iter().flatten();
        let parsed: Result<_, _> = items.cloned().map(parse).collect();
        parsed.map_err(|error| Error::Request {
            what: what("parse"),
            source: error.into(),
        })
    }

    pub(crate) async fn create<K: Object>(self, object: Value) -> Result<ObjectVersion, Error> {
        Ok(version_in(&self.create_and_read::<K>(object).await?))
    }

    /// Returns the object as admission has changed it.
    pub(crate) async fn create_and_read<K: Object>(self, object: Value) -> Result<Value, Error> {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let request = self
            .request::<K>()
            .create(&self.post_params(), object.to_string().into());
        let what = describe::<K>("create", name);
        // The tree is much larger than its text, and many requests may wait at once.
        drop(object);
        self.send(what, request).await
    }

    /// Sends a JSON merge patch.
    pub(crate) async fn patch<K: Object>(
        self,
        name: &str,
        version: &ObjectVersion,
        mut patch: Value,
    ) -> Result<ObjectVersion, Error> {
        patch["metadata"]["uid"] = json!(version.uid);
        patch["metadata"]["resourceVersion"] = json!(version.resource_version);
        let params = PatchParams {
            dry_run: self.is_dry_run,
            field_manager: Some(FIELD_MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let request = self
            .request::<K>()
            .patch(name, &params, &Patch::Merge(patch));
        self.change(describe::<K>("update", name), request).await
    }

    /// Writes a changed copy of an object. Its UID and resource version are the precondition.
    pub(crate) async fn replace<K: Object + Serialize>(self, object: &K) -> Result<(), Error> {
        let name = object.name_any();
        let request = self.request::<K>().replace(
            &name,
            &self.post_params(),
            json!(object).to_string().into(),
        );
        self.change(describe::<K>("update", &name), request)
            .await
            .map(drop)
    }

    pub(crate) async fn replace_status<K: Object>(
        self,
        name: &str,
        version: &ObjectVersion,
        status: Value,
    ) -> Result<ObjectVersion, Error> {
        let mut object = json!({
            "apiVersion": K::api_version(&()),
            "kind": K::kind(&()),
            "metadata": {
                "name": name,
                "uid": version.uid,
                "resourceVersion": version.resource_version,
            },
        });
        object["status"] = status;
        let request = self.request::<K>().replace_subresource(
            "status",
            name,
            &self.post_params(),
            object.to_string().into(),
        );
        drop(object);
        self.change(describe::<K>("write the status of", name), request)
            .await
    }

    pub(crate) async fn delete<K: Object>(
        self,
        name: &str,
        version: &ObjectVersion,
        grace_period_seconds: Option<u32>,
    ) -> Result<(), Error> {
        let params = DeleteParams {
            grace_period_seconds,
            ..DeleteParams::default()
        };
        self.delete_with::<K>(name, version, params).await
    }

    /// Deletes an object, but not those that it owns.
    pub(crate) async fn orphan<K: Object>(
        self,
        name: &str,
        version: &ObjectVersion,
    ) -> Result<(), Error> {
        self.delete_with::<K>(name, version, DeleteParams::orphan())
            .await
    }

    /// kube's own `evict` misspells `deleteOptions`, so the API server would ignore the UID.
    pub(crate) async fn evict(self, name: &str, uid: &str) -> Result<(), Error> {
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": uid}},
        });
        let request = self.request::<Pod>().create_subresource(
            "eviction",
            name,
            &self.post_params(),
            eviction.to_string().into(),
        );
        self.change(describe::<Pod>("evict", name), request)
            .await
            .map(drop)
    }

    async fn delete_with<K: Object>(
        self,
        name: &str,
        version: &ObjectVersion,
        mut params: DeleteParams,
    ) -> Result<(), Error> {
        params.dry_run = self.is_dry_run;
        params.preconditions = Some(Preconditions {
            uid: Some(version.uid.clone()),
            resource_version: Some(version.resource_version.clone()),
        });
        let request = self.request::<K>().delete(name, &params);
        self.change(describe::<K>("delete", name), request)
            .await
            .map(drop)
    }

    fn request<K: Object>(self) -> Request {
        Request::new(K::url_path(&(), Some(self.namespace)))
    }

    fn post_params(self) -> PostParams {
        PostParams {
            dry_run: self.is_dry_run,
            field_manager: Some(FIELD_MANAGER.to_owned()),
        }
    }

    /// Changes an object that was observed. If it is gone by now, that is a conflict too.
    async fn change(self, what: String, request: Built) -> Result<ObjectVersion, Error> {
        let mut result = self.send(what, request).await;
        if let Err(Error::Api {
            code: code @ 404, ..
        }) = &mut result
        {
            *code = 409;
        }
        Ok(version_in(&result?))
    }

    async fn send(self, what: String, request: Built) -> Result<Value, Error> {
        let result = match request {
            Ok(request) => self.client.request(request).await,
            Err(error) => Err(kube::Error::BuildRequest(error)),
        };
        result.map_err(|error| Error::from_kube(what, error))
    }
}

pub(crate) fn version_of(object: &impl Resource) -> ObjectVersion {
    ObjectVersion {
        uid: object.uid().unwrap_or_default(),
        resource_version: object.resource_version().unwrap_or_default(),
    }
}

fn version_in(object: &Value) -> ObjectVersion {
    let text = |key: &str| {
        object["metadata"][key]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    ObjectVersion {
        uid: text("uid"),
        resource_version: text("resourceVersion"),
    }
}

fn describe<K: Object>(verb: &str, name: &str) -> String {
    format!("{verb} {} {name}", K::kind(&()))
}
