//! Tests that the objects can be fitted to the rules of a platform.

use serde_json::{Value, json};

use super::container::{pod_security, with_default_requests};
use super::names::claim_metadata;
use super::pod::pod_template;
use super::{COMPONENT_NODE, client_service, network_policy, peers_service};
use crate::api::DesiredCluster;
use crate::template::Template;

fn desired(spec: Value) -> DesiredCluster {
    DesiredCluster::example(spec).unwrap()
}

#[test]
fn default_requests_give_way_to_limit_ranges() {
    for (item, requests) in [
        (
            json!({"type": "Container", "min": {"cpu": "100m"}}),
            json!({"memory": "128Mi"}),
        ),
        (
            json!({"type": "Container", "default": {"cpu": "1", "memory": "64Mi"}}),
            json!(null),
        ),
        (
            json!({"type": "Pod", "min": {"cpu": "0.1", "memory": "1Mi"}}),
            json!({"cpu": "0.1", "memory": "128Mi"}),
        ),
    ] {
        let items = [serde_json::from_value(item).unwrap()];
        assert_eq!(
            json!(with_default_requests(None, "128Mi", &items).requests),
            requests
        );
    }
}

#[test]
fn a_partial_security_context_gets_only_what_it_needs() {
    for (custom, user, group, non_root) in [
        (json!({}), None, None, Some(true)),
        (
            json!({"seLinuxOptions": {"level": "s0"}}),
            None,
            None,
            Some(true),
        ),
        (json!({"runAsUser": 7}), Some(7), Some(7), Some(true)),
        (
            json!({"runAsUser": 7, "fsGroup": 8}),
            Some(7),
            Some(8),
            Some(true),
        ),
        (json!({"runAsUser": 0}), Some(0), Some(0), None),
    ] {
        let context = pod_security(1, serde_json::from_value(custom).unwrap());
        assert_eq!(
            (
                context.run_as_user,
                context.fs_group,
                context.run_as_non_root
            ),
            (user, group, non_root)
        );
    }
}

#[test]
fn pod_settings_reach_the_pod_and_add_no_capability() {
    let settings = json!({
        "serviceAccountName": "kv", "schedulerName": "packed", "runtimeClassName": "gvisor",
        "imagePullPolicy": "Always",
        "containerSecurityContext": {"runAsNonRoot": true, "capabilities": {"drop": []}},
    });
    let inputs = serde_json::from_value(json!({"podTemplate": {"spec": settings}})).unwrap();
    let pod = json!(pod_template(&desired(json!({})), &Template::new(inputs)).spec);
    for field in ["serviceAccountName", "schedulerName", "runtimeClassName"] {
        assert_eq!(pod[field], settings[field]);
    }
    assert_eq!(pod["containers"][0]["imagePullPolicy"], "Always");
    let expected = json!({
        "runAsNonRoot": true, "readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
    });
    assert_eq!(pod["containers"][0]["securityContext"], expected);
}

#[test]
fn specific_metadata_wins_over_inherited_metadata() {
    let sync = "argocd.argoproj.io/sync-options";
    let desired = desired(json!({
        "inheritedMetadata": {"labels": {"a": "all"}, "annotations": {"a": "all", "b": "all"}},
        "storage": {"annotations": {"a": "claim", sync: "Delete=false"}},
        "clientService": {
            "type": "LoadBalancer", "labels": {"a": "own"}, "annotations": {"a": "own"},
            "nodePort": 32379, "loadBalancerSourceRanges": ["192.0.2.0/24"],
        },
    }));
    let claim = claim_metadata(&desired, "data".to_owned(), COMPONENT_NODE);
    let expected = json!({"a": "claim", "b": "all", sync: "Delete=false,Prune=false"});
    assert_eq!(json!(claim.annotations), expected);
    let service = json!(client_service(&desired, false, None));
    assert_eq!(service["metadata"]["labels"]["a"], "own");
    assert_eq!(
        service["metadata"]["annotations"],
        json!({"a": "own", "b": "all"})
    );
    assert_eq!(service["spec"]["ports"][0]["nodePort"], 32379);
    assert_eq!(
        service["spec"]["loadBalancerSourceRanges"][0],
        "192.0.2.0/24"
    );
}

#[test]
fn plain_metrics_are_only_open_to_monitoring() {
    let monitoring = json!([{"podSelector": {"matchLabels": {"app": "prometheus"}}}]);
    let desired = desired(json!({"plainMetrics": true, "network": {"monitoring": monitoring}}));
    let rule = &json!(network_policy(&desired, "operator", &[].into()))["spec"]["ingress"][1];
    assert_eq!(rule["ports"][0]["port"], 2381);
    assert_eq!(rule["from"], monitoring);
    assert_eq!(
        json!(peers_service(&desired))["spec"]["ports"][4]["port"],
        2381
    );
}
