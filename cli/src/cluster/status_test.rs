use serde_json::{Value, json};

use super::cluster_test::{
    ago, agreeing, assert_contains, assert_says, demo, evidence, lease, output_with, pod,
};
use super::evidence::Evidence;

fn document(cluster: &Value, evidence: &Evidence) -> Value {
    serde_json::from_str(&output_with("status -o json", &[cluster], evidence)).unwrap()
}

fn causes(cluster: &Value, evidence: &Evidence) -> Vec<String> {
    let staleness = &document(cluster, evidence)["staleness"];
    let causes = staleness["causes"].as_array().unwrap();
    assert_eq!(staleness["stale"], !causes.is_empty());
    let name = |finding: &Value| finding["cause"].as_str().unwrap().to_owned();
    causes.iter().map(name).collect()
}

fn with_condition(kind: &str, status: &str, reason: &str, message: &str) -> Value {
    let mut demo = demo();
    demo["status"]["conditions"][1] =
        json!({"type": kind, "status": status, "reason": reason, "message": message});
    demo
}

#[test]
fn a_member_that_sheds_clients_is_shown_with_evidence() {
    let (mut demo, shedding) = (
        demo(),
        json!({"reason": "Slow", "message": "they wait 90 ms"}),
    );
    demo["status"]["members"][1]["shedding"] = shedding.clone();
    assert_says("status", &[&demo], "demo-1 sheds clients: they wait 90 ms");
    assert_says("status -A", &[&demo], "Next: Check the CPU");
    assert_eq!(
        document(&demo, &agreeing())["members"][1]["shedding"],
        shedding
    );
}

#[test]
fn the_warning_of_a_disaster_is_advice_but_no_failure() {
    let mut demo = with_condition(
        "DisasterRecoveryReady",
        "False",
        "WouldMissBackup",
        "Add it.",
    );
    assert_says("status -A", &[&demo], "Next: Add it.");
    let warning = serde_json::from_value(demo["status"]["conditions"][1].clone()).unwrap();
    assert!(super::supervised::level(&warning) < raftery_diagnosis::Level::Warning);
    demo["status"]["members"][1]["shedding"] = json!({});
    assert_says("status", &[&demo], "Next: Check the CPU");
}

#[test]
fn a_missing_backup_is_shown_and_asks_for_nothing() {
    let demo = with_condition("DisasterRecoveryReady", "False", "NoBackup", "Add one.");
    assert_says("status", &[&demo], "NoBackup: Add one.");
    assert_says("status", &[&demo], "Nothing to do");
}

#[test]
fn quotas_that_shorten_the_retention_ask_for_a_choice() {
    let message = "Choose with `kubectl edit raftcluster demo`.";
    let demo = with_condition("QuotasApplied", "True", "NeedsAttention", message);
    assert_says("status", &[&demo], &format!("Next: {message}"));
}

#[test]
fn a_full_cluster_shows_alarm_sizes_and_command() {
    let message = "the quota is reached. Run `kubectl edit raftcluster demo`.";
    let mut full = with_condition("Writable", "False", "QuotaExceeded", message);
    let status = &mut full["status"];
    status["alarms"] = json!([{"type": "NOSPACE", "member": "demo-1"}, {"type": "CORRUPT"}]);
    status["storage"] =
        json!({"dataBytes": 17_301_504, "quotaBytes": 16 << 20, "diskFreeBytes": 3_i64 << 29});
    status["members"][0]["diskFreeBytes"] = json!(1000);
    status["clientAccess"] = json!("TLS");
    for expected in [
        "Alarm: NOSPACE on demo-1: puts are refused",
        "Alarm: CORRUPT: the members' data differs",
        "Storage: 16.5Mi of data, 16Mi quota, 1.5Gi free",
        "Clients: TLS (encrypted; clients need no certificate), changing to MutualTLS",
        "8Gi 1000B n1",
        &format!("Writable False QuotaExceeded Plan: up to date Next: {message}"),
    ] {
        assert_says("status", &[&full], expected);
    }
    assert_says(
        "status -A",
        &[&full],
        "CORRUPT,NOSPACE 16.5Mi/16Mi 0.1.0 current",
    );
}

