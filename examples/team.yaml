# A team gets access to a shared cluster with a RaftUser. See docs/guides/teams.md.
#
# The platform team owns the RaftCluster, and admits a namespace with:
#   kubectl label namespace NAMESPACE example.com/store=teams
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: teams
spec:
  replicas: 3
  quotas:
  - {name: teams, prefix: /teams/, each: true, size: 100Mi, keys: 100000}
  auth:
    raftUsers:
      prefix: /teams/{namespace}/
      namespaceSelector:
        matchLabels: {example.com/store: teams}
---
# The team applies this object and the Deployment in its own namespace. The user may read and write all keys below
# /teams/NAMESPACE/. The operator writes the Secret "app".
apiVersion: raftery.dev/v1alpha1
kind: RaftUser
metadata:
  name: app
spec:
  clusterRef:
    name: teams
    # namespace: platform    # if the RaftCluster is in another namespace
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      containers:
      - name: app
        image: registry.example/app
        env:
        - name: PREFIX
          valueFrom:
            secretKeyRef: {name: app, key: prefix}
        - name: ETCDCTL_ENDPOINTS
          valueFrom:
            secretKeyRef: {name: app, key: endpoints}
        - {name: ETCDCTL_CACERT, value: /etc/etcd/ca.crt}
        - {name: ETCDCTL_CERT, value: /etc/etcd/tls.crt}
        - {name: ETCDCTL_KEY, value: /etc/etcd/tls.key}
        volumeMounts:
        - {name: etcd, mountPath: /etc/etcd, readOnly: true}    # no subPath: such mounts are never updated
      volumes:
      - name: etcd
        secret: {secretName: app}
