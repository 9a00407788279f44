//! Checks that invalid specs are refused with a message that names the field and the rule, and
//! that the usual spellings of valid values are accepted.

mod table;

use std::time::Duration;

use anyhow::Result;
use kube::api::{Patch, PatchParams, PostParams};
use kube::core::Request;
use raftery_e2e::environment;
use raftery_e2e::kube::Kube;
use raftery_e2e::outcome::Outcome;
use serde_json::{Value, json};

use crate::{READY_LIMIT, clusters};

const ACCEPTED: &str = include_str!("validation/accepted.txt");
const REFUSED: &str = include_str!("validation/refused.txt");

/// The spec to which [`REFUSED_CHANGES`] apply.
const BEFORE_CHANGES: &str = "
    paused: true
    storage: { size: 8Gi, quota: 6Gi, storageClassName: fast }
    ledger: { mongodb: { managed: {} } }
    clientAccess: TLS
    clientService: { type: LoadBalancer }
";

const REFUSED_CHANGES: &str = "
    storage.size                   | 5Gi                           | quota must be at most
    ledger.mongodb                 | { uriSecretRef: { name: a } } | exactly one of
    tls.clientCASecretRef          | { name: a }                   | requires spec.clientAccess
    clientService                  | { loadBalancerClass: a }      | cannot change
    tls.peerSecretRef              | { name: a }                   | immutable
    tls.serverSecretRef            | { name: custom-ca }           | must not name
    tls.clientCASecretRef          | { name: custom-ca }           | must not name
    ledger.mongodb.uriSecretRef    | { name: custom-ca }           | must not name
    backup           | { url: 's3://b', credentialsSecretRef: { name: custom-ca } } | must not name
    bootstrap.backup | { url: 's3://b', keySecretRef: { name: custom-ca } }         | must not name
";

/// Changes of a running cluster that the API server accepts, but the operator does not. The last
/// two need Kubernetes 1.34, which checks the pod spec in a StatefulSet.
const STALLING_CHANGES: &str = "
    version                          | 99.0.0             | newer than the operator
    version                          | 0.0.1              | older than
    pod.tolerations                  | [{ key: a }]       | to spec.podTemplate.spec.tolerations
    options.segmentBytes             | 1Gi                | at most 1/32
    podTemplate.metadata.labels      | { team: a b }      | a valid label must
    podTemplate.metadata.annotations | { a b: c }         | name part must consist of
    resources.requests               | { memory: -1Gi }   | greater than or equal to 0
    podTemplate.spec.tolerations     | [{ operator: In }] | supported values
";

