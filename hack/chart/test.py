"""Tests what the chart renders. hack/chart.sh runs it once for each version of Helm."""

import json
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

from rendering import (
    HELM,
    HERE,
    Refused,
    container,
    directory,
    images,
    kustomize,
    metadata,
    only,
    parse,
    pod,
    run,
    template,
    variables,
)

RELEASE = directory({})
run(HERE / "package.sh", "r.example/team", RELEASE)
(PACKAGE,) = RELEASE.glob("*.tgz")
VERSION = PACKAGE.stem.removeprefix("raftery-")
shutil.unpack_archive(PACKAGE, RELEASE)
# The CRD is large and slow to render. Only its metadata matters here, and install.yaml has the whole.
CRD = "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {name: crd}\nspec: {}\n"
CHART = directory({"files/raftclusters.raftery.dev.yaml": CRD}, copy_of=RELEASE / "raftery")

SELECTOR = {"app.kubernetes.io/name": "raftery-operator", "app.kubernetes.io/instance": "shop"}
LEASE = "shop-raftery-operator"
ALL_OBJECTS = """
watchNamespaces: [2026]
example: {enabled: true, mongodb: true}
metrics: {tlsSecretName: tls, podMonitor: {enabled: true}}
monitoring: {enabled: true}
"""
HAS_PROMETHEUS = "--api-versions=monitoring.coreos.com/v1/PodMonitor,monitoring.coreos.com/v1/PrometheusRule"


def render(values="", *flags, chart=CHART, **names):
    return parse(template(chart, values, *flags, **names))


def with_parent(dependency, values):
    """Renders a chart that depends on this one."""
    chart = f"apiVersion: v2\nname: platform\nversion: 1.0.0\ndependencies: [{dependency}]"
    parent = directory({"Chart.yaml": chart, "values.yaml": values})
    shutil.copytree(CHART, parent / "charts/raftery")
    return render(chart=parent)


def assert_same_installation(objects):
    assert only(objects, "Deployment")["spec"]["selector"] == {"matchLabels": SELECTOR}
    assert pod(objects)["metadata"]["labels"].items() >= SELECTOR.items()
    assert f"--lease-name={LEASE}" in container(objects)["args"]


def assert_refused(message, values, *flags, chart=CHART):
    try:
        template(chart, values, *flags)
    except Refused as error:
        assert message in str(error), error
    else:
        raise AssertionError(f"the chart accepts {values}")


def reusing(values, chart=CHART):
    """Returns the chart as `helm upgrade --reuse-values` sees it: the installed values replace its defaults."""
    return directory({"values.yaml": values}, copy_of=chart)


def finding(name, found):
    """Returns the chart with an object as the result of the `lookup` in this template."""
    text = (CHART / "templates" / name).read_text()
    text, count = re.subn(r"= lookup .*?( -?}})", lambda match: f"= fromJson `{json.dumps(found)}`{match[1]}", text)
    assert count == 1
    return directory({f"templates/{name}": text}, copy_of=CHART)


DEFAULT = render()
RELEASES = HERE / "../../tests/releases"
FIRST_VALUES = (RELEASES / "e2a9e84/values.yaml").read_text()
OLDEST_VALUES = (RELEASES / "c1f489c/values.yaml").read_text()
RELEASED_VALUES = {path.read_text() for path in RELEASES.glob("*/values.yaml")} - {FIRST_VALUES}
OLDEST_REUSED = reusing(OLDEST_VALUES.replace('repository: ""', "repository: a"))
HAS_CRD = "--api-versions=raftery.dev/v1alpha1"


def test_values_of_the_first_chart_are_refused_with_their_replacement():
    for name in "image", "nodeImage", "mongodb.image":
        assert_refused(f"set {name}.repository and {name}.tag", "", f"--set={name}=r.example/a:1")
    assert_refused("set image.repository", "", chart=reusing(FIRST_VALUES))
    maps = "{image: {repository: a}, nodeImage: {repository: b}, mongodb: {image: {tag: c}}}"
    assert_refused("--reset-values", maps, chart=reusing(FIRST_VALUES))


