#!/bin/bash
# Lints the chart with Helm 3 and 4, checks that its README describes exactly the values that exist, and tests what
# it renders.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
chart=$ROOT/charts/raftery
images=(--values "$RAFTERY_DEVCLUSTER/values.yaml")

# Prints the path of each value. Kubernetes' own structures count as one value.
values() {
  awk -F : '/^ *[a-zA-Z0-9]+:/ {
    depth = (match($1, /[^ ]/) - 1) / 2
    path[depth] = (depth ? path[depth - 1] "." : "") substr($1, RSTART)
    if (path[0] ~ /^(resources|podSecurityContext|securityContext|livenessProbe|readinessProbe)$/) print path[0]
    else if ($2 != "") print path[depth]
  }' "$chart/values.yaml"
}

described() { sed -n '/^## Values$/,/^## Upgrade/ s/^| `\([^`]*\)`.*/\1/p' "$chart/README.md"; }

# For the Kustomize in it.
kubectl=$(command -v kubectl) || kubectl=$("$ROOT/hack/tools/conda.sh" kubernetes)/kubectl
provide python

for version in helm3 helm; do
  helm=$("$ROOT/hack/tools/conda.sh" $version)/helm
  "$helm" lint --strict "$chart" "${images[@]}"
  "$helm" lint --strict "$chart" "${images[@]}" --set 'watchNamespaces={a,b},example.enabled=true,crds.install=false,replicas=1' \
    --set metrics.tlsSecretName=metrics,monitoring.enabled=true
  [[ $("$helm" template "$chart" --kube-version 1.30.0 2>&1) == *"image.repository is not set"* ]] ||
    die "without an image repository, the chart must fail and name the missing value"
  HELM=$helm KUBECTL=$kubectl python3 -B "$ROOT/hack/chart/test.py"
done
diff <(values | sort -u) <(described | sort) || die "values.yaml (<) and README.md (>) in $chart list different values"
