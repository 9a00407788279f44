apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: iptables
clientConnection: {kubeconfig: "@USERS@/kube-proxy"}
clusterCIDR: "@PODS@"
# Zeros leave the kernel's connection tracking unchanged, because it belongs to the host.
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