def test_metrics_are_on_the_probe_port_only_if_wanted():
    assert "RAFTERY_METRICS_ON_PROBE_PORT" not in variables(DEFAULT)
    objects = render("metrics: {onProbePort: true}")
    assert variables(objects)["RAFTERY_METRICS_ON_PROBE_PORT"] == "true"
    operator = container(objects)
    assert operator["ports"] == [{"name": "http", "containerPort": 8080, "protocol": "TCP"}]
    assert [operator[probe]["httpGet"]["port"] for probe in ("livenessProbe", "readinessProbe")] == ["http"] * 2


def test_an_example_that_is_no_hook_stays_in_the_manifest():
    values = "{example: {enabled: true, replicas: 5}, imagePullSecrets: [{name: a}]}"
    assert "helm.sh/hook" in render(values, HAS_CRD)["RaftCluster/example"]["metadata"]["annotations"]
    owner = {"meta.helm.sh/release-name": "shop"}
    example = render(values, HAS_CRD, chart=finding("example.yaml", {"metadata": {"annotations": owner}}))["RaftCluster/example"]
    assert example["spec"] == {"replicas": 5} and "annotations" not in example["metadata"]
    for found in {"name": "example"}, {"annotations": owner | {"helm.sh/hook": "post-install"}}:
        assert "RaftCluster/example" not in render(values, HAS_CRD, chart=finding("example.yaml", {"metadata": found}))


def test_values_of_released_charts_give_their_names_and_selectors():
    flags = "--set=image.repository=r.example/team/raftery-operator,nodeImage.repository=r.example/team/raftery-node"
    for values in RELEASED_VALUES:
        assert render("", flags, chart=reusing(values)) == DEFAULT, "--reuse-values must give the defaults"
    for release, name in ("shop", LEASE), ("raftery", "raftery-operator"):
        objects = render(OLDEST_VALUES, flags, "--set=watchNamespaces={a},metrics.tlsSecretName=tls", release=release)
        assert objects.keys() >= {
            *(f"{kind}/{name}" for kind in ("Deployment", "ServiceAccount", "PodDisruptionBudget", "Role", "RoleBinding")),
            *(f"{kind}/{name}-lease" for kind in ("Role", "RoleBinding")),
            *(f"{kind}/ops-{name}" for kind in ("ClusterRole", "ClusterRoleBinding")),
            *(f"ClusterRole/ops-{release}-raftclusters-{right}" for right in ("view", "edit")),
        }
        selector = SELECTOR | {"app.kubernetes.io/instance": release}
        assert objects[f"Service/{name}-metrics"]["spec"]["selector"] == selector
        for kind in "Deployment", "PodDisruptionBudget":
            assert only(objects, kind)["spec"]["selector"] == {"matchLabels": selector}
        assert f"--lease-name={name}" in container(objects)["args"]


def test_null_gives_the_default():
    keys = re.findall(r"^(\w+):", (CHART / "values.yaml").read_text(), re.MULTILINE)
    nulls = [f"{key}: null" for key in keys if key not in ("resources", "podSecurityContext", "securityContext")]
    assert render("\n".join(nulls)) == DEFAULT
    objects = with_parent("{name: raftery, version: '*'}", "raftery: {" + ", ".join(nulls).replace("global: null,", "") + "}")
    assert objects == DEFAULT


def test_null_removes_resources_and_security_contexts():
    objects = render("""
podSecurityContext: null
securityContext: {readOnlyRootFilesystem: null, runAsUser: 1000680000}
resources: {limits: {memory: null, cpu: null}}
affinity: {podAntiAffinity: null}
""")
    for field in "securityContext", "affinity":
        assert field in pod(DEFAULT)["spec"] and field not in pod(objects)["spec"]
    assert not container(objects)["resources"].get("limits")
    context = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}, "runAsUser": 1000680000}
    assert container(objects)["securityContext"] == context


