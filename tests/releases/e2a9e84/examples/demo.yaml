# What `make demo` applies. A real cluster waits longer before it replaces a member: the default
# of unresponsiveAfter is 5m, and of maxReplacementsPerHour 2.
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: demo
spec:
  replicas: 3
  storage:
    size: 1Gi
    whenDeleted: Delete
  raft:
    heartbeatInterval: 100ms
    electionTimeout: 1s
  behaviour:
    window: 1s
  healing:
    unresponsiveAfter: 10s
    maxReplacementsPerHour: 100
  ledger:
    mongodb:
      managed:
        storage:
          size: 1Gi
