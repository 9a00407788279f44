"""A real Prometheus scrapes a real cluster, its backup and the operator, under load and faults.

Helm installs the chart into a real API server, and the operator runs with the chart's variables and roles. There is no
kubelet: the members and the backup run as processes, with the labels and port names of the operator's pod templates.
With RAFTERY_SOAK=1, the faults last until their alerts fire. scrape.sh provides the programs.
"""

import itertools
import json
import os
import re
import signal
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from machine import HOST, Machine, wait_for
from prometheus import Prometheus, discovered

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
IS_SOAK = os.environ.get("RAFTERY_SOAK") == "1"
MEMBERS = "demo-0", "demo-1", "demo-2"
# No job but that of the members may get "etcd" from these names.
OPERATORS, SHOP = "etcd-operators", "etcd-shop"
JOB = f"etcd/{SHOP}/demo"
QUOTA_BYTES = 8 << 20
TLS = "--cacert=ca.crt", "--cert=client.crt", "--key=client.key"

# Each metric and label that etcd's alerts and dashboard use.
ETCD_QUERIES = [
    "up{JOB} == 0",
    "etcd_server_has_leader{JOB} == 1",
    "etcd_server_is_leader{JOB} == 1",
    "increase(etcd_server_leader_changes_seen_total{JOB}[10s]) > 0",
    "etcd_server_proposals_failed_total{JOB}",
    "etcd_server_proposals_pending{JOB}",
    "etcd_server_proposals_committed_total{JOB} > 0",
    "etcd_server_proposals_applied_total{JOB} > 0",
    "etcd_server_slow_apply_total{JOB}",
    "etcd_mvcc_db_total_size_in_bytes{JOB} / etcd_server_quota_backend_bytes{JOB} > 0",
    "etcd_mvcc_db_total_size_in_use_in_bytes{JOB} / etcd_mvcc_db_total_size_in_bytes{JOB} > 0",
    "process_resident_memory_bytes{JOB} > 0",
    'rate(grpc_server_started_total{JOB, grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put"}[10s]) > 0',
    'rate(grpc_server_handled_total{JOB, grpc_type="unary", grpc_method="Range", grpc_code="OK"}[10s]) > 0',
    'rate(grpc_server_handled_total{JOB, grpc_method="Range", grpc_code="OutOfRange"}[10s]) > 0',
    'grpc_server_handled_total{JOB, grpc_service="etcdserverpb.KV", grpc_method="Put", grpc_code="Unavailable"}',
    *(
        f'sum(grpc_server_started_total{{JOB, grpc_type="bidi_stream", grpc_service="etcdserverpb.{service}"}})'
        f' > sum(grpc_server_handled_total{{JOB, grpc_type="bidi_stream", grpc_service="etcdserverpb.{service}"}})'
        for service in ("Watch", "Lease")
    ),
    *(
        f"histogram_quantile(0.99, rate({name}_seconds_bucket{{JOB{labels}}}[10s])) > 0"
        for name, labels in (
            ("grpc_server_handling", ', grpc_type="unary", grpc_service="etcdserverpb.KV", grpc_method="Put"'),
            ("etcd_disk_wal_fsync_duration", ""),
            ("etcd_disk_backend_commit_duration", ""),
            ("etcd_network_peer_round_trip_time", ', To=~"[1-9a-f][0-9a-f]*"'),
        )
    ),
    'rate(etcd_network_peer_sent_failures_total{JOB, To=~"[1-9a-f][0-9a-f]*"}[10s]) > 0',
    'rate(etcd_network_peer_sent_bytes_total{JOB, To=~"[1-9a-f][0-9a-f]*"}[10s]) > 0',
    'rate(etcd_network_peer_received_bytes_total{JOB, From=~"[1-9a-f][0-9a-f]*"}[10s]) > 0',
    "rate(etcd_network_client_grpc_sent_bytes_total{JOB}[10s]) > 0",
    "rate(etcd_network_client_grpc_received_bytes_total{JOB}[10s]) > 0",
]


