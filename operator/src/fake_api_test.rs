//! A fake Kubernetes API server in memory.
//!
//! It stores objects of any kind and checks names, UIDs and resource versions. The only controller
//! is the garbage collector, which runs on request.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::http::{Method, Request, Response};
use kube::Client;
use kube::client::Body;
use serde_json::{Map, Value, json};

/// Objects by path, for example `/api/v1/namespaces/default/secrets/demo-admin`.
#[derive(Clone, Default)]
pub(crate) struct FakeApi {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    version: u64,
    writes: u64,
    /// Method and path of each request, except for lists, watches and events.
    requests: Vec<String>,
    /// Method, part of the path, and the HTTP status with which such requests fail.
    faults: Vec<(Method, &'static str, u16)>,
    /// The message with which the creation of a pod fails.
    pod_refusal: Option<String>,
    events: Vec<Value>,
}

type Answer = Result<Value, u16>;

impl FakeApi {
    pub(crate) fn client(&self) -> Client {
        let api = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let api = api.clone();
            async move { Ok::<_, Infallible>(api.answer(request).await) }
        });
        Client::new(service, "default")
    }

    /// Stores an object on behalf of another user.
    pub(crate) fn put(&self, path: &str, object: Value) {
        self.lock().store(path, object);
    }

    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        self.lock().objects.get(path).cloned()
    }

    pub(crate) fn delete(&self, path: &str) {
        self.lock().objects.remove(path);
    }

    /// Applies a merge patch on behalf of another user.
    pub(crate) fn patch(&self, path: &str, patch: &Value) {
        let mut object = self.get(path).unwrap();
        merge(&mut object, patch);
        self.put(path, object);
    }

    /// Lets requests fail if their path contains `part`.
    pub(crate) fn fail(&self, method: Method, part: &'static str, code: u16) {
        self.lock().faults.push((method, part, code));
    }

    /// Lets the creation of pods fail, also in a dry run.
    pub(crate) fn refuse_pods(&self, code: u16, message: &str) {
        self.fail(Method::POST, "/pods", code);
        self.lock().pod_refusal = Some(message.to_owned());
    }

    pub(crate) fn recover(&self) {
        self.lock().faults.clear();
    }

    /// Returns the requests for single objects since the last call.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.lock().requests)
    }

    pub(crate) fn count_events(&self, reason: &str) -> usize {
        self.event_notes(reason).len()
    }

    pub(crate) fn event_notes(&self, reason: &str) -> Vec<String> {
        let state = self.lock();
        let events = state.events.iter().filter(|it| it["reason"] == reason);
        events.map(|it| it["note"].to_string()).collect()
    }

    /// Returns the paths of all objects.
    pub(crate) fn paths(&self) -> Vec<String> {
        self.lock().objects.keys().cloned().collect()
    }

    /// Returns how many objects the operator wrote or deleted, except for statuses and events.
    pub(crate) fn writes(&self) -> u64 {
        self.lock().writes
    }

    /// Deletes every object whose owners no longer exist.
    pub(crate) fn collect_garbage(&self) {
        let mut state = self.lock();
        loop {
            let uids: BTreeSet<String> = state.objects.values().map(uid).collect();
            let before = state.objects.len();
            state.objects.retain(|_, object| {
                let owners = object["metadata"]["ownerReferences"].as_array();
                owners.is_none_or(|owners| {
                    let lives = |owner: &Value| uids.contains(owner["uid"].as_str().unwrap());
                    owners.is_empty() || owners.iter().any(lives)
                })
            });
            if state.objects.len() == before {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn answer(&self, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let body = body.collect_bytes().await.unwrap();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let query = parts.uri.query().unwrap_or_default();
        if query.contains("watch=true") {
            std::future::pending::<()>().await;
        }
        let answer = self
            .lock()
            .answer(&parts.method, parts.uri.path(), query, body);
        let (code, body) = match answer {
            Ok(body) => (200, body),
            Err(code) => {
                let reason = if code == 404 { "NotFound" } else { "Conflict" };
                let (path, refusal) = (parts.uri.path(), self.lock().pod_refusal.clone());
                let message = refusal.filter(|_| path.ends_with("/pods"));
                let message = message.unwrap_or_else(|| format!("{} {path}", parts.method));
                let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure",
                    "reason": reason, "message": message, "code": code});
                (code, status)
            }
        };
        let body = Body::from(serde_json::to_vec(&body).unwrap());
        Response::builder().status(code).body(body).unwrap()
    }
}

/// A Service with this `nodePort` is refused.
pub(crate) const TAKEN_NODE_PORT: u16 = 30_001;