const STALLED_LIMIT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn invalid_specs_are_refused_with_field_and_rule() -> Outcome {
    let sandbox = crate::sandbox("e2e-input").await?;
    let kube = &sandbox.kube;
    clusters::apply(kube, "plain", &json!({ "paused": true })).await?;
    clusters::apply(kube, "custom", &serde_yaml::from_str(BEFORE_CHANGES)?).await?;
    let mut mismatches = Vec::new();
    let mut expect = |what: &str, answer: String, field: &str, rule: &str| {
        if !answer.contains(field) || !answer.contains(rule) {
            mismatches.push(format!("{what}\n    {answer}"));
        }
    };

    for case in table::parse(REFUSED)? {
        let answer = try_creation(kube, "new", &case.spec).await?;
        expect(case.row, answer, &case.field, case.rule);
    }
    for case in table::parse(ACCEPTED)? {
        let answer = try_creation(kube, "new", &case.spec).await?;
        expect(case.row, answer, "", "creation accepted");
        let answer = try_update(kube, "plain", &case.spec).await?;
        expect(case.row, answer, "", "update accepted");
    }
    for (name, table) in [("plain", REFUSED), ("custom", REFUSED_CHANGES)] {
        for case in table::parse(table)? {
            let answer = try_update(kube, name, &case.spec).await?;
            expect(case.row, answer, &case.field, case.rule);
        }
    }
    let long = "a".repeat(41);
    for (name, rule) in [
        ("1st", "DNS-1035"),
        ("a.b", "DNS-1035"),
        (&long, "at most 40"),
    ] {
        let answer = try_creation(kube, name, &json!({})).await?;
        expect(name, answer, "metadata.name", rule);
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn specs_that_only_the_operator_refuses_touch_no_pod() -> Outcome {
    let sandbox = crate::sandbox("e2e-invalid").await?;
    let cluster = clusters::create(&sandbox.kube, "demo", &json!({ "replicas": 1 })).await?;
    let valid = cluster.object().await?.data["spec"].take();
    let undo = format!(
        "--patch={}",
        json!([{ "op": "replace", "path": "/spec", "value": valid }])
    );
    let undo = ["patch", "raftcluster", "demo", "--type=json", &undo];
    let pods = clusters::pod_runs(&cluster).await?;

    let mut mismatches = Vec::new();
    for case in table::parse(STALLING_CHANGES)? {
        cluster.patch(&case.spec).await?;
        let stalled = cluster.wait_until(case.row, STALLED_LIMIT, |status| {
            status.is_stalled("InvalidSpec", &[&case.field, case.rule])
        });
        mismatches.extend(stalled.await.err().map(|error| format!("{error:#}")));
        sandbox.kube.kubectl(&undo).await?;
        cluster.settled(READY_LIMIT).await?;
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert_eq!(clusters::pod_runs(&cluster).await?, pods);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_example_is_accepted() -> Outcome {
    let sandbox = crate::sandbox("e2e-examples").await?;
    // The development cluster has no cert-manager.
    let copies = tempfile::tempdir()?;
    for file in std::fs::read_dir(environment::checkout("examples"))? {
        let file = file?;
        if file.path().is_dir() {
            continue;
        }
        let text = std::fs::read_to_string(file.path())?;
        let mut objects: Vec<_> = text.split("\n---\n").collect();
        objects.retain(|object| !object.contains("apiVersion: cert-manager.io/"));
        std::fs::write(
            copies.path().join(file.file_name()),
            objects.join("\n---\n"),
        )?;
    }
    let examples = copies.path().display().to_string();
    // kubectl reports the errors of all files, and fails if there are no files.
    let apply = ["apply", "--dry-run=server", "--filename", &examples];
    sandbox.kube.kubectl(&apply).await?;

    let released = environment::checkout("tests/releases/e2a9e84/examples");
    let released = format!("--filename={}", released.display());
    let apply = ["apply", "--dry-run=server", "--validate=strict", &released];
    sandbox.kube.kubectl(&apply).await?;
    Ok(())
}

/// Describes the answer to a dry run. Like kubectl, it asks the server to refuse unknown fields.
async fn try_creation(kube: &Kube, name: &str, spec: &Value) -> Result<String> {
    let object = json!({
        "apiVersion": "raftery.dev/v1alpha1",
        "kind": "RaftCluster",
        "metadata": { "name": name },
        "spec": spec,
    });
    let params = PostParams {
        dry_run: true,
        ..Default::default()
    };
    let mut request = requests(kube).create(&params, serde_json::to_vec(&object)?)?;
    *request.uri_mut() = format!("{}&fieldValidation=Strict", request.uri()).parse()?;
    describe("creation", kube.client.request(request).await)
}

/// Like [`try_creation`], for a change of an existing RaftCluster.
async fn try_update(kube: &Kube, name: &str, spec: &Value) -> Result<String> {
    let params = PatchParams::default().dry_run().validation_strict();
    let request = requests(kube).patch(name, &params, &Patch::Merge(json!({ "spec": spec })))?;
    describe("update", kube.client.request(request).await)
}

fn requests(kube: &Kube) -> Request {
    let namespace = &kube.namespace;
    Request::new(format!(
        "/apis/raftery.dev/v1alpha1/namespaces/{namespace}/raftclusters"
    ))
}

fn describe(operation: &str, answer: kube::Result<Value>) -> Result<String> {
    match answer {
        Ok(_) => Ok(format!("{operation} accepted")),
        Err(kube::Error::Api(refusal)) => Ok(format!("{operation} refused: {}", refusal.message)),
        Err(error) => Err(error.into()),
    }
}