class Kubernetes:
    def __init__(self, machine):
        self.machine, self.address = machine, machine.address()
        store, peer = f"http://{machine.address()}", f"http://{machine.address()}"
        machine.start(
            "store", "raftery-node", "--data-dir=store", f"--listen-client-urls={store}", f"--advertise-client-urls={store}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}",
        )
        machine.start(
            "apiserver", "kube-apiserver", f"--etcd-servers={store}", f"--bind-address={HOST}", f"--advertise-address={HOST}",
            f"--secure-port={self.address.split(':')[1]}", "--permit-address-sharing", "--endpoint-reconciler-type=none",
            "--tls-cert-file=server.crt", "--tls-private-key-file=server.key", "--client-ca-file=ca.crt",
            "--service-account-issuer=https://issuer.invalid", "--service-account-key-file=server.crt",
            "--service-account-signing-key-file=server.key", "--authorization-mode=RBAC", "--service-cluster-ip-range=192.0.2.0/24",
        )
        user = {"client-certificate": "admin.crt", "client-key": "admin.key"}
        machine.environment["KUBECONFIG"] = self.kubeconfig("admin", user)
        wait_for("the API server", lambda: machine.attempt("kubectl", "get", "--raw=/readyz").returncode == 0)

    def kubeconfig(self, name, user):
        path = self.machine.work / f"{name}.kubeconfig"
        cluster = {"server": f"https://{self.address}", "certificate-authority": str(self.machine.work / "ca.crt")}
        path.write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": cluster}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": name, "namespace": OPERATORS}}],
            "users": [{"name": name, "user": user}],
            "current-context": "test",
        }))
        return str(path)

    def kubectl(self, *arguments, stdin=""):
        return self.machine.run("kubectl", *arguments, stdin=stdin)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", *arguments, "--output=json"))

    def install_chart(self):
        self.machine.run(
            "helm", "upgrade", "--install", "raftery", ROOT / "charts/raftery", f"--namespace={OPERATORS}", "--create-namespace",
            f"--values={ROOT / 'hack/devcluster/values.yaml'}", "--set=monitoring.enabled=true,monitoring.labels.release=prometheus",
        )

    def start_operator(self):
        """Runs the container of the chart's Deployment as a process. Returns it as a target."""
        pod = self.get("deployment", "raftery-operator")["spec"]["template"]
        (container,) = pod["spec"]["containers"]
        token = self.kubectl("create", "token", pod["spec"]["serviceAccountName"]).strip()
        variables = {each["name"]: each["value"] for each in container["env"] if "value" in each}
        variables["KUBECONFIG"] = self.kubeconfig("operator", {"token": token})
        address = self.machine.address()
        flags = f"--http-address={address}", f"--metrics-address={HOST}:0"
        self.machine.start("operator", "raftery-operator", *container["args"], *flags, variables=variables)
        return discovered(OPERATORS, "operator", pod["metadata"]["labels"], container["ports"][0]["name"], address)

    def create_cluster(self, name, spec):
        cluster = {"apiVersion": "raftery.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": name}, "spec": spec}
        self.kubectl("create", "-n", SHOP, "--filename=-", stdin=json.dumps(cluster))

    def edit(self, spec):
        self.kubectl("patch", "raftcluster", "demo", "-n", SHOP, "--type=merge", "--patch", json.dumps({"spec": spec}))

    def await_monitoring(self, expected):
        def has_reason():
            conditions = self.get("raftcluster", "demo", "-n", SHOP).get("status", {}).get("conditions", [])
            reasons = {each["type"]: each["reason"] for each in conditions}
            return reasons.get("MonitoringReady") == expected and reasons
        return wait_for(f"MonitoringReady to be {expected}", has_reason)


