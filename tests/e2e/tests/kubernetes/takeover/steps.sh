# shellcheck shell=sh disable=SC2154
# The changelog's steps for a cluster of the build e2a9e84. `name` is that of the RaftCluster.
old=app.kubernetes.io/name=raftery,app.kubernetes.io/instance=$name

# 1. Say who may connect. These values keep plaintext for the pods of all namespaces.
kubectl patch raftcluster "$name" --type=merge --patch='{"spec": {"clientAccess": "Plaintext", "plainMetrics": true,
  "network": {"clients": [{"namespaceSelector": {}}], "monitoring": [{"namespaceSelector": {}}]}}}'

# 2. Give the objects the current labels.
kubectl annotate pvc --selector="$old" raftery.dev/taken-over-from=e2a9e84
for component in node mongodb; do
  kubectl label statefulsets,pvc,services,secrets,pdb --selector="$old,app.kubernetes.io/component=$component" \
    raftery.dev/cluster="$name" raftery.dev/component=$component
done

# 3. Only with a managed MongoDB: keep its image and its password, and stop it.
image=$(kubectl get statefulset "$name-mongodb" --output='jsonpath={.spec.template.spec.containers[0].image}')
kubectl annotate pvc "$name-mongodb" raftery.dev/mongodb-image="$image"
script=$(printf 'db.getSiblingDB("admin").runCommand({"ping":"1"});' | base64)
kubectl patch secret "$name-mongodb" --type=json --patch='[
  {"op": "copy", "from": "/data/password", "path": "/data/root-password"},
  {"op": "add", "path": "/data/create-user.js", "value": "'"$script"'"}]'
kubectl delete statefulset "$name-mongodb" --cascade=foreground

# 4. Stop the members. The operator starts new ones on the same volumes.
kubectl delete statefulset "$name" --cascade=foreground
