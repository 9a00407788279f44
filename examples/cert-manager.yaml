# cert-manager issues the certificates of the client port. Members load renewed ones without a restart.
# The DNS names below assume the namespace `default`.
#
# The operator still issues the peer certificates, one for each member. spec.tls.peerSecretRef can replace them, but
# all members then share one certificate and cannot tell each other apart.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: certified-self-signed
spec:
  selfSigned: {}
---
# Without spec.auth, every client certificate from this CA gives access to all data. Use the CA for nothing else.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: certified-root
spec:
  secretName: certified-root
  isCA: true
  commonName: certified-root
  duration: 87600h
  privateKey: {rotationPolicy: Never}
  issuerRef: {name: certified-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: certified-root
spec:
  ca: {secretName: certified-root}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: certified-server
spec:
  secretName: certified-server
  commonName: certified-server
  dnsNames:
  - certified-client
  - certified-client.default.svc
  - "*.certified-peers.default.svc"
  usages: [digital signature, server auth]
  issuerRef: {name: certified-root}
---
# An application mounts this Secret, and connects to https://certified-client.default.svc:2379.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: certified-app
spec:
  secretName: certified-app
  commonName: app
  usages: [digital signature, client auth]
  issuerRef: {name: certified-root}
---
# The operator can't issue from this CA, so Prometheus needs a certificate too. With this name, it reads no keys.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: certified-prometheus
spec:
  secretName: certified-prometheus
  commonName: raftery:monitoring
  usages: [digital signature, client auth]
  issuerRef: {name: certified-root}
---
apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: certified
spec:
  replicas: 3
  monitoring:
    clientSecretRef: {name: certified-prometheus}
  tls:
    serverSecretRef: {name: certified-server}
    # Only the key ca.crt is used.
    clientCASecretRef: {name: certified-server}