def test_overrides_change_neither_selector_nor_lease():
    labels = "\ncommonLabels: {app.kubernetes.io/name: a}\npodLabels: {app.kubernetes.io/instance: b}"
    for values, name in ("nameOverride: kv", "shop-kv"), ("fullnameOverride: " + "k" * 70, "k" * 63):
        objects = render(values + labels)
        assert {f"Deployment/{name}", f"ServiceAccount/{name}"} <= objects.keys()
        assert objects[f"ClusterRoleBinding/ops-{name}"]["subjects"][0]["name"] == name
        assert objects[f"Role/{name}-lease-reader"]["rules"][0]["resourceNames"] == [LEASE]
        assert_same_installation(objects)


def test_common_metadata_reaches_every_object_as_text():
    values = """
commonLabels: {cost: 20261225, audited: true, dropped: null, app.kubernetes.io/part-of: shop}
commonAnnotations: {weight: 1.5, argocd.argoproj.io/sync-options: ServerSideApply=true}
podLabels: {cost: 7}
podAnnotations: {scrape: false}
"""
    objects = render(values + ALL_OBJECTS, HAS_PROMETHEUS, release="1", namespace="2")
    for each in metadata(objects):
        assert each["labels"]["cost"] == ("20261225" if "name" in each else "7")
        assert each["labels"]["audited"] == "true" and "dropped" not in each["labels"]
        assert each["annotations"]["weight"] == "1.5"
        assert all(isinstance(text, str) for text in (*each["labels"].values(), *each["annotations"].values()))
        assert each.get("namespace") in (None, "2", "2026")
    assert pod(objects)["metadata"]["annotations"]["scrape"] == "false"
    for crd in "crd", "raftusers.raftery.dev":
        options = objects[f"CustomResourceDefinition/{crd}"]["metadata"]["annotations"]["argocd.argoproj.io/sync-options"]
        assert options == "Prune=false,Delete=false,ServerSideApply=true"
    example = only(objects, "RaftCluster")["spec"]
    assert example["inheritedMetadata"] == {"labels": {"cost": "20261225", "audited": "true"}}
    assert example["ledger"] == {"mongodb": {"managed": {}}, "whenFull": "DropOldest"}
    (endpoint,) = only(objects, "PodMonitor")["spec"]["podMetricsEndpoints"]
    assert endpoint["port"] in (port["name"] for port in container(objects)["ports"])
    assert endpoint["tlsConfig"]["serverName"] == only(objects, "Service")["metadata"]["name"] + ".2.svc"


def alerts(objects):
    return {rule["alert"]: rule for group in only(objects, "PrometheusRule")["spec"]["groups"] for rule in group["rules"]}


def test_one_switch_gives_monitoring_after_every_release():
    added = {f"PodMonitor/{LEASE}", f"PrometheusRule/{LEASE}", f"ConfigMap/{LEASE}-dashboard"}
    flags = "--set=image.repository=r.example/team/raftery-operator,nodeImage.repository=r.example/team/raftery-node"
    objects = render("monitoring: {enabled: true}", HAS_PROMETHEUS)
    assert objects.keys() == DEFAULT.keys() | added
    for values in RELEASED_VALUES:
        reused = render("monitoring: {enabled: true}", HAS_PROMETHEUS, flags, chart=reusing(values))
        assert all(reused[name] == objects[name] for name in added)
    assert variables(objects).items() >= {
        "RAFTERY_POD_MONITORS": "true", "RAFTERY_METRICS_ON_PROBE_PORT": "true", "RAFTERY_PROMETHEUS_NAMESPACE": "monitoring",
    }.items()
    (endpoint,) = only(objects, "PodMonitor")["spec"]["podMetricsEndpoints"]
    assert [endpoint["port"]] == [port["name"] for port in container(objects)["ports"]]
    assert endpoint["relabelings"] == [{"action": "replace", "targetLabel": "job", "replacement": "raftery-operator"}]
    files, dashboard = CHART / "files/monitoring", only(objects, "ConfigMap")
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "1"
    assert json.loads(dashboard["data"]["raftery.json"]) == json.loads((files / "dashboard.json").read_text())
    assert len(alerts(objects)) == sum(path.read_text().count("- alert: ") for path in files.glob("*.yaml"))
    assert render("", HAS_PROMETHEUS) == DEFAULT and "RAFTERY_POD_MONITORS" not in variables(DEFAULT)