#[test]
fn a_cluster_that_was_taken_over_stays_without_tls() {
    let advice = "To continue, run `kubectl annotate raftcluster demo`.";
    let message = format!("it is old. {advice}");
    let mut old = with_condition("Stalled", "True", "AnyReason", &message);
    let status = &mut old["status"];
    status["members"] = json!([]);
    status["plan"] = json!("it is old");
    status["advice"] = json!(advice);
    status["clientAccess"] = json!("Plaintext");
    status["operator"]["takeover"] = json!("Done");
    let text = output_with("status", &[&old], &agreeing());
    assert_contains(&text, &format!("Plan: it is old Next: {advice}"));
    assert_contains(&text, "Clients: Plaintext");
    assert!(!text.contains("changing to"), "{text}");
}

#[test]
fn a_warning_never_leaves_nothing_to_do() {
    let mut alarmed = demo();
    alarmed["status"]["alarms"] = json!([{"type": "NOSPACE"}]);
    for cluster in [
        alarmed,
        with_condition("Writable", "Unknown", "NoContact", ""),
        with_condition("StorageFits", "False", "NearlyFull", ""),
        with_condition("ClientsAuthenticated", "False", "Plaintext", ""),
        with_condition("QuorumHealthy", "True", "SomeVotersUnresponsive", ""),
        with_condition("AddedLater", "False", "Any", ""),
    ] {
        let text = output_with("status", &[&cluster], &agreeing());
        assert!(
            text.contains("Next:") && !text.contains("Nothing to do"),
            "{text}"
        );
    }
}

#[test]
fn a_backup_that_lacks_writes_shows_also_when_stopped() {
    let mut cluster = with_condition("BackupCurrent", "False", "Incomplete", "Keep the volumes.");
    cluster["spec"]["replicas"] = json!(0);
    cluster["status"]["backup"] =
        json!({"url": "s3://b/a", "revision": 5, "stoppedAtRevision": 7, "complete": false});
    assert_says("status", &[&cluster], "lacks the cluster's last revision 7");
    for words in [
        "STATUS BACKUP",
        "current Incomplete",
        "Next: Keep the volumes.",
    ] {
        assert_says("status -A", &[&cluster], words);
    }
}

#[test]
fn the_context_goes_to_kubectl_and_not_into_a_pod() {
    let cluster = with_condition(
        "BackupCurrent",
        "False",
        "Forked",
        "Run `kubectl exec a -- b c`.",
    );
    assert_says(
        "status --context x",
        &[&cluster],
        "`kubectl exec a --context x -- b c`",
    );
}

#[test]
fn a_stopped_cluster_shows_how_to_start_it() {
    let mut stopped = with_condition("Ready", "False", "Stopped", "");
    stopped["spec"]["replicas"] = json!(0);
    assert_says("status", &[&stopped], "shop/demo: stopping");
    stopped["status"]["readyReplicas"] = json!(0);
    stopped["status"]["members"][0]["ready"] = json!(false);
    let no_pods = evidence(&lease(ago(1)), &[]);
    assert_contains(
        &output_with("status", &[&stopped], &no_pods),
        "shop/demo: stopped",
    );
    for line in ["status", "status -A", "plan", "restart"] {
        let text = output_with(line, &[&stopped], &no_pods);
        assert_contains(
            &text,
            "`kubectl scale raftcluster demo --replicas=2 -n shop`",
        );
    }
}

#[test]
fn without_operator_and_pods_the_status_is_stale() {
    let gone = evidence(&lease(ago(75)), &[]);
    let expected = "\
RaftCluster shop/demo: the status is stale
Stale:   No operator runs: nobody has renewed its Lease system/operator since 1970-01-12T13:45:25Z
         (75 s ago).
Stale:   The pods contradict the status: demo-0 does not exist.
Pods:    No pod of a member exists.
";
    let text = output_with("status", &[&demo()], &gone);
    assert!(text.starts_with(expected), "{text}");
    for line in [
        "status",
        "status -A",
        "plan",
        "plan -A",
        "members",
        "restart",
        "rotate-ca",
        "replace demo-1",
        "transfer demo-1",
    ] {
        let text = output_with(line, &[&demo()], &gone);
        assert_contains(&text, "No operator runs");
        assert_contains(
            &text,
            "`kubectl get deployments,pods -n system -l app.kubernetes.io/",
        );
    }
    assert_contains(
        &output_with("status -A", &[&demo()], &gone),
        "demo 0/3 Unknown",
    );
}

