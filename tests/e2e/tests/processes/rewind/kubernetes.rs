//! A deleted namespace or CRD returns under a real API server and controller manager, as docs/guides/undo.md describes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::bare::Program;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::{self, Process};
use raftery_e2e::{environment, wait};
use serde_json::{Value, json};

use super::fixture::{Fixture, TIMEOUT};

const SELECTION: &str = "--match=/registry/{namespaces/shop,{+([!.]),services/*,*.*/*}/shop/*}";
const CRD_SELECTION: &str = "--match=/registry/{apiextensions.k8s.io/customresourcedefinitions/widgets.example.com,example.com/widgets/**}";
const KINDS: &str = "namespaces,deployments,replicasets,pods,services,endpoints,endpointslices,configmaps,secrets,serviceaccounts";

#[tokio::test]
async fn a_deleted_namespace_returns_with_its_uids() -> Outcome {
    let pods = if environment::is_soak() { 500 } else { 30 };
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    let (directory, urls) = (
        fixture.cluster.directory().to_owned(),
        fixture.cluster.client_urls(),
    );
    let server = ApiServer::start(&directory.join("api"), &urls).await?;
    let controllers = start_controllers(&server, &directory)?;
    for line in [
        "create namespace shop",
        "create configmap shop -n default",
        "create secret generic token -n shop --from-literal=a=b",
        "create service clusterip web -n shop --tcp=80",
        "create deployment web -n shop --image=web",
    ] {
        kubectl(&server, line).await?;
    }
    scale(&server, pods).await?;
    let mut before = objects(&server).await?;

    kubectl(&server, "delete namespace shop --wait=false").await?;
    let terminating = fixture.revision().await?;
    kubectl(&server, "wait --for=delete namespace/shop --timeout=2m").await?;
    kubectl(&server, "delete configmap shop -n default").await?;
    before.retain(|it| !it.starts_with("ConfigMap/default/shop/"));
    // The watch is open once it has reported this pod.
    kubectl(&server, "run first --image=web").await?;
    let watch = server.kubectl(&["get", "--raw=/api/v1/pods?watch=1"])?;
    let mut watch = Process::start("kubectl", &watch, &directory.join("watch.log"))?;
    wait_for_added(&watch, 1).await?;
    let terminated = terminated_watchers(&server).await?;
    let late = format!("{SELECTION} --revision {terminating} --dry-run");
    fixture.expect(&late, 1, "already terminating").await?;

    let revision = offered_revision(&fixture, SELECTION).await?;
    let line = format!("{SELECTION} --revision {revision} --dry-run --plan shop.plan");
    let output = fixture
        .expect(&line, 0, "stop kube-controller-manager")
        .await?;
    assert!(output.contains("with a lease") && !output.contains("terminating"));
    controllers.stop().await?;
    fixture
        .expect("--resume shop.plan --yes", 0, "Rewound")
        .await?;
    assert_eq!(objects(&server).await?, before);
    wait_for_added(&watch, pods + 1).await?;
    assert_eq!(terminated_watchers(&server).await?, terminated);

    // The new pod shows that the controllers have examined the namespace.
    let _controllers = start_controllers(&server, &directory)?;
    scale(&server, pods + 1).await?;
    let after = objects(&server).await?;
    assert!(
        after.is_superset(&before) && after.len() == before.len() + 1,
        "{after:#?}"
    );
    wait_for_added(&watch, pods + 2).await?;
    assert_eq!(watch.exit_status()?, None);
    Ok(())
}