def test_monitoring_leaves_out_kinds_without_a_crd():
    for flags, kinds in ([], set()), (["--api-versions=monitoring.coreos.com/v1/PodMonitor"], {f"PodMonitor/{LEASE}"}):
        objects = render("monitoring: {enabled: true}", *flags)
        assert objects.keys() - DEFAULT.keys() == {f"ConfigMap/{LEASE}-dashboard", *kinds}
        assert variables(objects)["RAFTERY_POD_MONITORS"] == "true"


def test_values_of_monitoring_reach_their_objects_as_text():
    objects = render("""
metrics: {tlsSecretName: tls, podMonitor: {labels: {tier: own}}}
monitoring:
  enabled: true
  labels: {release: 20261225, tier: true, dropped: null}
  prometheusNamespace: 2026
  manualURL: https://git.example/a%20b/
  rules: {skip: [RafteryMemberSlow, RafteryScoreLow]}
  dashboard: {namespace: 7, labels: {grafana_dashboard: 2}, annotations: {folder: "a: b"}}
""", HAS_PROMETHEUS)
    labels = {"release": "20261225", "tier": "true"}
    assert json.loads(variables(objects)["RAFTERY_POD_MONITOR_LABELS"]) == labels
    assert only(objects, "PrometheusRule")["metadata"]["labels"].items() >= labels.items()
    assert only(objects, "PodMonitor")["metadata"]["labels"].items() >= (labels | {"tier": "own"}).items()
    assert only(objects, "PodMonitor")["spec"]["podMetricsEndpoints"][0]["scheme"] == "https"
    assert variables(objects)["RAFTERY_PROMETHEUS_NAMESPACE"] == "2026"
    assert "RAFTERY_METRICS_ON_PROBE_PORT" not in variables(objects)
    url = alerts(objects)["RafteryNoLeader"]["annotations"]["runbook_url"]
    assert url == "https://git.example/a%20b/docs/guides/runbooks.md#rafterynoleader"
    assert "RafteryScoreLow" not in alerts(objects)
    assert all(group["rules"] for group in only(objects, "PrometheusRule")["spec"]["groups"])
    dashboard = only(objects, "ConfigMap")["metadata"]
    assert (dashboard["namespace"], dashboard["labels"]["grafana_dashboard"]) == ("7", "2")
    assert dashboard["annotations"] == {"folder": "a: b"}
    values = "monitoring: {enabled: true, prometheusNamespace: '', rules: {enabled: false}, dashboard: {enabled: false}}"
    objects = render(values, HAS_PROMETHEUS)
    assert objects.keys() - DEFAULT.keys() == {f"PodMonitor/{LEASE}"}
    assert "RAFTERY_PROMETHEUS_NAMESPACE" not in variables(objects)


def test_the_pod_monitor_of_earlier_releases_keeps_its_job():
    objects = render("metrics: {tlsSecretName: tls, podMonitor: {enabled: true}}")
    assert only(objects, "PodMonitor")["spec"]["podMetricsEndpoints"][0].keys() == {"port", "scheme", "tlsConfig"}


def test_values_of_helm_create_reach_the_pod():
    objects = render("""
replicaCount: 1
image: {pullPolicy: Always}
serviceAccount: {name: mine, automount: false, annotations: {id: 123456789012}}
livenessProbe: {tcpSocket: {port: probes}}
readinessProbe: {enabled: false}
volumes: [{name: extra, emptyDir: {}}]
volumeMounts: [{name: extra, mountPath: /extra}]
metrics: {tlsSecretName: tls}
nodeSelector: {infra: true}
tolerations: [{key: infra, value: true}]
extraArgs: [--lease-seconds, 30]
extraEnv: [{name: A, value: 20261225}, {name: B, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
""")
    spec, operator, account = pod(objects)["spec"], container(objects), objects["ServiceAccount/mine"]
    assert only(objects, "Deployment")["spec"]["replicas"] == 1 and f"PodDisruptionBudget/{LEASE}" not in objects
    assert operator["imagePullPolicy"] == "Always"
    assert account["metadata"]["annotations"] == {"id": "123456789012"} and not account["automountServiceAccountToken"]
    assert spec["serviceAccountName"] == "mine" and spec["automountServiceAccountToken"]
    assert operator["livenessProbe"] == {"tcpSocket": {"port": "probes"}, "periodSeconds": 10, "failureThreshold": 6}
    assert "readinessProbe" not in operator
    for volumes in spec["volumes"], operator["volumeMounts"]:
        assert [each["name"] for each in volumes] == ["metrics-tls", "extra"]
    assert spec["nodeSelector"] == {"infra": "true"} and spec["tolerations"] == [{"key": "infra", "value": "true"}]
    assert operator["args"][-2:] == ["--lease-seconds", "30"]
    assert variables(objects)["A"] == "20261225"
    # Otherwise a server-side apply conflicts with Helm.
    assert [variables(objects)[name]["fieldRef"]["apiVersion"] for name in ("POD_NAME", "POD_NAMESPACE", "B")] == ["v1"] * 3


