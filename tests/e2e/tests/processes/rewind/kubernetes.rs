//! A deleted namespace returns under a real API server and controller manager, as docs/guides/undo.md describes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::bare::Program;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::{self, Process};
use raftery_e2e::{environment, wait};

use super::fixture::{Fixture, TIMEOUT};
use crate::snapshots::isolated;

const SELECTION: &str = "--match=/registry/{namespaces/shop,{+([!.]),services/*,*.*/*}/shop/*}";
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
    fixture.expect(&late, 0, "already terminating").await?;

    let mut history = isolated(&environment::raftery()?);
    history.args(["history", SELECTION, "--endpoint", &urls[0]]);
    let history = process::run(&mut history.into()).await?;
    println!("{history}");
    let revision = history
        .split_whitespace()
        .skip_while(|it| *it != "--revision")
        .nth(1)
        .unwrap();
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
    let list: serde_json::Value = serde_json::from_str(&list)?;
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