class Cluster:
    def __init__(self, machine):
        self.machine = machine
        self.ports = {name: {port: machine.address() for port in ("client", "peer", "metrics")} for name in MEMBERS}
        self.endpoints = ",".join(f"https://{ports['client']}" for ports in self.ports.values())
        # Nothing listens there, so the export fails.
        (machine.work / "mongodb").write_text(f"mongodb://{machine.address()}")
        for name in MEMBERS:
            self.start(name)
        wait_for("the first write", lambda: self.etcdctl("put", "first", "1").returncode == 0)
        quota = "raftery", "quota", "set", "keys", "--prefix=key", "--keys=1000", f"--endpoints={self.endpoints}", *TLS
        wait_for("a quota", lambda: machine.attempt(*quota).returncode == 0)
        self.backup = machine.address()
        variables = {"ETCDCTL_CACERT": "ca.crt", "ETCDCTL_CERT": "client.crt", "ETCDCTL_KEY": "client.key"}
        machine.start(
            "backup", "raftery", "backup", "run", "./backup", "--interval=1s", "--keep-trying", f"--listen={self.backup}",
            variables=variables | {"ETCDCTL_ENDPOINTS": self.endpoints},
        )

    def start(self, name):
        client, peer, metrics = self.ports[name].values()
        self.machine.start(
            name, "raftery-node", f"--name={name}", f"--data-dir={name}", f"--quota-backend-bytes={QUOTA_BYTES}",
            f"--listen-client-urls=https://{client}", f"--advertise-client-urls=https://{client}",
            f"--listen-peer-urls=http://{peer}", f"--initial-advertise-peer-urls=http://{peer}",
            "--initial-cluster=" + ",".join(f"{each}=http://{ports['peer']}" for each, ports in self.ports.items()),
            f"--listen-metrics-urls=https://{metrics}", "--cert-file=server.crt", "--key-file=server.key",
            "--trusted-ca-file=ca.crt", "--ledger-mongodb-uri-file=mongodb", "--segment-bytes=1048576",
        )

    def etcdctl(self, *arguments, stdin=""):
        return self.machine.attempt("etcdctl", f"--endpoints={self.endpoints}", *TLS, *arguments, stdin=stdin)

    @contextmanager
    def load(self):
        """Clients watch, keep a lease alive, write, read, and ask for a revision that doesn't exist."""
        etcdctl = "etcdctl", f"--endpoints={self.endpoints}", *TLS
        lease = wait_for("a lease", lambda: self.etcdctl("lease", "grant", "60").stdout).split()[1]
        self.machine.start("lease", *etcdctl, "lease", "keep-alive", lease)
        self.machine.start("watch", *etcdctl, "watch", "--prefix", "key")
        done = threading.Event()

        def work():
            for count in itertools.count():
                for request in ("put", f"key{count % 50}", "value"), ("get", "--prefix", "key"), ("get", "key", "--rev=999999999"):
                    if done.wait(1 if IS_SOAK else 0.1):
                        return
                    self.etcdctl(*request, "--command-timeout=1s", "--dial-timeout=1s")

        thread = threading.Thread(target=work)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()


def install(machine, kubernetes):
    """Installs the chart before the CRDs of the Prometheus Operator. Returns the operator as a target."""
    kubernetes.install_chart()
    operator = kubernetes.start_operator()
    kubernetes.kubectl("create", "namespace", SHOP)
    for name in "server", "monitoring":
        files = f"--from-file=tls.crt={name}.crt", f"--from-file=tls.key={name}.key", "--from-file=ca.crt"
        kubernetes.kubectl("create", "secret", "generic", name, "-n", SHOP, *files)
    kubernetes.kubectl("wait", "--for=condition=Established", "crd/raftclusters.raftery.dev")
    kubernetes.create_cluster("invalid", {"version": "999.0.0"})
    kubernetes.create_cluster("demo", {
        "tls": {"serverSecretRef": {"name": "server"}, "clientCASecretRef": {"name": "server"}},
        "monitoring": {"clientSecretRef": {"name": "monitoring"}},
        "backup": {"url": "file:///backup/demo", "volumeClaimName": "backup", "clientSecretRef": {"name": "monitoring"}},
        "ledger": {"mongodb": {"uriSecretRef": {"name": "missing"}}},
    })
    assert kubernetes.await_monitoring("CRDMissing")["Stalled"] == "NotStalled"
    kubernetes.kubectl("create", f"--filename={HERE / 'crds.yaml'}")
    kubernetes.kubectl("wait", "--for=condition=Established", f"--filename={HERE / 'crds.yaml'}")
    wait_for("the new kinds", lambda: machine.run("kubectl", "api-resources").count("monitoring.coreos.com/v1") == 2)
    if not IS_SOAK:
        # The operator looks again after a minute, or after any edit.
        kubernetes.edit({"monitoring": {"labels": {"edited": "true"}}})
    kubernetes.install_chart()
    kubernetes.await_monitoring("PodMonitorWritten")
    return operator