def test_rbac_and_the_service_account_can_come_from_elsewhere():
    objects = render("rbac: {create: false}\nserviceAccount: {create: false, name: mine}\nwatchNamespaces: [a]")
    assert {each["kind"] for each in objects.values()} == {"CustomResourceDefinition", "Deployment", "PodDisruptionBudget"}
    assert pod(objects)["spec"]["serviceAccountName"] == "mine"


def test_the_operator_lists_limit_ranges_and_people_get_one_lease():
    limited = render("watchNamespaces: [a]\nuserRoles: {leaseReaderGroups: []}")
    for role in DEFAULT[f"ClusterRole/ops-{LEASE}"], limited[f"Role/{LEASE}"]:
        assert {"apiGroups": [""], "resources": ["limitranges"], "verbs": ["list"]} in role["rules"]
        assert {"apiGroups": [""], "resources": ["resourcequotas"], "verbs": ["list"]} in role["rules"]
        assert any(rule["resources"] == ["pods"] and "create" in rule["verbs"] for rule in role["rules"])
    rule = {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "resourceNames": [LEASE], "verbs": ["get"]}
    assert DEFAULT[f"Role/{LEASE}-lease-reader"]["rules"] == [rule]
    assert [each["name"] for each in DEFAULT[f"RoleBinding/{LEASE}-lease-reader"]["subjects"]] == ["system:authenticated"]
    assert f"RoleBinding/{LEASE}-lease-reader" not in limited


def test_teams_may_write_raft_users_but_not_their_status():
    role = DEFAULT["ClusterRole/ops-shop-raftusers-edit"]
    assert role["metadata"]["labels"]["rbac.authorization.k8s.io/aggregate-to-edit"] == "true"
    assert [rule["resources"] for rule in role["rules"]] == [["raftusers"]]
    cluster_wide = render("watchNamespaces: [a]")
    roles = [each for each in cluster_wide.values() if each["kind"] == "ClusterRole"]
    assert not any("secrets" in rule["resources"] for role in roles for rule in role["rules"])


def guards(objects):
    return {name: each["spec"] for name, each in objects.items() if name.startswith("ValidatingAdmissionPolicy")}


def test_the_guard_follows_the_rights_of_the_installer():
    assert len(guards(DEFAULT)) == 4
    assert (RELEASE / "install.yaml").read_text().count("\nkind: ValidatingAdmissionPolicy") == 4
    assert not guards(render("deletionGuard: {enabled: false}"))
    assert not guards(render("rbac: {create: false}", chart=OLDEST_REUSED))
    assert guards(render("{rbac: {create: false}, deletionGuard: {enabled: true}}")) == guards(DEFAULT)


def test_each_installation_guards_its_own_namespaces():
    second = guards(render("{crds: {install: false}, watchNamespaces: [a, 2026]}", release="second"))
    assert not second.keys() & DEFAULT.keys()
    for resource in "raftclusters", "namespaces":
        policy = second[f"ValidatingAdmissionPolicyBinding/ops-second-guard-{resource}"]["policyName"]
        (selector,) = second[f"ValidatingAdmissionPolicy/{policy}"]["matchConstraints"]["namespaceSelector"]["matchExpressions"]
        assert selector["values"] == ["a", "2026"]


