//! Two installations of the operator that watch the same namespace.

use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use serde_json::json;

use crate::clusters::{self, pod_runs};
use crate::{READY_LIMIT, REPLACED_LIMIT};

/// It only watches its own namespace, so other tests can run meanwhile.
const SECOND: Installation = Installation {
    release: "raftery-second",
    namespace: "e2e-second",
};

#[tokio::test(flavor = "multi_thread")]
async fn a_second_installation_is_reported_and_changes_nothing() -> Outcome {
    let sandbox = crate::sandbox(SECOND.namespace).await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({ "replicas": 1 })).await?;
    let pods = pod_runs(&demo).await?;

    let namespaces = format!("watchNamespaces={{{}}}", SECOND.namespace);
    let values = [
        &namespaces,
        "crds.install=false",
        "replicas=1",
        "image.tag=next",
    ];
    let second = SECOND.install_temporarily(&values).await?;
    let owner = format!("{} manages it", Installation::MAIN.name());
    demo.wait_until("both installations are named", READY_LIMIT, |status| {
        status.is_stalled("OtherOperator", &[&owner, &SECOND.name()])
    })
    .await?;
    assert_eq!(pod_runs(&demo).await?, pods);

    // The first installation goes on working. Pods of the second one would have RAFTERY_NEXT.
    demo.patch(&json!({ "replicas": 3 })).await?;
    demo.wait_until("the cluster has grown", READY_LIMIT, |status| {
        status.ready_replicas == 3
    })
    .await?;
    let pods = serde_json::to_string(&demo.pods().await?)?;
    assert!(!pods.contains("RAFTERY_NEXT"), "{pods}");

    second.undo()?;
    demo.settled(REPLACED_LIMIT).await?;
    Ok(())
}
