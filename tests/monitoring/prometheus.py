"""A real Prometheus, configured from PodMonitors and a PrometheusRule as the Prometheus Operator would do it."""

import base64
import json
import math
import re
import time
import urllib.error
import urllib.parse
import urllib.request

from machine import wait_for

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def discovered(namespace, pod, labels, port, address):
    """Returns a port of a pod as Prometheus' discovery for Kubernetes describes it."""
    meta = {"namespace": namespace, "pod_name": pod, "pod_container_port_name": port}
    meta |= {"pod_label_" + re.sub(r"\W", "_", key): value for key, value in labels.items()}
    return {"targets": [address], "labels": {f"__meta_kubernetes_{key}": value for key, value in meta.items()}}


def scrape_configs(monitor, targets, secret_file):
    namespace, name = monitor["metadata"]["namespace"], monitor["metadata"]["name"]
    for index, endpoint in enumerate(monitor["spec"]["podMetricsEndpoints"]):
        kept = {"namespace": namespace, "pod_container_port_name": endpoint["port"]}
        kept |= {"pod_label_" + re.sub(r"\W", "_", key): value for key, value in monitor["spec"]["selector"]["matchLabels"].items()}
        rules = [{"action": "keep", "source_labels": [f"__meta_kubernetes_{key}"], "regex": value} for key, value in kept.items()]
        rules += [
            {"source_labels": ["__meta_kubernetes_namespace"], "target_label": "namespace"},
            {"source_labels": ["__meta_kubernetes_pod_name"], "target_label": "pod"},
            {"target_label": "job", "replacement": f"{namespace}/{name}"},
        ]
        for rule in endpoint["relabelings"]:
            rules.append({re.sub("L", "_l", key): value for key, value in rule.items()})
        config = {
            "job_name": f"podMonitor/{namespace}/{name}/{index}",
            "scheme": endpoint.get("scheme", "http"),
            "static_configs": targets,
            "relabel_configs": rules,
        }
        if tls := endpoint.get("tlsConfig"):
            config["tls_config"] = {
                "server_name": tls["serverName"],
                "ca_file": secret_file(namespace, **tls["ca"]["secret"]),
                "cert_file": secret_file(namespace, **tls["cert"]["secret"]),
                "key_file": secret_file(namespace, **tls["keySecret"]),
            }
        yield config


class Prometheus:
    def __init__(self, machine, program, get, targets):
        """`get` reads objects from Kubernetes. `targets` are results of `discovered`."""
        def secret_file(namespace, name, key):
            path = machine.work / f"{namespace}-{name}-{key}"
            path.write_bytes(base64.b64decode(get("secret", name, "-n", namespace)["data"][key]))
            return str(path)

        selected = "--all-namespaces", "--selector=release=prometheus"
        (rule,) = get("prometheusrules", *selected)["items"]
        self.rules = [each for group in rule["spec"]["groups"] for each in group["rules"]]
        (machine.work / "rules.json").write_text(json.dumps(rule["spec"]))
        monitors = get("podmonitors", *selected)["items"]
        (machine.work / "prometheus.json").write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.json"],
            "scrape_configs": [config for each in monitors for config in scrape_configs(each, targets, secret_file)],
        }))
        self.address, self.began = machine.address(), time.time()
        machine.start("prometheus", program, "--config.file=prometheus.json", f"--web.listen-address={self.address}")
        wait_for("Prometheus", lambda: DIRECT.open(f"http://{self.address}/-/ready", timeout=30).status == 200)

    def ask(self, path, **parameters):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with DIRECT.open(url, timeout=30) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{path} {parameters}: {error.read()}") from error

    def now(self, query):
        """Returns the labels of the series that a query has now."""
        return [series["metric"] for series in self.ask("query", query=query)["result"]]

    def has_data(self, query):
        """Returns whether a query had a finite value at any time."""
        result = self.ask("query_range", query=query, start=self.began, end=time.time(), step=1)["result"]
        return any(math.isfinite(float(value)) for series in result for _, value in series["values"])

    def alerts(self, state):
        return [alert for alert in self.ask("alerts")["alerts"] if alert["state"] in state]