def test_values_for_many_clusters_reach_the_operator_as_text():
    values = """
installationName: 20261225
maxConcurrentRollouts: 3
clusterDefaults:
  backup:
    url: s3://b/{installation}/{namespace}/{name}
    keySecretRef: null
    env: [{name: AWS_ALLOW_HTTP, value: true}, {name: A, value: '$(POD_NAME) "{{ b }}"'}]
    podMetadata: {labels: {azure.workload.identity/use: true}}
  resources: {requests: {cpu: 0.5}}
  monitoring: {enabled: false, labels: {cost: 20261225}}
"""
    for chart in CHART, OLDEST_REUSED:
        added = {name: value for name, value in variables(render(values, chart=chart)).items() if name not in variables(DEFAULT)}
        assert json.loads(added.pop("RAFTERY_CLUSTER_DEFAULTS")) == {
            "backup": {
                "url": "s3://b/{installation}/{namespace}/{name}",
                "env": [{"name": "AWS_ALLOW_HTTP", "value": "true"}, {"name": "A", "value": '$$(POD_NAME) "{{ b }}"'}],
                "podMetadata": {"labels": {"azure.workload.identity/use": "true"}},
            },
            "resources": {"requests": {"cpu": "0.5"}},
            "monitoring": {"enabled": False, "labels": {"cost": "20261225"}},
        }
        assert added == {"RAFTERY_INSTALLATION_NAME": "20261225", "RAFTERY_MAX_CONCURRENT_ROLLOUTS": "3"}


def test_the_example_values_restore_backups_and_share_a_mongodb():
    values = (HERE / "../../examples/chart/many-clusters.yaml").read_text() + "  bootstrap: {backup: {ifMissing: Fail}}\n"
    for chart in CHART, OLDEST_REUSED:
        defaults = json.loads(variables(render(values, chart=chart))["RAFTERY_CLUSTER_DEFAULTS"])
        assert defaults["bootstrap"] == {"backup": {"ifMissing": "Fail"}}
        assert defaults["ledger"] == {"mongodb": {"uriSecretRef": {"name": "ledger-mongodb"}}, "retention": "30d"}


def test_numeric_tags_keep_their_digits():
    objects = render("image: {tag: 20261225}\nmongodb: {image: {tag: 8}}", "--set=nodeImage.tag=20261226")
    assert [image.split(":")[1] for image in images(objects)] == ["20261225", "20261226", "8"]


def test_the_global_registry_replaces_only_the_host():
    objects = render("""
global: {imageRegistry: "m.example:5000/cache/"}
image: {repository: ""}
nodeImage: {repository: "m.example:5000/cache/node"}
mongodb: {image: {repository: percona/mongodb, tag: a}}
""")
    paths = f"raftery-operator:{VERSION}", f"node:{VERSION}", "percona/mongodb:a"
    assert images(objects) == [f"m.example:5000/cache/{path}" for path in paths]


def test_a_dependency_takes_its_switch_an_alias_and_globals():
    dependency = "{name: raftery, version: '*', alias: kv, condition: kv.enabled}"
    assert with_parent(dependency, "kv: {enabled: false}") == {}
    objects = with_parent(dependency, """
global: {imageRegistry: m.example, imagePullSecrets: [a, {name: b}], foreign: 1}
kv: {enabled: true, imagePullSecrets: [{name: b}, c]}
""")
    assert objects.keys() == DEFAULT.keys()
    assert_same_installation(objects)
    paths = ["team/raftery-operator", "team/raftery-node", "library/mongo"]
    assert [image.split(":")[0] for image in images(objects)] == [f"m.example/{path}" for path in paths]
    assert pod(objects)["spec"]["imagePullSecrets"] == [{"name": name} for name in "abc"]
    assert variables(objects)["RAFTERY_IMAGE_PULL_SECRETS"] == "a,b"


