//! Tests the fields on which other parts of the system rely.

use serde::Serialize;
use serde_json::{Value, json};

use super::{
    client_service, config_map, mongodb_claim, mongodb_secret, peers_service, statefulset,
    stored_template,
};
use crate::api::{DesiredCluster, ManagedMongodb};
use crate::template::Template;

fn desired() -> DesiredCluster {
    DesiredCluster::example(json!({})).unwrap()
}

fn template(inputs: Value) -> Template {
    Template::new(serde_json::from_value(inputs).unwrap())
}

fn set_with(inputs: Value) -> Value {
    value(&statefulset(&desired(), &template(inputs), 3, None))
}

fn value<T: Serialize>(object: &T) -> Value {
    serde_json::to_value(object).unwrap()
}

#[test]
fn steering_keeps_required_rules_and_leaves_no_trace() {
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let apart = json!({"podAntiAffinity": {required: [{"topologyKey": "rack"}]}});
    let template = template(json!({"podTemplate": {"spec": {"affinity": apart}}}));
    let plain = statefulset(&desired(), &template, 3, None);
    let (mut steered, mut set) = (desired(), plain.clone());
    steered.steering = Some(raftery_plan::Steering {
        staying: vec![0, 2],
        on_full_nodes: vec![2],
        avoided_zones: vec!["a".to_owned()],
    });
    for _ in 0..2 {
        super::steering::steer_pods(&steered, &template, &mut set);
        let rules = &value(&set.spec.template)["spec"]["affinity"];
        assert_eq!(
            rules["podAntiAffinity"][required],
            apart["podAntiAffinity"][required]
        );
        let count = |text| rules.to_string().matches(text).count();
        assert_eq!(
            [required, "demo-0", "demo-2", "NotIn"].map(count),
            [1, 2, 4, 1]
        );
    }
    super::steering::steer_pods(&desired(), &template, &mut set);
    assert_eq!(set, plain);
}

#[test]
fn the_statefulset_leaves_pods_and_data_to_the_operator() {
    let set = set_with(json!({}));
    let spec = &set["spec"];
    assert_eq!(spec["podManagementPolicy"], "Parallel");
    assert_eq!(spec["updateStrategy"]["type"], "OnDelete");
    assert_eq!(
        spec["persistentVolumeClaimRetentionPolicy"],
        json!({"whenDeleted": "Retain", "whenScaled": "Retain"})
    );
    assert_eq!(spec["volumeClaimTemplates"][0]["metadata"]["name"], "data");
    assert_eq!(set["metadata"]["ownerReferences"][0]["uid"], "u1");
}

#[test]
fn pods_meet_the_restricted_standard() {
    let set = set_with(json!({}));
    let pod = &set["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"]["runAsUser"], 65532);
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(
        pod["securityContext"]["seccompProfile"]["type"],
        "RuntimeDefault"
    );
    assert_eq!(pod["automountServiceAccountToken"], false);
    let container = &pod["containers"][0]["securityContext"];
    assert_eq!(container["readOnlyRootFilesystem"], true);
    assert_eq!(container["allowPrivilegeEscalation"], false);
    assert_eq!(container["capabilities"]["drop"], json!(["ALL"]));
}

#[test]
fn nodes_can_parse_their_configuration_file() {
    let template = template(json!({
        "options": {"heartbeatInterval": "50ms", "adaptiveTimers": false, "logLevel": "warn"},
        "mongodbUri": {"name": "s"}, "retention": "720h", "quotaBytes": 6_i64 << 30,
    }));
    let map = value(&config_map(&desired(), &template, None));
    let yaml = map["data"]["node.yaml"].as_str().unwrap();
    let options = raftery_config::Options::from_yaml(yaml).unwrap();
    assert_eq!(options.quota_backend_bytes, Some(6 << 30));
    assert_eq!(options.log_level, Some(raftery_config::LogLevel::Warn));
    assert_eq!(options.managed, Some(true));
    assert_eq!(
        options.heartbeat_interval.unwrap().0,
        std::time::Duration::from_millis(50)
    );
    assert_eq!(options.adaptive_timers, Some(false));
    assert_eq!(
        options.data_dir.unwrap().to_str(),
        Some("/var/lib/raftery/data")
    );
    assert_eq!(
        options.ledger_mongodb_uri_file.unwrap().to_str(),
        Some("/etc/raftery/mongodb/uri")
    );
    assert_eq!(
        options.ledger_retention.unwrap().0,
        std::time::Duration::from_secs(720 * 3600)
    );
}