impl State {
    fn store(&mut self, path: &str, mut object: Value) -> Value {
        self.version += 1;
        let live = self.objects.get(path);
        let generation = live.map_or(1, |live| {
            live["metadata"]["generation"].as_u64().unwrap()
                + u64::from(live["spec"] != object["spec"])
        });
        let known = live.map(uid);
        let metadata = &mut object["metadata"];
        metadata["generation"] = json!(generation);
        metadata["namespace"] = json!("default");
        metadata["resourceVersion"] = json!(self.version.to_string());
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(known.unwrap_or_else(|| format!("uid-{}", self.version)));
        }
        self.objects.insert(path.to_owned(), object.clone());
        object
    }

    fn answer(&mut self, method: &Method, path: &str, query: &str, body: Value) -> Answer {
        if method == Method::GET && is_collection(path) {
            return Ok(self.list(path, query));
        }
        if path.ends_with("/events") {
            self.events.push(body.clone());
            return Ok(body);
        }
        self.requests.push(format!("{method} {path}"));
        let mut faults = self.faults.iter();
        if let Some((.., code)) =
            faults.find(|(known, part, _)| known == method && path.contains(part))
        {
            return Err(*code);
        }
        if body["spec"]["ports"][0]["nodePort"] == TAKEN_NODE_PORT {
            return Err(422);
        }
        if query.contains("dryRun=All") {
            let name = body["metadata"]["name"].as_str().unwrap_or_default();
            let exists = self.objects.contains_key(&format!("{path}/{name}"));
            return if exists { Err(409) } else { Ok(body) };
        }
        match path.strip_suffix("/eviction") {
            Some(pod) => self.handle(&Method::DELETE, pod, body["deleteOptions"].clone()),
            None => self.handle(method, path, body),
        }
    }

    fn handle(&mut self, method: &Method, path: &str, body: Value) -> Answer {
        let is_status = path.ends_with("/status");
        let path = path.trim_end_matches("/status");
        let live = self.objects.get(path).cloned();
        match *method {
            Method::GET => live.ok_or(404),
            Method::POST => {
                let name = body["metadata"]["name"].as_str().ok_or(422u16)?.to_owned();
                let path = format!("{path}/{name}");
                if self.objects.contains_key(&path) {
                    return Err(409);
                }
                self.writes += 1;
                Ok(self.store(&path, with_data(body)))
            }
            Method::PUT => {
                let mut live = live.ok_or(404u16)?;
                check_preconditions(&live, &body["metadata"])?;
                if path.contains("/secrets/") {
                    self.writes += 1;
                    return Ok(self.store(path, body));
                }
                let part = if is_status { "status" } else { "spec" };
                live[part] = body[part].clone();
                Ok(self.store(path, live))
            }
            Method::PATCH => {
                let mut live = live.ok_or(404u16)?;
                check_preconditions(&live, &body["metadata"])?;
                merge(&mut live, &body);
                self.writes += 1;
                Ok(self.store(path, live))
            }
            Method::DELETE => {
                let live = live.ok_or(404u16)?;
                check_preconditions(&live, &body["preconditions"])?;
                self.writes += 1;
                self.objects.remove(path);
                Ok(json!({"kind": "Status", "apiVersion": "v1", "status": "Success"}))
            }
            _ => Err(405),
        }
    }

    fn list(&self, path: &str, query: &str) -> Value {
        let mut parameters = query.split('&');
        let selector = parameters.find_map(|it| it.strip_prefix("labelSelector="));
        let selector = selector.unwrap_or_default().replace("%2F", "/");
        let has_labels = |object: &Value| {
            let labels = &object["metadata"]["labels"];
            let mut rules = selector.split_terminator("%2C");
            rules.all(|rule| match rule.split_once("%3D") {
                Some((key, value)) => labels[key] == value,
                None => labels[rule].is_string(),
            })
        };
        let objects = self.objects.iter();
        let items: Vec<&Value> = objects
            .filter(|(known, _)| {
                known
                    .rsplit_once('/')
                    .is_some_and(|(parent, _)| parent == path)
            })
            .map(|(_, object)| object)
            .filter(|object| has_labels(object))
            .collect();
        json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"},
            "items": items})
    }
}

/// Returns whether a path has the form `/api/v1/namespaces/N/KIND` or
/// `/apis/GROUP/VERSION/namespaces/N/KIND`, without an object's name.
fn is_collection(path: &str) -> bool {
    let after = path.split_once("/namespaces/").map(|(_, after)| after);
    path == "/api/v1/nodes" || after.is_some_and(|after| after.split('/').count() == 2)
}

fn uid(object: &Value) -> String {
    object["metadata"]["uid"].as_str().unwrap().to_owned()
}

fn check_preconditions(live: &Value, wanted: &Value) -> Result<(), u16> {
    let is_met = ["uid", "resourceVersion"]
        .iter()
        .all(|key| wanted[key].is_null() || wanted[key] == live["metadata"][key]);
    if is_met { Ok(()) } else { Err(409) }
}

/// Converts the text in a Secret to data, like the API server.
fn with_data(mut object: Value) -> Value {
    if let Some(text) = object["stringData"].take().as_object() {
        let encode = |text: &str| {
            let bytes = k8s_openapi::ByteString(text.as_bytes().to_vec());
            serde_json::to_value(bytes).unwrap()
        };
        let data: Map<String, Value> = text
            .iter()
            .map(|(key, value)| (key.clone(), encode(value.as_str().unwrap())))
            .collect();
        object["data"] = data.into();
    }
    object
}

/// Applies a JSON merge patch.
fn merge(target: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (key, value) in fields {
        if value.is_null() {
            target.as_object_mut().unwrap().remove(key);
        } else {
            merge(&mut target[key], value);
        }
    }
}