def test_versions_of_flux_give_valid_labels():
    # The second label is cut right after a dot.
    for suffix in "+0123456789ab", "+".ljust(62 - len(f"raftery-{VERSION}"), "a") + ".1":
        text = (CHART / "Chart.yaml").read_text().replace(f"\nversion: {VERSION}", f"\nversion: {VERSION}{suffix}")
        for each in metadata(render(chart=directory({"Chart.yaml": text}, copy_of=CHART))):
            assert each["labels"]["helm.sh/chart"] == f"raftery-{VERSION}_{suffix[1:].removesuffix('.1')}"


def test_mistakes_are_refused_by_name():
    for values, message in (
        ("image: {tag: 1.10}", "Put the tag in quotes"),
        ("serviceAccount: {create: false}", "serviceAccount.name must"),
        ("extraEnv: [{name: POD_NAMESPACE, value: a}]", "must not contain POD_NAMESPACE"),
        ("metrics: {podMonitor: {enabled: true}}", "needs metrics.tlsSecretName"),
        ("{monitoring: {enabled: true}, metrics: {onProbePort: false}}", "needs metrics.tlsSecretName or"),
        ("monitoring: {enabled: true, rules: {skip: [RafterySlow]}}", "there is no alert RafterySlow"),
        ("monitoring: {manualURL: 'https://a/{{ b }}'}", "manualURL"),
        ("monitoring: {prometheusNamespace: 'a,b'}", "prometheusNamespace"),
        ("clusterDefaults: {backup: {url: 's3://b/{namespace}-{name}'}}", "must have the path segments"),
        ("clusterDefaults: {backup: {url: 's3://b/{team}/{namespace}/{name}'}}", "unknown placeholder {team}"),
        ("clusterDefaults: {backup: {url: 's3://b/{installation}/{namespace}/{name}'}}", "set installationName"),
        ("clusterDefaults: {backup: {url: 'file:///backup/{namespace}/{name}'}}", "volumeClaimName must be set"),
        ("clusterDefaults: {backup: {keySecretRef: {name: a, namespace: b}}}", "keySecretRef"),
        ("clusterDefaults: {storage: {size: 1Gi}}", "size"),
        ("clusterDefaults: {bootstrap: {backup: {}}}", "ifMissing"),
        ("clusterDefaults: {ledger: {retention: 30d}}", "needs mongodb.uriSecretRef.name"),
        ("clusterDefaults: {ledger: {mongodb: {managed: {}}}}", "managed"),
        ("clusterDefaults: {resources: {limits: {memory: 1GB}}}", "memory"),
        ("maxConcurrentRollouts: -1", "maxConcurrentRollouts"),
        ("image: ''", "image"),
        ("watchNamespace: a", "watchNamespace"),
    ):
        assert_refused(message, values)


def test_kustomize_changes_namespace_labels_and_images():
    guide = (HERE / "../../charts/raftery/README.md").read_text()
    files = {name: text for text, name in re.findall(r"```yaml\n(# (\S+\.yaml)\n.*?)```", guide, re.DOTALL)}
    objects = kustomize(directory(files | {"install.yaml": (RELEASE / "install.yaml").read_text()
                                           .replace("r.example/", "registry.example/")}))
    assert "Namespace/operators" in objects
    for each in objects.values():
        assert each["metadata"].get("namespace", "operators") == "operators"
        assert all(subject.get("namespace", "operators") == "operators" for subject in each.get("subjects", []))
    for each in metadata(objects):
        assert each["labels"]["team"] == "platform" and "helm.sh/chart" not in each["labels"]
    assert all(image.startswith("mirror.example/") for image in images(objects)), images(objects)


def test_kustomize_inflates_the_chart():
    # Before 5.8.1, Kustomize calls Helm with a flag that Helm 4 doesn't have.
    if run(HELM, "version", "--short").startswith("v3"):
        chart = "{name: raftery, releaseName: shop, namespace: ops, kubeVersion: 1.30.0}"
        path = directory({"kustomization.yaml": f"helmCharts: [{chart}]"})
        shutil.copytree(CHART, path / "charts/raftery")
        assert kustomize(path) == DEFAULT


TESTS = [test for name, test in globals().items() if name.startswith("test_")]
with ThreadPoolExecutor(os.cpu_count()) as pool:
    for outcome in [pool.submit(test) for test in TESTS]:
        outcome.result()
print(f"the chart passes its tests with {HELM}")
