apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
# The machine's subtree of the host's cgroups. Version 1 still works.
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupRoot: @CGROUP@
cgroupsPerQOS: true
enforceNodeAllocatable: []
failSwapOn: false
oomScoreAdj: 0
# Nobody outside the namespaces can reach kubelet.
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: ["@ADVERTISED_IP@"]
clusterDomain: cluster.local
resolvConf: @STATE@/resolv.conf
# By default, this is created in the host's /usr.
volumePluginDir: /var/lib/kubelet/volume-plugins
# Detect a lost node within 8 s. Kubernetes' default is 40 s to 50 s.
nodeStatusUpdateFrequency: 2s
nodeLeaseDurationSeconds: 8
# Update mounted Secrets and ConfigMaps after about 3 s instead of a minute.
syncFrequency: 3s
# Tests kill containers on purpose, so restart them after at most 10 s instead of 5 min.
crashLoopBackOff: {maxContainerRestartPeriod: 10s}
featureGates: {KubeletCrashLoopBackOffMax: true}
# Never collect images or evict pods because of a full disk: images can't be pulled again.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: "100Mi"}
