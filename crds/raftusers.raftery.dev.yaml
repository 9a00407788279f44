# Generated from the Rust types by `make crds`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftusers.raftery.dev
spec:
  group: raftery.dev
  names:
    kind: RaftUser
    plural: raftusers
    singular: raftuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.prefix
      name: Prefix
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Access to a RaftCluster for the applications of one namespace. The operator writes a Secret of the same name.
        properties:
          spec:
            description: The access that the user asks for.
            properties:
              clusterRef:
                description: The RaftCluster. Its spec.auth.raftUsers must admit the namespace of this object.
                properties:
                  name:
                    description: Its name.
                    maxLength: 40
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name of lower-case letters, digits and '-' that begins and ends with a letter or digit
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                  namespace:
                    description: 'Its namespace. Default: that of the RaftUser.'
                    maxLength: 63
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name of lower-case letters, digits and '-' that begins and ends with a letter or digit
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                required:
                - name
                type: object
              read:
                description: |-
                  Prefixes of the keys that the user may read and watch. Each must begin with the prefix of the
                  namespace. Without read and write, the user may read and write that whole prefix.
                items:
                  maxLength: 256
                  type: string
                  x-kubernetes-validations:
                  - message: must be a prefix such as /shop/, without a final '*'; "" stands for all keys
                    rule: self.matches(r'(^|[^*])$')
                maxItems: 16
                minItems: 1
                type: array
              write:
                description: Prefixes of the keys that the user may write and delete. This does not include reading them.
                items:
                  maxLength: 256
                  type: string
                  x-kubernetes-validations:
                  - message: must be a prefix such as /shop/, without a final '*'; "" stands for all keys
                    rule: self.matches(r'(^|[^*])$')
                maxItems: 16
                minItems: 1
                type: array
            required:
            - clusterRef
            type: object
          status:
            default:
              observedGeneration: -1
            description: The access that the user has.
            properties:
              conditions:
                description: 'Ready: the user has the permissions of the spec, and its Secret is up to date.'
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              installation:
                description: The installation of the operator that serves this object.
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes.
                format: int64
                type: integer
              prefix:
                description: The prefix of the namespace, while the user has access.
                type: string
              userName:
                description: The name of the user in the cluster, as its logs and its console show it.
                type: string
            type: object
        required:
        - spec
        title: RaftUser
        type: object
    served: true
    storage: true
    subresources:
      status: {}