#[test]
fn pods_mount_the_files_that_the_configuration_names() {
    let provided = json!({
        "peerSecret": "a", "serverSecret": "b", "clientCaSecret": "c",
        "mongodbUri": {"name": "d", "key": "x"}, "mongodbCa": {"name": "e", "key": "y"},
        "mongodbClientSecret": "f",
    });
    for (inputs, count) in [(json!({}), 5), (provided, 12)] {
        let map = value(&config_map(&desired(), &template(inputs.clone()), None));
        let lines = map["data"]["node.yaml"].as_str().unwrap().lines();
        let files: Vec<_> = lines
            .filter_map(|line| line.split_once("/etc/raftery/"))
            .collect();
        assert_eq!(files.len(), count, "{files:?}");
        let volumes = set_with(inputs)["spec"]["template"]["spec"]["volumes"].to_string();
        for (_, file) in files {
            assert!(volumes.contains(&format!(r#""path":"{file}""#)), "{file}");
        }
    }
}

#[test]
fn the_arguments_contain_the_pods_name() {
    let desired = desired();
    let set = set_with(json!({}));
    let args: Vec<String> =
        serde_json::from_value(set["spec"]["template"]["spec"]["containers"][0]["args"].clone())
            .unwrap();
    assert_eq!(
        args,
        [
            "--config-file=/etc/raftery/node.yaml",
            "--name=$(POD_NAME)",
            "--advertise-client-urls=https://$(POD_NAME).demo-peers.$(POD_NAMESPACE).svc:2379",
            "--initial-advertise-peer-urls=https://$(POD_NAME).demo-peers.$(POD_NAMESPACE).svc:2380",
        ]
    );
    assert!(!set["spec"].to_string().contains("shop"));
    assert_eq!(
        super::peer_url(&desired, 1),
        "https://demo-1.demo-peers.shop.svc:2380"
    );
}

#[test]
fn inputs_that_do_not_match_their_hash_are_ignored() {
    let [mut map, other] = ["good", "evil"]
        .map(|image| config_map(&desired(), &template(json!({"image": image})), None));
    assert_eq!(stored_template("demo", &map).unwrap().inputs.image, "good");
    map.data = other.data;
    assert!(stored_template("demo", &map).is_none());
}

#[test]
fn default_requests_yield_to_the_users_limits() {
    let set = set_with(json!({"resources": {"limits": {"memory": "64Mi"}}}));
    let resources = &set["spec"]["template"]["spec"]["containers"][0]["resources"];
    assert_eq!(resources["requests"], json!({"cpu": "50m"}));
}

#[test]
fn peers_are_found_before_they_are_ready_and_clients_find_ready_ones() {
    let desired = desired();
    let peers = value(&peers_service(&desired));
    assert_eq!(peers["metadata"]["name"], "demo-peers");
    assert_eq!(peers["spec"]["clusterIP"], "None");
    assert_eq!(peers["spec"]["publishNotReadyAddresses"], true);
    let client = value(&client_service(&desired, false, None));
    assert_eq!(client["metadata"]["name"], "demo-client");
    assert_eq!(client["spec"].get("publishNotReadyAddresses"), None);
    assert_eq!(client["spec"]["selector"], peers["spec"]["selector"]);
    let outage = value(&client_service(&desired, true, None));
    assert_eq!(outage["spec"]["publishNotReadyAddresses"], true);
    assert_eq!(outage["spec"]["selector"]["raftery.dev/has-data"], "true");
}

#[test]
fn argo_cd_does_not_prune_claims() {
    let spec = &set_with(json!({}))["spec"];
    let mongodb = value(&mongodb_claim(&desired(), &ManagedMongodb::default()));
    for claim in [&spec["volumeClaimTemplates"][0], &mongodb] {
        assert_eq!(
            claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"],
            "Prune=false"
        );
        assert!(!claim.to_string().contains("app.kubernetes.io/instance"));
    }
    // The StatefulSet controller copies these labels to the claims.
    assert!(!spec["selector"].to_string().contains("app.kubernetes.io"));
}

#[test]
fn labels_of_the_operator_cant_be_overridden() {
    let labels = json!({"team": "blue", "app.kubernetes.io/instance": "other"});
    let set = set_with(json!({"podTemplate": {"metadata": {"labels": labels}}}));
    let labels = &set["spec"]["template"]["metadata"]["labels"];
    assert_eq!(labels["app.kubernetes.io/instance"], "demo");
    assert_eq!(labels["team"], "blue");
}

#[test]
fn a_managed_mongodb_is_reached_by_the_uri_in_its_secret() {
    let desired = desired();
    let secret = value(&mongodb_secret(&desired, "claim-1", "c0ffee", "r00t"));
    assert_eq!(
        secret["stringData"]["uri"],
        "mongodb://raftery:c0ffee@demo-mongodb.shop.svc:27017/raftery?authSource=raftery&directConnection=true&tls=true"
    );
    // The Secret is deleted together with the volume claim, not with the RaftCluster.
    let owners = secret["metadata"]["ownerReferences"].as_array().unwrap();
    assert_eq!(owners.len(), 1);
    assert_eq!(
        (&owners[0]["kind"], &owners[0]["uid"]),
        (&json!("PersistentVolumeClaim"), &json!("claim-1"))
    );
    let claim = value(&mongodb_claim(&desired, &ManagedMongodb::default()));
    assert_eq!(claim["metadata"].get("ownerReferences"), None);
}

#[test]
fn pods_start_without_a_connection_string() {
    let set = set_with(json!({"mongodbUri": {"name": "mine"}}));
    let sources = &set["spec"]["template"]["spec"]["volumes"][0]["projected"]["sources"];
    assert_eq!(sources[2]["secret"]["name"], "mine");
    assert_eq!(sources[2]["secret"]["optional"], true);
    assert_eq!(sources[1]["secret"]["optional"], false);
}
