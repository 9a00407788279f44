{{- /*
Enforces spec.deletionProtection. A deleted namespace loses its volume claims even if its RaftCluster stays, so a second
policy refuses that deletion. It gets the RaftClusters of the namespace as its parameters.
*/ -}}
{{- include "raftery.completeValues" . -}}
{{- if .Values.deletionGuard.enabled }}
{{- range $resource := list "raftclusters" "namespaces" }}
{{- $name := printf "%s-%s-guard-%s" $.Release.Namespace $.Release.Name $resource }}
{{- $isNamespace := eq $resource "namespaces" }}
{{- /* The request of a deletecollection has no name, so the message takes it from the object. */}}
{{- $cluster := ternary "params" "oldObject" $isNamespace }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "raftery.metadata" (dict "root" $) | nindent 2 }}
spec:
  {{- if $isNamespace }}
  # With Fail, nobody could delete any namespace while the CRD is missing.
  failurePolicy: Ignore
  paramKind: {apiVersion: raftery.dev/v1alpha1, kind: RaftCluster}
  {{- else }}
  failurePolicy: Fail
  {{- end }}
  {{- /* This field is replaced as a whole. Without its defaults, a server-side apply would conflict with Helm. */}}
  matchConstraints:
    matchPolicy: Equivalent
    objectSelector: {}
    {{- with include "raftery.watchNamespaces" $ }}
    namespaceSelector:
      matchExpressions:
      - {key: kubernetes.io/metadata.name, operator: In, values: {{ splitList "," . | toJson }}}
    {{- else }}
    namespaceSelector: {}
    {{- end }}
    resourceRules:
    - apiGroups: [{{ ternary "" "raftery.dev" $isNamespace | quote }}]
      apiVersions: ["*"]
      resources: [{{ $resource }}]
      operations: [DELETE]
      scope: "*"
  validations:
  # Once the deletion of the namespace has begun, a refusal would save nothing and make it hang.
  - expression: >-
      !{{ $cluster }}.?spec.?deletionProtection.orValue(false) ||
      has({{ ternary "oldObject" "namespaceObject" $isNamespace }}.metadata.deletionTimestamp)
    reason: Forbidden
    messageExpression: >-
      'RaftCluster ' + string({{ $cluster }}.metadata.name) + ' has spec.deletionProtection. To allow the deletion, set it
      to false in the manifest, or run: kubectl patch raftcluster ' + string({{ $cluster }}.metadata.name) + ' -n ' +
      request.namespace + ' --type=merge -p \'{"spec":{"deletionProtection":false}}\''
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "raftery.metadata" (dict "root" $) | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  {{- if $isNamespace }}
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
  {{- end }}
{{- end }}
{{- end }}