#[test]
fn a_handover_of_the_lease_is_no_outage() {
    let released = |at| json!({"spec": {"renewTime": at}});
    let by_wrong_clock = |claimed, recorded| {
        let write = json!({"time": recorded, "fieldsV1": {"f:spec": {"f:renewTime": {}}}});
        let other = json!({"time": ago(0), "fieldsV1": {"f:metadata": {}}});
        json!({"metadata": {"managedFields": [write, other]}, "spec": {"renewTime": claimed}})
    };
    let watching = |list| {
        let metadata = json!({"annotations": {"raftery.dev/watched-namespaces": list}});
        json!({"metadata": metadata, "spec": {"renewTime": ago(1)}})
    };
    for (lease, expected) in [
        (lease(ago(19)), ""),
        (lease(ago(28)), "OperatorAway"),
        (released(ago(10)), ""),
        (released(ago(28)), "OperatorAway"),
        (Value::Null, "OperatorAway"),
        (by_wrong_clock(ago(3600), ago(2)), ""),
        (by_wrong_clock(ago(-3600), ago(28)), "OperatorAway"),
        (watching(""), ""),
        (watching("bank,shop"), ""),
        (watching("bank"), "NamespaceNotWatched"),
    ] {
        let evidence = evidence(&lease, &[pod("demo-0", true, ago(600))]);
        assert_eq!(causes(&demo(), &evidence).concat(), expected, "{lease}");
    }
}

#[test]
fn only_a_lasting_difference_makes_the_status_stale() {
    let unready = |seconds| evidence(&lease(ago(1)), &[pod("demo-0", false, ago(seconds))]);
    assert!(causes(&demo(), &unready(2)).is_empty());
    let text = output_with("status", &[&demo()], &unready(2));
    assert_contains(&text, "Note: Pod demo-0 has just changed, and is not ready");
    assert_contains(&text, "Next: Wait for the operator");
    assert_eq!(causes(&demo(), &unready(60)), ["PodsDiffer"]);

    let created = |seconds| json!({"metadata": {"name": "new", "creationTimestamp": ago(seconds)}});
    assert!(causes(&created(2), &agreeing()).is_empty());
    assert_eq!(causes(&created(60), &agreeing()), ["NeverSeen"]);
    assert_says(
        "status",
        &[&created(600)],
        "no operator has ever seen it since",
    );
}

#[test]
fn pods_of_other_clusters_prove_nothing() {
    let mut pods = [(); 2].map(|()| pod("demo-0", true, ago(600)));
    pods[0]["metadata"]["namespace"] = json!("bank");
    pods[1]["metadata"]["labels"]["raftery.dev/cluster"] = json!("other");
    assert_eq!(
        causes(&demo(), &evidence(&lease(ago(1)), &pods)),
        ["PodsDiffer"]
    );
}

#[test]
fn a_lease_with_an_invalid_name_is_not_used() {
    let mut demo = demo();
    demo["status"]["operator"]["installation"] = json!("$(id)/../secrets");
    demo["metadata"]["generation"] = json!(3);
    assert_says("status", &[&demo], "not compared with the operator's Lease");
    assert_says("status", &[&demo], "`kubectl get deployments,pods -A -l");
}