#[tokio::test]
async fn a_namespace_and_a_crd_return_with_and_without_encryption() -> Outcome {
    for is_encrypted in [false, true] {
        let fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
        let directory = fixture.cluster.directory().to_owned();
        let write = |name: &str, content: Value| {
            let path = directory.join(name);
            std::fs::write(&path, content.to_string()).map(|()| path.display().to_string())
        };
        let provider =
            json!({"secretbox": {"keys": [{"name": "one", "secret": "A".repeat(43) + "="}]}});
        let encryption = write(
            "encryption.json",
            json!({
                "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                "resources": [{"resources": ["*.*"], "providers": [provider]}],
            }),
        )?;
        let flags = Vec::from_iter(
            is_encrypted.then(|| format!("--encryption-provider-config={encryption}")),
        );
        let urls = fixture.cluster.client_urls();
        let server = ApiServer::start_with_flags(&directory.join("api"), &urls, &flags).await?;
        let mut controllers = start_controllers(&server, &directory)?;
        let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
        let crd = write(
            "crd.json",
            json!({
                "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": {"name": "widgets.example.com"},
                "spec": {
                    "group": "example.com", "scope": "Namespaced", "versions": [version],
                    "names": {"plural": "widgets", "kind": "Widget"},
                },
            }),
        )?;
        let widget = |number: u8| json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": format!("w{number}")}});
        let items = Vec::from_iter((0..5).map(widget));
        let widgets = write(
            "widgets.json",
            json!({"apiVersion": "v1", "kind": "List", "items": items}),
        )?;
        // The label is an update that begins no deletion.
        for line in [
            "create namespace shop",
            "wait serviceaccount/default -n shop --for=create --timeout=2m",
            "label namespace shop team=a",
            &format!("create -f {crd}"),
            "wait crd/widgets.example.com --for=condition=Established --timeout=2m",
            &format!("create -n shop --validate=false -f {widgets}"),
            "create secret generic token -n shop --from-literal=a=b",
        ] {
            kubectl(&server, line).await?;
        }
        let before = lifetimes(&server).await?;
        for (object, selection) in [
            ("namespace/shop", SELECTION),
            ("crd/widgets.example.com", CRD_SELECTION),
        ] {
            kubectl(&server, &format!("delete {object} --timeout=2m")).await?;
            let revision = offered_revision(&fixture, selection).await?;
            let plan = object.replace('/', "-");
            let line = format!("{selection} --revision {revision} --dry-run --plan {plan}");
            let output = fixture
                .expect(&line, 0, "stop kube-controller-manager")
                .await?;
            assert_eq!(output.contains("Cannot check"), is_encrypted, "{output}");
            controllers.stop().await?;
            fixture
                .expect(&format!("--resume {plan} --yes"), 0, "Rewound")
                .await?;
            controllers = start_controllers(&server, &directory)?;
            // A new service account shows that the controllers run, and that the namespace accepts objects.
            kubectl(
                &server,
                "delete serviceaccount/default -n shop --wait=false",
            )
            .await?;
            kubectl(
                &server,
                "wait serviceaccount/default -n shop --for=create --timeout=2m",
            )
            .await?;
            wait::until("all objects are back", TIMEOUT, async || {
                let after = lifetimes(&server).await?;
                ensure!(after == before, "{after}\ninstead of\n{before}");
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}

/// Lists the UID and the `deletionTimestamp` of the namespace, the CRD and their objects.
async fn lifetimes(server: &ApiServer) -> Result<String> {
    let columns = "-o custom-columns=UID:.metadata.uid,DELETED:.metadata.deletionTimestamp";
    let owners = kubectl(
        server,
        &format!("get namespace/shop crd/widgets.example.com {columns}"),
    )
    .await?;
    let objects = kubectl(server, &format!("get secrets,widgets -n shop {columns}")).await?;
    Ok(format!("{owners}{objects}"))
}

async fn offered_revision(fixture: &Fixture, selection: &str) -> Result<String> {
    let history = fixture.history(selection).await?;
    println!("{history}");
    let mut words = history
        .split_whitespace()
        .skip_while(|it| *it != "--revision");
    Ok(words.nth(1).context("no command is offered")?.to_owned())
}

fn start_controllers(server: &ApiServer, directory: &Path) -> Result<Process> {
    let kubeconfig = directory.join("kubeconfig");
    std::fs::write(&kubeconfig, server.kubeconfig().to_string())?;
    let mut command = Command::new(environment::tool("kube-controller-manager")?);
    command.arg("--kubeconfig").arg(&kubeconfig).args([
        "--controllers=namespace,garbagecollector,deployment,replicaset,serviceaccount,endpoint,endpointslice",
        "--leader-elect=false",
        "--secure-port=0",
    ]);
    Process::start(
        "kube-controller-manager",
        &command,
        &directory.join("controllers.log"),
    )
}

async fn scale(server: &ApiServer, pods: usize) -> Result<()> {
    kubectl(
        server,
        &format!("scale deployment/web -n shop --replicas={pods}"),
    )
    .await?;
    let wait = format!(
        "wait deployment/web -n shop --for=jsonpath={{.status.replicas}}={pods} --timeout=2m"
    );
    kubectl(server, &wait).await?;
    kubectl(
        server,
        "wait endpoints/web -n shop --for=create --timeout=2m",
    )
    .await
    .map(drop)
}

async fn objects(server: &ApiServer) -> Result<BTreeSet<String>> {
    let list = kubectl(server, &format!("get {KINDS} -A -o json")).await?;
    let list: Value = serde_json::from_str(&list)?;
    let fields = [
        "/kind",
        "/metadata/namespace",
        "/metadata/name",
        "/metadata/uid",
    ];
    let items = list["items"].as_array().into_iter().flatten();
    let names = items.map(|item| {
        fields
            .map(|at| item.pointer(at).and_then(|it| it.as_str()).unwrap_or(""))
            .join("/")
    });
    Ok(names.filter(|it| it.contains("/shop/")).collect())
}

async fn wait_for_added(watch: &Process, pods: usize) -> Result<()> {
    let check = async || {
        let added = watch.output().matches(r#"{"type":"ADDED""#).count();
        ensure!(added == pods, "it has reported {added} of {pods}");
        Ok(())
    };
    wait::until("the watch reports all pods", TIMEOUT, check)
        .await
        .map(drop)
}

async fn terminated_watchers(server: &ApiServer) -> Result<String> {
    let metrics = kubectl(server, "get --raw=/metrics").await?;
    Ok(metrics
        .lines()
        .filter(|it| it.starts_with("apiserver_terminated_watchers_total"))
        .collect())
}

async fn kubectl(server: &ApiServer, line: &str) -> Result<String> {
    process::run(&mut server.kubectl(&Vec::from_iter(line.split(' ')))?.into()).await
}