def targets(kubernetes, cluster):
    pod = kubernetes.get("statefulset", "demo", "-n", SHOP)["spec"]["template"]
    (port,) = (each["name"] for each in pod["spec"]["containers"][0]["ports"] if each["containerPort"] == 2383)
    labels = pod["metadata"]["labels"]
    members = [discovered(SHOP, name, labels, port, ports["metrics"]) for name, ports in cluster.ports.items()]
    # The operator creates the backup's Deployment only once it sees members.
    return [*members, discovered(SHOP, "demo-backup", labels | {"raftery.dev/component": "backup"}, "metrics", cluster.backup)]


def any_reason(match):
    """These clusters don't have each fault, so the reason that an alert asks for is looked up in the operator."""
    source = "".join(path.read_text() for path in (ROOT / "operator").rglob("*.rs") if "_test" not in path.name)
    assert all(f'"{reason}"' in source for reason in match[1].split("|")), match[0]
    return 'reason!=""'


def queries(kubernetes, prometheus):
    dashboard = json.loads(kubernetes.get("configmap", "raftery-operator-dashboard")["data"]["raftery.json"])
    ours = {target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            ours.add(f'{series[:-1]}, {label}="${variable["name"]}"}}')
    for rule in prometheus.rules:
        selectors = re.findall(r"\b(?:up|(?:raftery|etcd)_\w+)\b(?:\{.*?\})?", rule["expr"])
        assert selectors, rule
        ours.update(re.sub(r'reason=~?"(.*?)"', any_reason, selector) for selector in selectors)
    values = {"$namespace": SHOP, "$raftcluster": "demo", "$__rate_interval": "10s", "JOB": 'job=~".*etcd.*"'}
    return {re.sub(r"\$\w+|JOB", lambda match: values[match[0]], query) for query in (*ours, *ETCD_QUERIES)}


def leader(prometheus):
    return wait_for("one leader", lambda: prometheus.now(
        "etcd_server_is_leader == 1 and on () sum(etcd_server_is_leader) == 1"
    ))[0]["instance"]


def await_members(prometheus):
    wait_for("three members", lambda: prometheus.now("sum(raftery_caught_up * etcd_server_has_leader) == 3"))


def kill_the_leader(machine, cluster, prometheus):
    name = leader(prometheus)
    machine.stop(name)
    wait_for("a new leader", lambda: prometheus.now(f'etcd_server_is_leader{{instance!="{name}"}} == 1'))
    wait_for("the pending alert", lambda: prometheus.now(f'ALERTS{{alertname="RafteryMemberDown", instance="{name}"}}'))
    cluster.start(name)
    await_members(prometheus)


def await_alert(prometheus, name, began=None, **labels):
    def find():
        firing = prometheus.alerts({"firing"})
        wanted = {"alertname": name, "namespace": SHOP, "raftcluster": "demo"} | labels
        return [alert for alert in firing if alert["labels"].items() >= wanted.items()]
    (alert,) = wait_for(name, find, seconds=600)
    delay = f" {time.monotonic() - began:.0f} s after its fault" if began else ""
    print(f"figure: {name} fires{delay}: {alert['annotations']['description']}", flush=True)


def soak(machine, cluster, prometheus):
    for name in MEMBERS:
        machine.stop(name, signal.SIGTERM)
        wait_for("the gap", lambda name=name: prometheus.now(f'up{{instance="{name}"}} == 0'))
        cluster.start(name)
        await_members(prometheus)
    assert not prometheus.has_data('ALERTS{alertstate="firing", raftcluster="demo"}'), "an alert fired in a rollout"

    slow, other = sorted(set(MEMBERS) - {leader(prometheus)})
    began, done = time.monotonic(), threading.Event()

    def stutter():
        while not done.wait(0.2):
            with machine.frozen(slow):
                time.sleep(0.4)

    thread = threading.Thread(target=stutter)
    thread.start()
    try:
        # Each write has a new key, because the leader would compact old values. A refused large write raises no alarm yet.
        keys = (f"large{number}" for number in itertools.count())
        for size in 1 << 20, 1 << 14:
            while "database space exceeded" not in cluster.etcdctl("put", next(keys), stdin="x" * size).stderr:
                assert time.monotonic() - began < 240, "the quota is never reached"
        await_alert(prometheus, "RafteryNoSpace")
        await_alert(prometheus, "RafteryMemberSlow", began, instance=slow)
    finally:
        done.set()
        thread.join()
    await_alert(prometheus, "RafteryStalled", raftcluster="invalid")
    began = time.monotonic()
    for name in slow, other:
        machine.stop(name)
    await_alert(prometheus, "RafteryNoLeader", began)
    for name in slow, other:
        cluster.start(name)
    wait_for("the end of RafteryNoLeader", lambda: not prometheus.now('ALERTS{alertname="RafteryNoLeader"}'))


def main(machine, program):
    machine.certify("ca", "/CN=ca")
    machine.certify("server", "/CN=server", f"DNS:*.kv.example,IP:{HOST}")
    machine.certify("admin", "/CN=admin/O=system:masters")
    machine.certify("client", "/CN=client")
    machine.certify("monitoring", "/CN=raftery:monitoring")
    kubernetes = Kubernetes(machine)
    operator = install(machine, kubernetes)
    cluster = Cluster(machine)
    prometheus = Prometheus(machine, program, kubernetes.get, [operator, *targets(kubernetes, cluster)])
    with cluster.load():
        scraped = wait_for("five targets", lambda: prometheus.now("up == 1 and on () sum(up) == 5"))
        jobs = dict.fromkeys(MEMBERS, JOB) | {"demo-backup": "raftery-backup", "operator": "raftery-operator"}
        assert sorted((each["pod"], each["job"]) for each in prometheus.now("up")) == sorted(jobs.items()), scraped
        kill_the_leader(machine, cluster, prometheus)
        empty = queries(kubernetes, prometheus)
        count, deadline = len(empty), time.monotonic() + 60
        while empty := {query for query in empty if not prometheus.has_data(query)}:
            assert time.monotonic() < deadline, "these queries return no data:\n" + "\n".join(sorted(empty))
            time.sleep(1)
        print(f"figure: {count} queries return data", flush=True)
        if IS_SOAK:
            soak(machine, cluster, prometheus)
    rules = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]
    assert [rule["health"] for rule in rules] == ["ok"] * len(prometheus.rules), rules
    for alert in prometheus.alerts({"pending", "firing"}):
        assert not re.search("<no value>|error expanding", json.dumps(alert)), alert

    kubernetes.kubectl("delete", "raftcluster", "invalid", "-n", SHOP)
    wait_for("the end of its conditions", lambda: not prometheus.now('raftery_operator_cluster_condition{raftcluster="invalid"}'))
    template = kubernetes.get("statefulset", "demo", "-n", SHOP)["spec"]["template"]
    kubernetes.edit({"monitoring": {"enabled": False}})
    kubernetes.await_monitoring(None)
    assert not kubernetes.get("podmonitors", "-n", SHOP)["items"]
    assert kubernetes.get("statefulset", "demo", "-n", SHOP)["spec"]["template"] == template


if __name__ == "__main__":
    with Machine() as this:
        main(this, sys.argv[1])