#[test]
fn the_json_has_every_field_even_without_a_status() {
    let new =
        json!({"metadata": {"name": "new", "namespace": "shop", "creationTimestamp": ago(1)}});
    let expected = json!({
        "namespace": "shop", "name": "new", "replicas": 3, "readyReplicas": 0, "paused": false,
        "stopped": false, "leader": null, "version": null, "clusterVersion": null, "clientAccess": null,
        "storage": {"dataBytes": null, "quotaBytes": null, "diskFreeBytes": null},
        "alarms": [], "members": [], "conditions": [], "pending": [], "plan": null,
        "restore": null, "rollout": null, "defaults": null, "deletionProtection": false,
        "import": null, "backup": null, "recovery": null, "next": "Wait for the operator.",
        "diagnosis": null, "diagnosisError": null,
        "staleness": {
            "stale": false, "causes": [], "unchecked": [], "pods": [],
            "recentChanges": ["This RaftCluster is new and has no status yet."],
        },
    });
    assert_eq!(document(&new, &agreeing()), expected);
    let all = output_with("members -A -o yaml", &[&new], &agreeing());
    assert_eq!(
        serde_yaml::from_str::<Value>(&all).unwrap(),
        json!({"items": [expected]})
    );
    assert_says("status -A -o json", &[], r#"{ "items": [] }"#);
    assert_says("status -A", &[], "No namespace has a RaftCluster");
}

#[test]
fn text_from_the_cluster_cannot_control_the_terminal() {
    let text = "a\x1b[2J\u{9b}\x7f\u{202e}b";
    let mut odd = with_condition(text, text, text, text);
    odd["status"]["alarms"] = json!([{"type": text, "member": text}]);
    odd["status"]["version"] = json!(text);
    odd["status"]["members"][1]["name"] = json!(text);
    for line in [
        "status",
        "status -A",
        "members",
        "plan",
        "status -o json",
        "status -o yaml",
    ] {
        let shown = output_with(line, &[&odd], &agreeing());
        assert!(!shown.contains(['\x1b', '\u{9b}', '\x7f']), "{shown:?}");
        assert!(
            line.ends_with("yaml") || !shown.contains('\u{202e}'),
            "{shown:?}"
        );
    }
    assert_eq!(document(&odd, &agreeing())["version"], text);
}

#[test]
fn the_json_keeps_its_fields_whatever_the_operator_adds() {
    let (mut newer, time) = (demo(), "2027-01-05T10:00:00Z");
    let status = &mut newer["status"];
    status["members"] = json!([
        {"id": "a0", "ordinal": 0, "phase": "Newer", "phaseSince": time, "slowSince": time},
    ]);
    status["alarms"] = json!([{"type": "NEWER"}]);
    status["rollout"] = json!({"phase": "Newer"});
    status["restore"] = json!({"phase": "Newer", "progress": {"step": "a", "startedAt": time}});
    status["backup"] = json!({"url": "s3://b", "verifiedAt": time});
    status["clusterVersion"] = json!({"current": 10, "trial": {"next": 11}});
    status["clientAccess"] = json!("Newer");
    status["leader"] = json!({"hasAnotherType": true});
    let expected = json!({
        "members": [{
            "name": "", "id": "a0", "role": null, "phase": "Newer", "ready": false,
            "nodeName": null, "claim": null, "capacity": null, "diskFreeBytes": null,
            "problem": null, "quarantined": null, "score": null, "fastScore": null, "rank": null,
            "lastVerdict": null, "slowSince": time, "shedding": null,
        }],
        "alarms": [{"type": "NEWER", "member": null}],
        "rollout": {"phase": "Newer", "waitingFor": []},
        "restore": {
            "request": "", "phase": "Newer", "message": "", "advice": null, "dryRun": false,
            "progress": {"step": "a", "percent": null, "secondsLeft": null},
            "discard": false, "target": null, "revisionBefore": null, "undo": null,
        },
        "backup": {
            "url": "s3://b", "history": null, "revision": null, "recoverableFrom": null,
            "recoverableUntil": null, "verifiedAt": time, "fork": null, "stoppedAtRevision": null,
            "complete": null,
        },
        "clusterVersion": {"current": 10, "oldestRelease": "", "trial": {"next": 11, "endsAt": null}},
        "clientAccess": "Newer", "leader": null, "version": "0.1.0",
    });
    let shown = document(&newer, &agreeing());
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(shown[field], *value, "{field}");
    }
    assert_says("status", &[&newer], "Restore: Newer:");
}
