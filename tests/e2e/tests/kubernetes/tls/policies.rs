//! The NetworkPolicies, as the API server stores them.

use anyhow::{Result, ensure};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt;
use raftery_e2e::kube::{OPERATOR_NAMESPACE, RaftCluster};
use raftery_e2e::operator::Installation;
use raftery_e2e::wait;
use serde_json::{Value, json};

use crate::READY_LIMIT;

const NAME_LABEL: &str = "app.kubernetes.io/name";

pub(super) async fn check(demo: &RaftCluster) -> Result<()> {
    let members = json!([{ "podSelector": selector("node") }]);
    wait_for_policy(demo, "demo-mongodb", "mongodb", &[rule(27017, &members)]).await?;

    let pod = Installation::MAIN.active_replica().await?;
    let operator = json!([{
        "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": OPERATOR_NAMESPACE } },
        "podSelector": { "matchLabels": { NAME_LABEL: pod.labels()[NAME_LABEL] } },
    }]);
    let always = vec![
        rule(2380, &members),
        rule(2381, &Value::Null),
        rule(2382, &operator),
    ];
    let namespace = json!([{ "podSelector": {} }]);
    let shop = json!([{ "namespaceSelector": { "matchLabels": { "team": "shop" } } }]);
    for (network, rules) in [
        (
            Value::Null,
            vec![rule(2379, &namespace), rule(2383, &namespace)],
        ),
        (
            json!({ "clients": shop, "monitoring": [] }),
            vec![rule(2379, &shop)],
        ),
        (
            json!({ "clients": [], "monitoring": shop }),
            vec![rule(2383, &shop)],
        ),
        (json!({ "monitoring": [] }), vec![]),
    ] {
        demo.patch(&json!({ "network": network })).await?;
        wait_for_policy(demo, "demo", "node", &[always.clone(), rules].concat()).await?;
    }
    demo.kube
        .kubectl(&["delete", "networkpolicy", "demo", "--wait=false"])
        .await?;
    wait_for_policy(demo, "demo", "node", &always).await
}

async fn wait_for_policy(
    demo: &RaftCluster,
    name: &str,
    component: &str,
    rules: &[Value],
) -> Result<()> {
    let spec =
        json!({ "podSelector": selector(component), "policyTypes": ["Ingress"], "ingress": rules });
    let what = format!("NetworkPolicy {name} is {spec}");
    let expected = Some(serde_json::from_value(spec)?);
    wait::until(&what, READY_LIMIT, async || {
        let found = demo.kube.objects::<NetworkPolicy>().get(name).await?.spec;
        ensure!(found == expected, "{}", json!(found));
        Ok(())
    })
    .await?;
    Ok(())
}

fn selector(component: &str) -> Value {
    json!({ "matchLabels": { "raftery.dev/cluster": "demo", "raftery.dev/component": component } })
}

fn rule(port: u16, from: &Value) -> Value {
    json!({ "ports": [{ "port": port, "protocol": "TCP" }], "from": from })
}
