# Generated from the Rust types by `make crds`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftclusters.raftery.dev
spec:
  group: raftery.dev
  names:
    kind: RaftCluster
    plural: raftclusters
    shortNames:
    - raft
    singular: raftcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether all members are ready and up to date
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Reason of the condition Ready
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - description: Last version that was rolled out
      jsonPath: .status.version
      name: Version
      type: string
    - description: Desired number of voting members
      jsonPath: .spec.replicas
      name: Size
      type: integer
    - description: Voting members whose pod is ready
      jsonPath: .status.readyReplicas
      name: Available
      type: integer
    - description: Pod of the Raft leader
      jsonPath: .status.leader
      name: Leader
      type: string
    - description: Reason of the condition BackupCurrent
      jsonPath: .status.conditions[?(@.type=="BackupCurrent")].reason
      name: Backup
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Current Raft term
      jsonPath: .status.term
      name: Term
      priority: 1
      type: integer
    - description: The operator's next step, or what it waits for
      jsonPath: .status.plan
      name: Plan
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An etcd-compatible Raft cluster that scores its own members and replaces those that fail.
        properties:
          spec:
            description: Desired state of the cluster.
            properties:
              auth:
                description: |-
                  If set, clients must log in as a user, with a certificate or a password. The Secret
                  `<name>-client` keeps all permissions. Removing this field deletes its users, and leaves
                  authentication on. A change restarts no pod.
                properties:
                  raftUsers:
                    description: 'Lets teams get access with a RaftUser in their own namespace. Default: no RaftUser is admitted.'
                    properties:
                      namespaceSelector:
                        description: 'The namespaces whose RaftUsers are admitted. {} selects all namespaces. Default: none.'
                        properties:
                          matchExpressions:
                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                            items:
                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                              properties:
                                key:
                                  description: key is the label key that the selector applies to.
                                  type: string
                                operator:
                                  description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                  type: string
                                values:
                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                  items:
                                    type: string
                                  type: array
                              required:
                              - key
                              - operator
                              type: object
                            type: array
                          matchLabels:
                            additionalProperties:
                              type: string
                            description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                            type: object
                        type: object
                      prefix:
                        description: |-
                          The keys of each namespace, such as /teams/{namespace}/. spec.quotas must have a rule with each
                          and size for the part before {namespace}.
                        maxLength: 128
                        type: string
                        x-kubernetes-validations:
                        - message: must be a prefix that ends in /{namespace}/, such as /teams/{namespace}/
                          rule: self.matches(r'^[^{}]*/\{namespace\}/$')
                    required:
                    - prefix
                    type: object
                  users:
                    description: |-
                      Each user gets the Secret `<name>-user-<user>` with a certificate, unless
                      tls.clientCASecretRef is set. An existing user of the same name is adopted.
                    items:
                      description: A user and its permissions.
                      properties:
                        name:
                          description: Name of the user, and common name of its certificates. The user root has all permissions.
                          maxLength: 63
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'must be a name that can be part of the name of a Secret: words of lower-case letters and digits, joined by ''-'' or ''.'''
                            rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        passwordSecretRef:
                          description: |-
                            Secret with the user's password: one line of at most 72 bytes. A final line break is
                            ignored. Default: the user can only log in with a certificate.
                          properties:
                            key:
                              default: password
                              description: Key within the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must be a key of letters, digits, '-', '_' and '.'
                                rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                                rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                          required:
                          - name
                          type: object
                        read:
                          description: Prefixes of the keys that the user may read and watch. "" stands for all keys.
                          items:
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: must be a prefix such as /shop/, without a final '*'; "" stands for all keys
                              rule: self.matches(r'(^|[^*])$')
                          maxItems: 32
                          type: array
                        secret:
                          description: |-
                            Labels and annotations of the Secret `<name>-user-<user>`, for example for a tool that
                            copies it to the namespace of the application.
                          properties:
                            annotations:
                              additionalProperties:
                                maxLength: 2048
                                type: string
                              description: Additional annotations.
                              maxProperties: 64
                              type: object
                              x-kubernetes-validations:
                              - message: 'keys must not begin with raftery.dev/: the operator sets these annotations'
                                rule: self.all(k, !k.startsWith('raftery.dev/'))
                              - message: keys must be names with an optional prefix, such as team or example.com/team
                                rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                            labels:
                              additionalProperties:
                                maxLength: 63
                                type: string
                                x-kubernetes-validations:
                                - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                                  rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                              description: Additional labels.
                              maxProperties: 64
                              type: object
                              x-kubernetes-validations:
                              - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                                rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                              - message: keys must be names with an optional prefix, such as team or example.com/team
                                rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                          type: object
                        write:
                          description: Prefixes of the keys that the user may write and delete. This does not include reading them.
                          items:
                            maxLength: 256
                            type: string
                            x-kubernetes-validations:
                            - message: must be a prefix such as /shop/, without a final '*'; "" stands for all keys
                              rule: self.matches(r'(^|[^*])$')
                          maxItems: 32
                          type: array
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: 'the user root has all rights: remove read and write, or choose another name'
                        rule: self.name != 'root' || (!has(self.read) && !has(self.write))
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
              backup:
                description: |-
                  If set, the Deployment `<name>-backup` continuously backs up the cluster to object storage
                  or a PVC, and a new cluster first restores it. A change restarts no
                  member. Removing this field keeps the existing backup.
                properties:
                  caSecretRef:
                    description: Secret with the CA of the object storage. The public CAs stay trusted.
                    properties:
                      key:
                        default: ca.crt
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a key of letters, digits, '-', '_' and '.'
                          rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  clientSecretRef:
                    description: |-
                      Secret with tls.crt and tls.key, which the pod presents to the members. The common name
                      should be raftery:backup. Required with spec.tls.clientCASecretRef, and unused without it.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  credentialsSecretRef:
                    description: |-
                      Secret whose keys become environment variables of the pod, such as AWS_ACCESS_KEY_ID and
                      AWS_SECRET_ACCESS_KEY. Without it, the pod uses its cloud identity.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  env:
                    description: |-
                      Environment variables of the pod that are not secret, such as AWS_REGION and
                      AWS_ENDPOINT_URL.
                    items:
                      description: An environment variable of the pod.
                      properties:
                        name:
                          description: Name of the environment variable.
                          maxLength: 128
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be a name of letters, digits and '_', such as AWS_REGION
                            rule: self.matches(r'^[_A-Za-z][_A-Za-z0-9]*$')
                        value:
                          description: Its value. $(NAME) is not expanded.
                          maxLength: 2048
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  interval:
                    default: 10s
                    description: |-
                      How often changes are uploaded, from 1s to 1h. This is approximately the recovery point
                      objective (RPO).
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  keySecretRef:
                    description: |-
                      Secret with a key file from `age-keygen`. Its first key encrypts the backup, and any of its
                      keys can decrypt it. Keep a copy outside Kubernetes. Without it, the backup is not
                      encrypted.
                    properties:
                      key:
                        default: key
                        description: Key within the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a key of letters, digits, '-', '_' and '.'
                          rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  podMetadata:
                    description: Labels and annotations of the pod.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'keys must not begin with raftery.dev/: the operator sets these annotations'
                          rule: self.all(k, !k.startsWith('raftery.dev/'))
                        - message: keys must be names with an optional prefix, such as team or example.com/team
                          rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                          x-kubernetes-validations:
                          - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                            rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                        description: Additional labels.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                          rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                        - message: keys must be names with an optional prefix, such as team or example.com/team
                          rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                    type: object
                  resources:
                    description: CPU, memory and ephemeral storage of the pod. Without them, it requests 50m and 128Mi.
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: A quantity such as 500m, 0.5 or 1Gi.
                          maxItems: 0
                          maxProperties: 0
                          minItems: 1
                          minProperties: 1
                          not:
                            enum:
                            - true
                            - false
                          pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 32
                        type: object
                      requests:
                        additionalProperties:
                          description: A quantity such as 500m, 0.5 or 1Gi.
                          maxItems: 0
                          maxProperties: 0
                          minItems: 1
                          minProperties: 1
                          not:
                            enum:
                            - true
                            - false
                          pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        maxProperties: 32
                        type: object
                    type: object
                  retention:
                    description: |-
                      How far back a point-in-time recovery can go, from 1h to 87600h. The newest verified data is
                      never deleted. Default: the retention that is stored in the backup, or 168h for a new backup.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  scratchClaimName:
                    description: |-
                      Another existing PersistentVolumeClaim, for temporary files. They take twice the size of
                      the data, and are not encrypted. Without it, they are on the disk of the Kubernetes node.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                      rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  serviceAccountName:
                    description: |-
                      Service account of the pod, for its cloud identity. It must exist. Without it, the pod uses
                      the members' service account.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                      rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  url:
                    description: |-
                      s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or file:///backup/DIRECTORY
                      with volumeClaimName. Each cluster needs a prefix of its own.
                    maxLength: 1024
                    type: string
                    x-kubernetes-validations:
                    - message: must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///backup/DIRECTORY, without credentials or spaces. The address of a server belongs in env, as AWS_ENDPOINT_URL
                      rule: self.matches(r'^((s3|gs|az)://[-._A-Za-z0-9]+(/[^?#\s]*)?|file:///backup(/[_A-Za-z0-9][-._A-Za-z0-9]*)+/?)$')
                  volumeClaimName:
                    description: |-
                      An existing PersistentVolumeClaim for a file:// URL, which refers to it as /backup. The
                      operator never changes or deletes it.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                      rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                type: object
                x-kubernetes-validations:
                - message: spec.backup.url is required
                  rule: has(self.url)
                - message: 'spec.backup.volumeClaimName must be set for a file:// URL, and for no other: without a volume, the backup would end with its pod'
                  rule: '!has(self.url) || self.url.startsWith(''file:'') == has(self.volumeClaimName)'
                - message: spec.backup.interval must be between 1s and 1h
                  rule: '!has(self.interval) || (((self.interval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.interval.substring(0, self.interval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.interval.substring(self.interval.indexOf(''d'') + 1)).getMilliseconds()) >= 1000 && ((self.interval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.interval.substring(0, self.interval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.interval.substring(self.interval.indexOf(''d'') + 1)).getMilliseconds()) <= 3600000)'
                - message: spec.backup.retention must be between 1h and 87600h
                  rule: '!has(self.retention) || (((self.retention.indexOf(''d'') < 0 ? 0 : 24 * duration(self.retention.substring(0, self.retention.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.retention.substring(self.retention.indexOf(''d'') + 1)).getMilliseconds()) >= 3600000 && ((self.retention.indexOf(''d'') < 0 ? 0 : 24 * duration(self.retention.substring(0, self.retention.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.retention.substring(self.retention.indexOf(''d'') + 1)).getMilliseconds()) <= 315360000000)'
              behaviour:
                description: 'Removed: use spec.scoring. A value other than its former default blocks changes of the pods.'
                type: object
                x-kubernetes-preserve-unknown-fields: true
              bootstrap:
                description: |-
                  Where the data of a new cluster comes from. It is read once, when the members have joined for
                  the first time; later changes have no effect. Default: the chart's clusterDefaults.bootstrap,
                  or else the cluster restores its own backup from spec.backup, and starts empty if it has none.
                properties:
                  backup:
                    description: |-
                      If set, the new cluster serves no client until a backup is restored into it. A cluster that
                      has data keeps it. Omitted settings are taken from spec.backup.
                    properties:
                      caSecretRef:
                        description: Secret with the CA of the object storage. The public CAs stay trusted.
                        properties:
                          key:
                            default: ca.crt
                            description: Key within the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a key of letters, digits, '-', '_' and '.'
                              rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                              rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - name
                        type: object
                      clientSecretRef:
                        description: |-
                          Secret with tls.crt and tls.key, which the pod presents to the members. The common name
                          should be raftery:backup. Required with spec.tls.clientCASecretRef, and unused without it.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                              rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - name
                        type: object
                      credentialsSecretRef:
                        description: |-
                          Secret whose keys become environment variables of the pod, such as AWS_ACCESS_KEY_ID and
                          AWS_SECRET_ACCESS_KEY. Without it, the pod uses its cloud identity.
                        properties:
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                              rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - name
                        type: object
                      env:
                        description: |-
                          Environment variables of the pod that are not secret, such as AWS_REGION and
                          AWS_ENDPOINT_URL.
                        items:
                          description: An environment variable of the pod.
                          properties:
                            name:
                              description: Name of the environment variable.
                              maxLength: 128
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must be a name of letters, digits and '_', such as AWS_REGION
                                rule: self.matches(r'^[_A-Za-z][_A-Za-z0-9]*$')
                            value:
                              description: Its value. $(NAME) is not expanded.
                              maxLength: 2048
                              type: string
                          required:
                          - name
                          - value
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-map-keys:
                        - name
                        x-kubernetes-list-type: map
                      history:
                        description: |-
                          The backup history (like a PostgreSQL timeline) to restore from. Only needed if the backup
                          has several that don't continue each other.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: must be a history as `raftery backup list` prints it, such as 0001-8e9e05c52164694d
                          rule: self.matches(r'^[0-9]{4,9}-[0-9a-f]{16}$')
                      ifMissing:
                        default: Fail
                        description: |-
                          What happens if there is no backup, which means that the URL can be listed and contains no
                          objects. With Fail, the cluster keeps waiting. With StartEmpty, it starts without data,
                          unless time, revision or history is set.
                        enum:
                        - Fail
                        - StartEmpty
                        type: string
                      keySecretRef:
                        description: |-
                          Secret with a key file from `age-keygen`. Its first key encrypts the backup, and any of its
                          keys can decrypt it. Keep a copy outside Kubernetes. Without it, the backup is not
                          encrypted.
                        properties:
                          key:
                            default: key
                            description: Key within the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a key of letters, digits, '-', '_' and '.'
                              rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                              rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - name
                        type: object
                      podMetadata:
                        description: Labels and annotations of the pod.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 2048
                              type: string
                            description: Additional annotations.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'keys must not begin with raftery.dev/: the operator sets these annotations'
                              rule: self.all(k, !k.startsWith('raftery.dev/'))
                            - message: keys must be names with an optional prefix, such as team or example.com/team
                              rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                              x-kubernetes-validations:
                              - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                                rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                            description: Additional labels.
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                            - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                              rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                            - message: keys must be names with an optional prefix, such as team or example.com/team
                              rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                        type: object
                      resources:
                        description: CPU, memory and ephemeral storage of the pod. Without them, it requests 50m and 128Mi.
                        properties:
                          claims:
                            description: |-
                              Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                              This field depends on the DynamicResourceAllocation feature gate.

                              This field is immutable. It can only be set for containers.
                            items:
                              description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                              properties:
                                name:
                                  description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                                  type: string
                                request:
                                  description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              description: A quantity such as 500m, 0.5 or 1Gi.
                              maxItems: 0
                              maxProperties: 0
                              minItems: 1
                              minProperties: 1
                              not:
                                enum:
                                - true
                                - false
                              pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-preserve-unknown-fields: true
                            description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                            maxProperties: 32
                            type: object
                          requests:
                            additionalProperties:
                              description: A quantity such as 500m, 0.5 or 1Gi.
                              maxItems: 0
                              maxProperties: 0
                              minItems: 1
                              minProperties: 1
                              not:
                                enum:
                                - true
                                - false
                              pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                              x-kubernetes-preserve-unknown-fields: true
                            description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                            maxProperties: 32
                            type: object
                        type: object
                      revision:
                        description: 'Restores the data as it was at this revision. Default: the newest data.'
                        format: int64
                        minimum: 1.0
                        type: integer
                      scratchClaimName:
                        description: |-
                          Another existing PersistentVolumeClaim, for temporary files. They take twice the size of
                          the data, and are not encrypted. Without it, they are on the disk of the Kubernetes node.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      serviceAccountName:
                        description: |-
                          Service account of the pod, for its cloud identity. It must exist. Without it, the pod uses
                          the members' service account.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      time:
                        description: |-
                          Point-in-time recovery: restores the data as it was at this time, such as
                          2027-01-05T10:00:00Z. Default: the newest data.
                        maxLength: 40
                        type: string
                        x-kubernetes-validations:
                        - message: must be a time with its zone, such as 2027-01-05T10:00:00Z or 2027-01-05T11:00:00+01:00
                          rule: self.matches(r'^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]{1,9})?)?(Z|[-+][0-9]{2}:[0-9]{2})$')
                      url:
                        description: |-
                          s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or file:///backup/DIRECTORY
                          with volumeClaimName. Each cluster needs a prefix of its own.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///backup/DIRECTORY, without credentials or spaces. The address of a server belongs in env, as AWS_ENDPOINT_URL
                          rule: self.matches(r'^((s3|gs|az)://[-._A-Za-z0-9]+(/[^?#\s]*)?|file:///backup(/[_A-Za-z0-9][-._A-Za-z0-9]*)+/?)$')
                      volumeClaimName:
                        description: |-
                          An existing PersistentVolumeClaim for a file:// URL, which refers to it as /backup. The
                          operator never changes or deletes it.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    type: object
                    x-kubernetes-validations:
                    - message: spec.bootstrap.backup must not have both time and revision
                      rule: '!has(self.time) || !has(self.revision)'
                  manual:
                    description: If set, the new cluster serves no client until `kubectl raftery import` has loaded a snapshot.
                    type: object
                type: object
                x-kubernetes-validations:
                - message: spec.bootstrap must not have both manual and backup
                  rule: '!has(self.manual) || !has(self.backup)'
              clientAccess:
                description: What clients need to connect.
                enum:
                - MutualTLS
                - TLS
                - Plaintext
                type: string
              clientSecret:
                description: |-
                  Labels and annotations of the Secret `<name>-client`, for example for a tool that copies it
                  to other namespaces.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 2048
                      type: string
                    description: Additional annotations.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/: the operator sets these annotations'
                      rule: self.all(k, !k.startsWith('raftery.dev/'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                        rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                    description: Additional labels.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                      rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                type: object
              clientService:
                default:
                  type: ClusterIP
                description: The Service `<name>-client`.
                properties:
                  advertisedURLs:
                    description: |-
                      The client URLs in the member list, such as that of a load balancer. `{pod}` stands for the
                      name of the member's pod. The operator adds the hosts to the certificates that it issues.
                      Default: the pod's DNS name. A change restarts the pods one at a time.
                    items:
                      maxLength: 200
                      type: string
                      x-kubernetes-validations:
                      - message: must be a URL with a port and without a path, such as https://kv.example.com:2379 or https://{pod}.kv.example.com:2379
                        rule: self.matches(r'^https?://(([a-zA-Z0-9]|\{pod\})((-*|\.)([a-zA-Z0-9]|\{pod\}))*|\[([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4}\]):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])/?$')
                    maxItems: 8
                    type: array
                  annotations:
                    additionalProperties:
                      type: string
                    description: Additional annotations for the Service.
                    maxProperties: 64
                    type: object
                  externalTrafficPolicy:
                    description: 'Local keeps the addresses of clients outside Kubernetes. Default: Cluster.'
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilyPolicy:
                    description: |-
                      Whether this Service and the members' DNS names have both IPv4 and IPv6 addresses. Default:
                      SingleStack, in the first family of the Kubernetes cluster.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                        rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                    description: Additional labels for the Service.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                      rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                  loadBalancerClass:
                    description: 'The implementation of the load balancer. Default: that of the Kubernetes cluster.'
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name with an optional prefix, such as example.com/internal
                      rule: self.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$')
                  loadBalancerSourceRanges:
                    description: 'Ranges of addresses that the load balancer admits. Default: all.'
                    items:
                      maxLength: 43
                      type: string
                      x-kubernetes-validations:
                      - message: must be a range of addresses, such as 192.0.2.0/24 or 2001:db8::/32
                        rule: self.matches(r'^(((25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])\.){3}(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])/(3[0-2]|[12]?[0-9])|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4}/[0-9]{1,3})$')
                    maxItems: 128
                    type: array
                  nodePort:
                    description: 'Port on the Kubernetes nodes, for the types NodePort and LoadBalancer. Default: a free one.'
                    format: int32
                    maximum: 65535.0
                    minimum: 1.0
                    type: integer
                  type:
                    default: ClusterIP
                    description: |-
                      Type of the Service. For clients outside Kubernetes, also set advertisedURLs and
                      spec.network.clients.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'spec.clientService.annotations must not begin with raftery.dev/: the operator sets these annotations'
                  rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''raftery.dev/''))'
                - message: spec.clientService.nodePort and spec.clientService.externalTrafficPolicy require the type NodePort or LoadBalancer
                  rule: self.type != 'ClusterIP' || (!has(self.nodePort) && !has(self.externalTrafficPolicy))
                - message: spec.clientService.loadBalancerSourceRanges and spec.clientService.loadBalancerClass require the type LoadBalancer
                  rule: self.type == 'LoadBalancer' || (!has(self.loadBalancerSourceRanges) && !has(self.loadBalancerClass))
                - message: 'spec.clientService.loadBalancerClass cannot change while the type is LoadBalancer: change the type to ClusterIP first'
                  rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass))
              deletionProtection:
                description: |-
                  If true, the admission policy of the operator's chart refuses to delete this RaftCluster. It
                  doesn't protect the PVCs, or against the deletion of the CRD.
                type: boolean
              disruptionBudget:
                default: true
                description: |-
                  Whether a PodDisruptionBudget prevents node drains from causing a loss of quorum. With one
                  or two members it blocks every drain.
                type: boolean
              healing:
                default:
                  failSlow: Transfer
                  maxReplacementsPerHour: 2
                  unresponsiveAfter: 5m
                description: When members are replaced, and how the operator handles slow members.
                properties:
                  failSlow:
                    default: Transfer
                    description: |-
                      How the operator handles a member that responds but is much slower than the others: slow in
                      10 of the last 30 minutes, or a score of -500 or less. Observe reports it in events.
                      Transfer also moves leadership away from it, if it is the leader and has not transferred
                      leadership itself within a minute. Replace also replaces it, after adding another member
                      first, so that the number of voters never drops. The annotation raftery.dev/veto-fail-slow
                      limits this to events: set it to "true" for all members, or to a comma-separated list of pod
                      names.
                    enum:
                    - Observe
                    - Transfer
                    - Replace
                    type: string
                  leaveCordonedNodes:
                    description: |-
                      If true, a member whose volume is bound to a cordoned Kubernetes node moves to another node,
                      so that drains complete without manual intervention. The new member joins first, and then
                      the old volume is deleted. Default: false.
                    type: boolean
                  maxReplacementsPerHour:
                    default: 2
                    description: |-
                      Maximum number of replacements that the operator starts automatically within an hour.
                      Replacements of members whose PVC is being deleted don't count.
                    format: int32
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  nodeLostAfter:
                    description: |-
                      The operator replaces a member whose Kubernetes node has not been ready, or whose volume
                      could not be mounted, for this long. Default: 1h, or unresponsiveAfter if that is longer.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  unresponsiveAfter:
                    default: 5m
                    description: |-
                      The operator replaces a member that has not responded to the leader and to the operator for
                      this long. The new member starts with an empty disk. Time in which its pod waits for an
                      image, a volume or a Kubernetes node does not count.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                type: object
                x-kubernetes-validations:
                - message: spec.healing.unresponsiveAfter must be at least 5s
                  rule: '((self.unresponsiveAfter.indexOf(''d'') < 0 ? 0 : 24 * duration(self.unresponsiveAfter.substring(0, self.unresponsiveAfter.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.unresponsiveAfter.substring(self.unresponsiveAfter.indexOf(''d'') + 1)).getMilliseconds()) >= 5000'
                - message: spec.healing.nodeLostAfter must be at least spec.healing.unresponsiveAfter
                  rule: '!has(self.nodeLostAfter) || ((self.nodeLostAfter.indexOf(''d'') < 0 ? 0 : 24 * duration(self.nodeLostAfter.substring(0, self.nodeLostAfter.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.nodeLostAfter.substring(self.nodeLostAfter.indexOf(''d'') + 1)).getMilliseconds()) >= ((self.unresponsiveAfter.indexOf(''d'') < 0 ? 0 : 24 * duration(self.unresponsiveAfter.substring(0, self.unresponsiveAfter.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.unresponsiveAfter.substring(self.unresponsiveAfter.indexOf(''d'') + 1)).getMilliseconds())'
              ignoreDefaults:
                description: |-
                  The sections of the chart's clusterDefaults that don't apply to this cluster: backup,
                  bootstrap, ledger, storage, resources or monitoring. status.defaults shows those that do.
                items:
                  description: A section of the defaults.
                  enum:
                  - backup
                  - bootstrap
                  - ledger
                  - storage
                  - resources
                  - monitoring
                  type: string
                maxItems: 6
                type: array
                x-kubernetes-list-type: set
              image:
                description: |-
                  Container image of the Raftery nodes. It requires version, which tells the operator what the
                  image contains. Default: the operator's image for that version.
                maxLength: 1024
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be the name of an image, without spaces
                  rule: self.matches(r'^\S+$')
              inheritedMetadata:
                description: |-
                  Labels and annotations of all objects that the operator creates, including pods and PVCs. A
                  change restarts the pods one at a time.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 2048
                      type: string
                    description: Additional annotations.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/: the operator sets these annotations'
                      rule: self.all(k, !k.startsWith('raftery.dev/'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                        rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                    description: Additional labels.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                      rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                type: object
              ledger:
                default: {}
                description: |-
                  The ledger is the replicated record of scores and measurements. This section configures its
                  export.
                properties:
                  mongodb:
                    description: |-
                      MongoDB to which the ledger is exported. Without it, only the members themselves store the
                      ledger. A change restarts the pods one at a time.
                    properties:
                      caSecretRef:
                        description: |-
                          Secret with the CA that signed the certificate of the existing MongoDB. Default: the public
                          CAs.
                        properties:
                          key:
                            default: ca.crt
                            description: Key within the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a key of letters, digits, '-', '_' and '.'
                              rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                              rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - name
                        type: object
                      managed:
                        description: |-
                          The operator runs MongoDB in a single pod with a volume. The Secret `<name>-mongodb`
                          contains its connection string under the key `uri`. Clients also need ca.crt and client.pem
                          from the Secret `<name>-mongodb-tls`.
                        properties:
                          image:
                            description: |-
                              Container image of MongoDB. Default: the last image that became ready, or the operator's
                              default for a new database and after a restart of the cluster. A change must not skip a
                              major version.
                            maxLength: 1024
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be the name of an image, without spaces
                              rule: self.matches(r'^\S+$')
                          resources:
                            description: |-
                              CPU and memory of MongoDB. Default: requests of 50m and 256Mi, and no limits. MongoDB's
                              cache is fitted to the memory limit, or else to the request.
                            properties:
                              claims:
                                description: |-
                                  Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                                  This field depends on the DynamicResourceAllocation feature gate.

                                  This field is immutable. It can only be set for containers.
                                items:
                                  description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                  properties:
                                    name:
                                      description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                                      type: string
                                    request:
                                      description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                                      type: string
                                  required:
                                  - name
                                  type: object
                                type: array
                              limits:
                                additionalProperties:
                                  description: A quantity such as 500m, 0.5 or 1Gi.
                                  maxItems: 0
                                  maxProperties: 0
                                  minItems: 1
                                  minProperties: 1
                                  not:
                                    enum:
                                    - true
                                    - false
                                  pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                  x-kubernetes-preserve-unknown-fields: true
                                description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                                maxProperties: 32
                                type: object
                              requests:
                                additionalProperties:
                                  description: A quantity such as 500m, 0.5 or 1Gi.
                                  maxItems: 0
                                  maxProperties: 0
                                  minItems: 1
                                  minProperties: 1
                                  not:
                                    enum:
                                    - true
                                    - false
                                  pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                                  x-kubernetes-preserve-unknown-fields: true
                                description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                                maxProperties: 32
                                type: object
                            type: object
                          storage:
                            default:
                              size: 8Gi
                            description: The volume of MongoDB. spec.storage.whenDeleted also applies to this volume.
                            properties:
                              maxSize:
                                description: |-
                                  If set, the operator expands the volume up to this size before it is full. Its storage class
                                  must allow expansion.
                                maxLength: 32
                                x-kubernetes-int-or-string: true
                                x-kubernetes-validations:
                                - message: must be a size from 1Mi to 1Ei, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                                  optionalOldSelf: true
                                  rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('1Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Ei')))
                              size:
                                default: 8Gi
                                description: |-
                                  Size of the volume, for example 8Gi. It can grow if its storage class allows it. A volume
                                  that is larger already stays as it is.
                                maxLength: 32
                                x-kubernetes-int-or-string: true
                                x-kubernetes-validations:
                                - message: must be a size from 1Mi to 1Ei, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                                  optionalOldSelf: true
                                  rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('1Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Ei')))
                              storageClassName:
                                description: |-
                                  Storage class of the volume. Default: the default storage class of the Kubernetes cluster. A
                                  change only takes effect while the PVC has no volume yet.
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                                  rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                            type: object
                            x-kubernetes-validations:
                            - message: spec.ledger.mongodb.managed.storage.maxSize must be at least its size
                              rule: '!has(self.maxSize) || !quantity(string(self.maxSize)).isLessThan(quantity(string(self.size)))'
                        type: object
                      requireTLS:
                        description: |-
                          Whether the connection to the existing MongoDB must use TLS and verify the certificate. If
                          false, the connection string decides. Default: true, but false for a cluster that was taken
                          over from release e2a9e84 and has no caSecretRef.
                        type: boolean
                      retention:
                        description: 'Removed: use spec.ledger.retention. A value blocks changes of the pods.'
                        type: string
                      uriSecretRef:
                        description: Secret with the connection string of an existing MongoDB.
                        properties:
                          key:
                            default: uri
                            description: Key within the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a key of letters, digits, '-', '_' and '.'
                              rule: self.matches(r'^[-._a-zA-Z0-9]+$')
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                              rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        required:
                        - name
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: spec.ledger.mongodb must have exactly one of managed and uriSecretRef
                      rule: has(self.managed) != has(self.uriSecretRef)
                    - message: spec.ledger.mongodb.caSecretRef requires uriSecretRef
                      rule: '!has(self.caSecretRef) || has(self.uriSecretRef)'
                    - message: spec.ledger.mongodb.requireTLS can only be false with uriSecretRef and without caSecretRef
                      rule: '!has(self.requireTLS) || self.requireTLS || (has(self.uriSecretRef) && !has(self.caSecretRef))'
                  retention:
                    description: |-
                      Exported verdicts and intervals are deleted after this time, 1h to 87600h (ten years), for
                      example 30d. Default: never. Has no effect without mongodb.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  whenFull:
                    description: What happens when MongoDB's volume is nearly full.
                    enum:
                    - Stop
                    - DropOldest
                    type: string
                type: object
                x-kubernetes-validations:
                - message: spec.ledger.retention must be between 1h and 87600h
                  rule: '!has(self.retention) || (((self.retention.indexOf(''d'') < 0 ? 0 : 24 * duration(self.retention.substring(0, self.retention.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.retention.substring(self.retention.indexOf(''d'') + 1)).getMilliseconds()) >= 3600000 && ((self.retention.indexOf(''d'') < 0 ? 0 : 24 * duration(self.retention.substring(0, self.retention.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.retention.substring(self.retention.indexOf(''d'') + 1)).getMilliseconds()) <= 315360000000)'
                - message: 'spec.ledger.whenFull: DropOldest excludes spec.ledger.mongodb.managed.storage.maxSize, because it deletes documents before the volume would grow'
                  rule: '!has(self.whenFull) || self.whenFull != ''DropOldest'' || !self.?mongodb.?managed.?storage.?maxSize.hasValue()'
              maintenance:
                description: |-
                  Weekly windows in which rollouts and moves may begin. Healing, rollbacks and requested restarts
                  never wait. Default: they begin at once. A change restarts no pod.
                properties:
                  timeZone:
                    description: 'The time zone of the windows, such as Europe/Berlin. Default: UTC.'
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: must be the name of a time zone, such as Europe/Berlin or UTC
                      rule: self.matches('^[A-Za-z]') && timestamp('2027-01-01T00:00:00Z').getHours(self) >= 0
                  windows:
                    description: The weekly windows.
                    items:
                      description: A time span that repeats each week.
                      properties:
                        days:
                          description: 'The days on which the window opens: Monday, Tuesday, and so on. Default: every day.'
                          items:
                            enum:
                            - Monday
                            - Tuesday
                            - Wednesday
                            - Thursday
                            - Friday
                            - Saturday
                            - Sunday
                            type: string
                          maxItems: 7
                          type: array
                        duration:
                          description: How long it stays open, from 1m to 7d, such as 4h.
                          maxLength: 32
                          type: string
                          x-kubernetes-validations:
                          - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                            rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                        start:
                          description: The time at which it opens, in quotes, such as "02:00".
                          maxLength: 5
                          type: string
                          x-kubernetes-validations:
                          - message: must be a time of day from 00:00 to 23:59
                            rule: self.matches(r'^([01]?[0-9]|2[0-3]):[0-5][0-9]$')
                      required:
                      - duration
                      - start
                      type: object
                    maxItems: 21
                    minItems: 1
                    type: array
                required:
                - windows
                type: object
              monitoring:
                description: The PodMonitor for the Prometheus Operator. A change restarts no pod.
                properties:
                  clientSecretRef:
                    description: |-
                      Secret with tls.crt and tls.key for Prometheus. Needed with tls.clientCASecretRef: a
                      certificate of that CA with the common name raftery:monitoring. Default: `<name>-monitoring`.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  enabled:
                    description: |-
                      Whether the operator writes the PodMonitor `<name>`. Default: monitoring.enabled of the
                      operator's chart.
                    type: boolean
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: must be a label value of letters, digits, '-', '_' and '.' that begins and ends with a letter or digit
                        rule: self.matches(r'^([A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?)?$')
                    description: |-
                      Labels of the PodMonitor, by which a Prometheus selects it. They are merged with
                      monitoring.labels of the chart.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                      rule: self.all(k, !k.startsWith('raftery.dev/') && !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                type: object
              network:
                default: {}
                description: |-
                  Who may connect to the members. The operator writes the NetworkPolicy `<name>`, which only
                  has an effect if the network plugin enforces policies.
                properties:
                  clients:
                    description: |-
                      Who may connect to the client port, 2379. Default: all pods in the namespace of the
                      RaftCluster. An empty list admits nobody.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                  monitoring:
                    description: |-
                      Who may connect to the metrics port, 2383, and with spec.plainMetrics to port 2381. Default:
                      all pods in the namespace of the RaftCluster, and if it is monitored, those in
                      monitoring.prometheusNamespace of the operator's chart. An empty list admits nobody.
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                type: object
              options:
                default: {}
                description: Options of the nodes. A change restarts the pods one at a time.
                properties:
                  adaptiveTimers:
                    description: |-
                      Whether members shorten both timeouts according to measured round-trip times, scheduling
                      delays and fsync durations. Default: true if electionTimeout is 1s.
                    type: boolean
                  autoCompaction:
                    description: |-
                      How much history automatic compaction keeps: a duration such as 1h, a number of revisions
                      such as 1000, or Off. Default: the leader compacts the older half of the history when the
                      quota is nearly reached.
                    maxItems: 0
                    maxProperties: 0
                    maximum: 1000000000000000.0
                    minItems: 1
                    minProperties: 1
                    minimum: 0.0
                    multipleOf: 1.0
                    not:
                      enum:
                      - true
                    pattern: Off, a number of revisions, or a time such as 30m or 7d ^|^([Oo]ff|OFF|[0-9]{1,15}|([0-9]{1,5}(\.[0-9]{1,9})?(ms|s|m|h|d)){1,4})$
                    x-kubernetes-preserve-unknown-fields: true
                  autoCompactionAtQuota:
                    description: |-
                      Whether the leader also compacts when the quota or the memory limit is nearly reached, even
                      history that autoCompaction would keep. It must be set if the spec has both autoCompaction
                      and quotas. Default: true without autoCompaction, and otherwise false.
                    type: boolean
                  corruptCheckTime:
                    description: |-
                      Time between corruption checks, which compare the data of all members, 1s to 30d. A
                      difference raises the alarm CORRUPT. Default: never.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  electionTimeout:
                    description: |-
                      A follower starts an election if it hears nothing from the leader for a random time between
                      one and two election timeouts. Must be at least five heartbeat intervals. Default: 1s.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  grpcKeepaliveInterval:
                    description: 'A client that has been inactive for this long gets a ping, 1s to 24h. Default: 1m.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  grpcKeepaliveMinTime:
                    description: 'The connection of a client that sends pings more often than this is closed. Default: 5s.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  heartbeatInterval:
                    description: 'Interval between the leader''s heartbeats. Default: 100ms.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  leaderPlacement:
                    description: |-
                      Whether a leader that has a slow network or is starved of CPU transfers leadership to a
                      better voter. Default: true.
                    type: boolean
                  leaseReads:
                    description: |-
                      Whether the leader serves reads without confirmation from a majority. This saves a round
                      trip, but can return stale data if clocks drift by more than 1 % or a virtual machine is
                      paused. Default: false.
                    type: boolean
                  logLevel:
                    description: 'Level of the nodes'' logs. Default: info.'
                    enum:
                    - error
                    - warn
                    - info
                    - debug
                    type: string
                  maxConcurrentStreams:
                    description: 'Maximum number of concurrent requests and watch streams on one connection. Default: 2048.'
                    format: int32
                    maximum: 1000000000.0
                    minimum: 4.0
                    type: integer
                  maxRequestBytes:
                    description: 'Maximum request size, 1Ki to 10Mi. Default: 1.5Mi.'
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 1Ki to 10Mi, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('1Ki')) && !quantity(string(self)).isGreaterThan(quantity('10Mi')))
                  maxResponseBytes:
                    description: 'Maximum response size, 1Mi to 2Gi. Default: 1Gi.'
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 1Mi to 2Gi, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('1Mi')) && !quantity(string(self)).isGreaterThan(quantity('2Gi')))
                  maxTxnKeys:
                    description: |-
                      Maximum number of keys that a transaction may compare or read while other writes wait.
                      Default: 20000.
                    format: int32
                    maximum: 1000000000.0
                    minimum: 1.0
                    type: integer
                  maxTxnOps:
                    description: 'Maximum number of operations in a transaction. Default: 128.'
                    format: int32
                    maximum: 1000000.0
                    minimum: 1.0
                    type: integer
                  poolMemoryBytes:
                    description: |-
                      Memory for all requests, responses, watchers and connections of clients, at least 16Mi.
                      Default: a part of the memory limit, or 3.4Gi without one.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 16Mi to 1Ei, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('16Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Ei')))
                  segmentBytes:
                    description: |-
                      Size of the files of the log and the store, 1Mi to 1Gi, and at most 1/32 of storage.size. It
                      is rounded down to a multiple of 4Ki. Default: 64Mi, or 1/32 of a volume below 2Gi.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 1Mi to 1Gi, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('1Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Gi')))
                  shedClients:
                    description: |-
                      How a slow member moves its clients to other members. goaway asks them to reconnect, which
                      moves clients of the Service. hold also delays new connections, which moves clients that
                      list all members, but blocks those that know no other member. off does neither. Default:
                      goaway.
                    maxItems: 0
                    maxProperties: 0
                    maximum: 0.0
                    minItems: 1
                    minProperties: 1
                    minimum: 1.0
                    not:
                      enum:
                      - true
                    pattern: a mode such as off, goaway or hold ^|^([Oo]ff|goaway|GoAway|[Hh]old)$
                    x-kubernetes-preserve-unknown-fields: true
                  upgradeDelay:
                    description: |-
                      Trial period after an upgrade: a duration such as 7d, or never. The members can be rolled
                      back until each has run the new version for this long. Default: 24h, but only for cluster
                      versions above 10. Members older than 0.12 ignore it.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 0s, 24h or 7d, or never
                      rule: self.matches(r'^([Nn]ever|([0-9]{1,5}(\.[0-9]{1,9})?(ms|s|m|h|d)){1,4})$')
                  watchProgressNotifyInterval:
                    description: 'Time between progress notifications on idle watches, 100ms to 24h. Default: 10m.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                type: object
                x-kubernetes-validations:
                - message: spec.options.electionTimeout must be at least 5 times spec.options.heartbeatInterval
                  rule: '(has(self.electionTimeout) ? ((self.electionTimeout.indexOf(''d'') < 0 ? 0 : 24 * duration(self.electionTimeout.substring(0, self.electionTimeout.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.electionTimeout.substring(self.electionTimeout.indexOf(''d'') + 1)).getMilliseconds()) : 1000) >= 5 * (has(self.heartbeatInterval) ? ((self.heartbeatInterval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.heartbeatInterval.substring(0, self.heartbeatInterval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.heartbeatInterval.substring(self.heartbeatInterval.indexOf(''d'') + 1)).getMilliseconds()) : 100)'
                - message: spec.options.heartbeatInterval must be at least 10ms
                  rule: '(has(self.heartbeatInterval) ? ((self.heartbeatInterval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.heartbeatInterval.substring(0, self.heartbeatInterval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.heartbeatInterval.substring(self.heartbeatInterval.indexOf(''d'') + 1)).getMilliseconds()) : 100) >= 10'
                - message: spec.options.electionTimeout must be at most 50s
                  rule: '(has(self.electionTimeout) ? ((self.electionTimeout.indexOf(''d'') < 0 ? 0 : 24 * duration(self.electionTimeout.substring(0, self.electionTimeout.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.electionTimeout.substring(self.electionTimeout.indexOf(''d'') + 1)).getMilliseconds()) : 1000) <= 50000'
                - message: spec.options.watchProgressNotifyInterval must be between 100ms and 24h
                  rule: '!has(self.watchProgressNotifyInterval) || (((self.watchProgressNotifyInterval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.watchProgressNotifyInterval.substring(0, self.watchProgressNotifyInterval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.watchProgressNotifyInterval.substring(self.watchProgressNotifyInterval.indexOf(''d'') + 1)).getMilliseconds()) >= 100 && ((self.watchProgressNotifyInterval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.watchProgressNotifyInterval.substring(0, self.watchProgressNotifyInterval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.watchProgressNotifyInterval.substring(self.watchProgressNotifyInterval.indexOf(''d'') + 1)).getMilliseconds()) <= 86400000)'
                - message: spec.options.corruptCheckTime must be between 1s and 30d
                  rule: '!has(self.corruptCheckTime) || (((self.corruptCheckTime.indexOf(''d'') < 0 ? 0 : 24 * duration(self.corruptCheckTime.substring(0, self.corruptCheckTime.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.corruptCheckTime.substring(self.corruptCheckTime.indexOf(''d'') + 1)).getMilliseconds()) >= 1000 && ((self.corruptCheckTime.indexOf(''d'') < 0 ? 0 : 24 * duration(self.corruptCheckTime.substring(0, self.corruptCheckTime.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.corruptCheckTime.substring(self.corruptCheckTime.indexOf(''d'') + 1)).getMilliseconds()) <= 2592000000)'
                - message: spec.options.grpcKeepaliveMinTime must be between 0s and 24h
                  rule: '!has(self.grpcKeepaliveMinTime) || (((self.grpcKeepaliveMinTime.indexOf(''d'') < 0 ? 0 : 24 * duration(self.grpcKeepaliveMinTime.substring(0, self.grpcKeepaliveMinTime.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.grpcKeepaliveMinTime.substring(self.grpcKeepaliveMinTime.indexOf(''d'') + 1)).getMilliseconds()) >= 0 && ((self.grpcKeepaliveMinTime.indexOf(''d'') < 0 ? 0 : 24 * duration(self.grpcKeepaliveMinTime.substring(0, self.grpcKeepaliveMinTime.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.grpcKeepaliveMinTime.substring(self.grpcKeepaliveMinTime.indexOf(''d'') + 1)).getMilliseconds()) <= 86400000)'
                - message: spec.options.grpcKeepaliveInterval must be between 1s and 24h
                  rule: '!has(self.grpcKeepaliveInterval) || (((self.grpcKeepaliveInterval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.grpcKeepaliveInterval.substring(0, self.grpcKeepaliveInterval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.grpcKeepaliveInterval.substring(self.grpcKeepaliveInterval.indexOf(''d'') + 1)).getMilliseconds()) >= 1000 && ((self.grpcKeepaliveInterval.indexOf(''d'') < 0 ? 0 : 24 * duration(self.grpcKeepaliveInterval.substring(0, self.grpcKeepaliveInterval.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.grpcKeepaliveInterval.substring(self.grpcKeepaliveInterval.indexOf(''d'') + 1)).getMilliseconds()) <= 86400000)'
              paused:
                default: false
                description: 'If true, the operator only updates the status, and applies storage.whenDeleted: Retain.'
                type: boolean
              plainMetrics:
                description: |-
                  If true, port 2381 serves /metrics without TLS. A change restarts
                  the pods one at a time.
                type: boolean
              pod:
                description: 'Removed: use spec.resources and spec.podTemplate. A value blocks changes of the pods.'
                type: object
                x-kubernetes-preserve-unknown-fields: true
              podTemplate:
                default:
                  metadata: {}
                  spec: {}
                description: Settings for the members' pods. A change restarts the pods one at a time.
                properties:
                  metadata:
                    default: {}
                    description: Labels and annotations of the pods.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Additional annotations for the pods.
                        maxProperties: 64
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Additional labels for the pods.
                        maxProperties: 64
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: 'spec.podTemplate.metadata.labels must not begin with raftery.dev/, or be app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these labels'
                      rule: '!has(self.labels) || self.labels.all(k, !k.startsWith(''raftery.dev/'') && !k.matches(''^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$''))'
                    - message: 'spec.podTemplate.metadata.annotations must not begin with raftery.dev/: the operator sets these annotations'
                      rule: '!has(self.annotations) || self.annotations.all(k, !k.startsWith(''raftery.dev/''))'
                  spec:
                    default: {}
                    description: |-
                      A subset of a pod's spec. A managed MongoDB also uses tolerations, nodeSelector,
                      imagePullSecrets and securityContext. The backup pod uses all but affinity,
                      topologySpreadConstraints and schedulerName.
                    properties:
                      affinity:
                        description: |-
                          Affinity rules for scheduling the pods. Without podAntiAffinity, the pods prefer different
                          Kubernetes nodes.
                        properties:
                          nodeAffinity:
                            description: Describes node affinity scheduling rules for the pod.
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                                items:
                                  description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                                  properties:
                                    preference:
                                      description: A node selector term, associated with the corresponding weight.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements by node's labels.
                                          items:
                                            description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          description: A list of node selector requirements by node's fields.
                                          items:
                                            description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    weight:
                                      description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                                properties:
                                  nodeSelectorTerms:
                                    description: Required. A list of node selector terms. The terms are ORed.
                                    items:
                                      description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                                      properties:
                                        matchExpressions:
                                          description: A list of node selector requirements by node's labels.
                                          items:
                                            description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          description: A list of node selector requirements by node's fields.
                                          items:
                                            description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: The label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                type: string
                                              values:
                                                description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    type: array
                                required:
                                - nodeSelectorTerms
                                type: object
                            type: object
                          podAffinity:
                            description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                                items:
                                  description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required. A pod affinity term, associated with the corresponding weight.
                                      properties:
                                        labelSelector:
                                          description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                              items:
                                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                              items:
                                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                        namespaces:
                                          description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                                items:
                                  description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                          podAntiAffinity:
                            description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and subtracting "weight" from the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                                items:
                                  description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                                  properties:
                                    podAffinityTerm:
                                      description: Required. A pod affinity term, associated with the corresponding weight.
                                      properties:
                                        labelSelector:
                                          description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                              items:
                                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                          properties:
                                            matchExpressions:
                                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                              items:
                                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                properties:
                                                  key:
                                                    description: key is the label key that the selector applies to.
                                                    type: string
                                                  operator:
                                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                    type: string
                                                  values:
                                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                              type: object
                                          type: object
                                        namespaces:
                                          description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                      format: int32
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                                items:
                                  description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                        type: object
                      containerSecurityContext:
                        description: |-
                          Security context of the members' container. Fields that it leaves out keep their restricted
                          defaults. It cannot add privileges, and all capabilities are always dropped.
                        properties:
                          allowPrivilegeEscalation:
                            description: 'AllowPrivilegeEscalation controls whether a process can gain more privileges than its parent process. This bool directly controls if the no_new_privs flag will be set on the container process. AllowPrivilegeEscalation is true always when the container is: 1) run as Privileged 2) has CAP_SYS_ADMIN Note that this field cannot be set when spec.os.name is windows.'
                            type: boolean
                          appArmorProfile:
                            description: appArmorProfile is the AppArmor options to use by this container. If set, this profile overrides the pod's appArmorProfile. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              localhostProfile:
                                description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                                type: string
                              type:
                                description: |-
                                  type indicates which kind of AppArmor profile will be applied. Valid options are:
                                    Localhost - a profile pre-loaded on the node.
                                    RuntimeDefault - the container runtime's default profile.
                                    Unconfined - no AppArmor enforcement.
                                type: string
                            required:
                            - type
                            type: object
                          capabilities:
                            description: The capabilities to add/drop when running containers. Defaults to the default set of capabilities granted by the container runtime. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              add:
                                description: Added capabilities
                                items:
                                  type: string
                                type: array
                              drop:
                                description: Removed capabilities
                                items:
                                  type: string
                                type: array
                            type: object
                          privileged:
                            description: Run container in privileged mode. Processes in privileged containers are essentially equivalent to root on the host. Defaults to false. Note that this field cannot be set when spec.os.name is windows.
                            type: boolean
                          procMount:
                            description: procMount denotes the type of proc mount to use for the containers. The default value is Default which uses the container runtime defaults for readonly paths and masked paths. Note that this field cannot be set when spec.os.name is windows.
                            type: string
                          readOnlyRootFilesystem:
                            description: Whether this container has a read-only root filesystem. Default is false. Note that this field cannot be set when spec.os.name is windows.
                            type: boolean
                          runAsGroup:
                            description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                            format: int64
                            type: integer
                          runAsNonRoot:
                            description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                            type: boolean
                          runAsUser:
                            description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                            format: int64
                            type: integer
                          seLinuxOptions:
                            description: The SELinux context to be applied to the container. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              level:
                                description: Level is SELinux level label that applies to the container.
                                type: string
                              role:
                                description: Role is a SELinux role label that applies to the container.
                                type: string
                              type:
                                description: Type is a SELinux type label that applies to the container.
                                type: string
                              user:
                                description: User is a SELinux user label that applies to the container.
                                type: string
                            type: object
                          seccompProfile:
                            description: The seccomp options to use by this container. If seccomp options are provided at both the pod & container level, the container options override the pod options. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              localhostProfile:
                                description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                                type: string
                              type:
                                description: |-
                                  type indicates which kind of seccomp profile will be applied. Valid options are:

                                  Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                                type: string
                            required:
                            - type
                            type: object
                          windowsOptions:
                            description: The Windows specific settings applied to all containers. If unspecified, the options from the PodSecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                            properties:
                              gmsaCredentialSpec:
                                description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                                type: string
                              gmsaCredentialSpecName:
                                description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                                type: string
                              hostProcess:
                                description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                                type: boolean
                              runAsUserName:
                                description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                                type: string
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: 'must not add privileges: privileged, allowPrivilegeEscalation, capabilities.add, procMount and windowsOptions are not allowed'
                          rule: '!(has(self.privileged) && self.privileged) && !(has(self.allowPrivilegeEscalation) && self.allowPrivilegeEscalation) && !(has(self.capabilities) && has(self.capabilities.add) && self.capabilities.add.size() > 0) && !(has(self.procMount) && self.procMount != ''Default'') && !has(self.windowsOptions)'
                      imagePullPolicy:
                        description: 'When the members'' image is pulled. Default: IfNotPresent.'
                        enum:
                        - Always
                        - IfNotPresent
                        - Never
                        type: string
                      imagePullSecrets:
                        description: Secrets used to pull the images.
                        items:
                          description: LocalObjectReference contains enough information to let you locate the referenced object inside the same namespace.
                          properties:
                            name:
                              description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 16
                        type: array
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a Kubernetes node must have to run the pods.
                        maxProperties: 64
                        type: object
                      priorityClassName:
                        description: Priority class of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      runtimeClassName:
                        description: Runtime class of the pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      schedulerName:
                        description: 'Scheduler of the pods. Default: that of Kubernetes.'
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      securityContext:
                        description: |-
                          Security context of the pods. It replaces the default user and group IDs: set runAsUser, or
                          leave the IDs out on a platform that assigns them. fsGroup defaults to runAsUser.
                          runAsNonRoot and seccompProfile keep their restricted defaults unless they are set.
                        properties:
                          appArmorProfile:
                            description: appArmorProfile is the AppArmor options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              localhostProfile:
                                description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                                type: string
                              type:
                                description: |-
                                  type indicates which kind of AppArmor profile will be applied. Valid options are:
                                    Localhost - a profile pre-loaded on the node.
                                    RuntimeDefault - the container runtime's default profile.
                                    Unconfined - no AppArmor enforcement.
                                type: string
                            required:
                            - type
                            type: object
                          fsGroup:
                            description: |-
                              A special supplemental group that applies to all containers in a pod. Some volume types allow the Kubelet to change the ownership of that volume to be owned by the pod:

                              1. The owning GID will be the FSGroup 2. The setgid bit is set (new files created in the volume will be owned by FSGroup) 3. The permission bits are OR'd with rw-rw----

                              If unset, the Kubelet will not modify the ownership and permissions of any volume. Note that this field cannot be set when spec.os.name is windows.
                            format: int64
                            type: integer
                          fsGroupChangePolicy:
                            description: 'fsGroupChangePolicy defines behavior of changing ownership and permission of the volume before being exposed inside Pod. This field will only apply to volume types which support fsGroup based ownership(and permissions). It will have no effect on ephemeral volume types such as: secret, configmaps and emptydir. Valid values are "OnRootMismatch" and "Always". If not specified, "Always" is used. Note that this field cannot be set when spec.os.name is windows.'
                            type: string
                          runAsGroup:
                            description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                            format: int64
                            type: integer
                          runAsNonRoot:
                            description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                            type: boolean
                          runAsUser:
                            description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                            format: int64
                            type: integer
                          seLinuxChangePolicy:
                            description: |-
                              seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod. It has no effect on nodes that do not support SELinux or to volumes does not support SELinux. Valid values are "MountOption" and "Recursive".

                              "Recursive" means relabeling of all files on all Pod volumes by the container runtime. This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.

                              "MountOption" mounts all eligible Pod volumes with `-o context` mount option. This requires all Pods that share the same volume to use the same SELinux label. It is not possible to share the same volume among privileged and unprivileged Pods. Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their CSIDriver instance. Other volumes are always re-labelled recursively.

                              If not specified, "MountOption" is used.

                              This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.

                              All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state. Note that this field cannot be set when spec.os.name is windows.
                            type: string
                          seLinuxOptions:
                            description: The SELinux context to be applied to all containers. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              level:
                                description: Level is SELinux level label that applies to the container.
                                type: string
                              role:
                                description: Role is a SELinux role label that applies to the container.
                                type: string
                              type:
                                description: Type is a SELinux type label that applies to the container.
                                type: string
                              user:
                                description: User is a SELinux user label that applies to the container.
                                type: string
                            type: object
                          seccompProfile:
                            description: The seccomp options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                            properties:
                              localhostProfile:
                                description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                                type: string
                              type:
                                description: |-
                                  type indicates which kind of seccomp profile will be applied. Valid options are:

                                  Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                                type: string
                            required:
                            - type
                            type: object
                          supplementalGroups:
                            description: A list of groups applied to the first process run in each container, in addition to the container's primary GID and fsGroup (if specified).  If the SupplementalGroupsPolicy feature is enabled, the supplementalGroupsPolicy field determines whether these are in addition to or instead of any group memberships defined in the container image. If unspecified, no additional groups are added, though group memberships defined in the container image may still be used, depending on the supplementalGroupsPolicy field. Note that this field cannot be set when spec.os.name is windows.
                            items:
                              format: int64
                              type: integer
                            type: array
                          supplementalGroupsPolicy:
                            description: Defines how supplemental groups of the first container processes are calculated. Valid values are "Merge" and "Strict". If not specified, "Merge" is used. (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be enabled and the container runtime must implement support for this feature. Note that this field cannot be set when spec.os.name is windows.
                            type: string
                          sysctls:
                            description: Sysctls hold a list of namespaced sysctls used for the pod. Pods with unsupported sysctls (by the container runtime) might fail to launch. Note that this field cannot be set when spec.os.name is windows.
                            items:
                              description: Sysctl defines a kernel parameter to be set
                              properties:
                                name:
                                  description: Name of a property to set
                                  type: string
                                value:
                                  description: Value of a property to set
                                  type: string
                              required:
                              - name
                              - value
                              type: object
                            type: array
                          windowsOptions:
                            description: The Windows specific settings applied to all containers. If unspecified, the options within a container's SecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                            properties:
                              gmsaCredentialSpec:
                                description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                                type: string
                              gmsaCredentialSpecName:
                                description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                                type: string
                              hostProcess:
                                description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                                type: boolean
                              runAsUserName:
                                description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                                type: string
                            type: object
                        type: object
                      serviceAccountName:
                        description: |-
                          Service account of the pods. It must exist. Its token is not mounted, because the pods do
                          not use the Kubernetes API. Default: default.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                      tolerations:
                        description: Tolerations of the pods.
                        items:
                          description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                              type: string
                            key:
                              description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                              type: string
                            operator:
                              description: Operator represents a key's relationship to the value. Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category. Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                              type: string
                            tolerationSeconds:
                              description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                              format: int64
                              type: integer
                            value:
                              description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                              type: string
                          type: object
                        maxItems: 64
                        type: array
                      topologySpreadConstraints:
                        description: |-
                          How pods are spread over the Kubernetes cluster. Default: preferably over zones.
                          An empty list disables the default.
                        items:
                          description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                          properties:
                            labelSelector:
                              description: LabelSelector is used to find matching pods. Pods that match this label selector are counted to determine the number of pods in their corresponding topology domain.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                            matchLabelKeys:
                              description: |-
                                MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                                This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                              items:
                                type: string
                              type: array
                            maxSkew:
                              description: 'MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It''s a required field. Default value is 1 and 0 is not allowed.'
                              format: int32
                              type: integer
                            minDomains:
                              description: |-
                                MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                                For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                              format: int32
                              type: integer
                            nodeAffinityPolicy:
                              description: |-
                                NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                                If this value is nil, the behavior is equivalent to the Honor policy.
                              type: string
                            nodeTaintsPolicy:
                              description: |-
                                NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                                If this value is nil, the behavior is equivalent to the Ignore policy.
                              type: string
                            topologyKey:
                              description: TopologyKey is the key of node labels. Nodes that have a label with this key and identical values are considered to be in the same topology. We consider each <key, value> as a "bucket", and try to put balanced number of pods into each bucket. We define a domain as a particular instance of a topology. Also, we define an eligible domain as a domain whose nodes meet the requirements of nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology. And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                              type: string
                            whenUnsatisfiable:
                              description: |-
                                WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                                  but giving higher precedence to topologies that would help reduce the
                                  skew.
                                A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                        maxItems: 16
                        type: array
                    type: object
                type: object
              quotas:
                description: |-
                  Limits on the size and the number of keys below a prefix. All matching rules apply, and only
                  writes to a full prefix are refused. A change restarts no pod.
                items:
                  description: A limit on the keys below a prefix.
                  properties:
                    each:
                      description: If true, the limits apply separately to each child of the prefix, up to the next slash.
                      type: boolean
                    keys:
                      description: Limit on the number of keys.
                      format: int64
                      minimum: 0.0
                      type: integer
                    name:
                      description: Name of the rule in errors, metrics and the status.
                      maxLength: 63
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: must be a name of lower-case letters, digits and '-' that begins and ends with a letter or digit
                        rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                    prefix:
                      description: The rule counts the keys that begin with this text.
                      maxLength: 256
                      type: string
                      x-kubernetes-validations:
                      - message: 'must be a prefix such as /shop/, not empty and without a final ''*''; each: true gives each child a quota'
                        rule: self.matches(r'[^*]$')
                    size:
                      description: Limit on the size of the current keys and values, such as 500Mi. Old revisions don't count.
                      maxLength: 32
                      minimum: 0.0
                      pattern: a size such as 500Mi, 2Gi or 500MB ^|^[0-9]*\.?[0-9]+( ?([KMGT]iB?|[kKMGT]B?|B)|[eE][0-9]{1,2})?$
                      x-kubernetes-int-or-string: true
                  required:
                  - name
                  - prefix
                  type: object
                  x-kubernetes-validations:
                  - message: a quota needs size, keys or both
                    rule: has(self.size) || has(self.keys)
                maxItems: 256
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: 'two rules have the same prefix and the same value of each: merge them'
                  rule: self.size() > 128 || self.all(a, self.exists_one(b, a.prefix == b.prefix && (has(a.each) && a.each) == (has(b.each) && b.each)))
              raft:
                description: 'Removed: use spec.options. A value other than its former default blocks changes of the pods.'
                type: object
                x-kubernetes-preserve-unknown-fields: true
              replicas:
                default: 3
                description: |-
                  Number of voting members, 1 to 9. Prefer an odd number: for example, four members tolerate no
                  more failures than three. 0 stops the cluster and keeps its data.
                format: int32
                maximum: 9.0
                minimum: 0.0
                type: integer
              resources:
                description: |-
                  CPU and memory of each member. Default: the defaults of a LimitRange in the namespace, or
                  else requests of 50m and 128Mi and no limits, because all members hold the same data and
                  would reach a limit together. A change restarts the pods one at a time.
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                      This field depends on the DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                          type: string
                        request:
                          description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  limits:
                    additionalProperties:
                      description: A quantity such as 500m, 0.5 or 1Gi.
                      maxItems: 0
                      maxProperties: 0
                      minItems: 1
                      minProperties: 1
                      not:
                        enum:
                        - true
                        - false
                      pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-preserve-unknown-fields: true
                    description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                    maxProperties: 32
                    type: object
                  requests:
                    additionalProperties:
                      description: A quantity such as 500m, 0.5 or 1Gi.
                      maxItems: 0
                      maxProperties: 0
                      minItems: 1
                      minProperties: 1
                      not:
                        enum:
                        - true
                        - false
                      pattern: a quantity such as 500m, 2 or 1Gi ^|^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$
                      x-kubernetes-preserve-unknown-fields: true
                    description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                    maxProperties: 32
                    type: object
                type: object
              scoring:
                default: {}
                description: How members are scored. A change is replicated through the Raft log and needs no restart.
                properties:
                  floor:
                    description: 'A member that takes no longer than this is never considered slow. Default: 5ms.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  halfLife:
                    description: 'Time after which a verdict counts half in the Score. Default: 10m.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  recovery:
                    description: |-
                      Time in which the Slowness recovers from its worst value (100) to its best (1).
                      Default: 1m.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  slowRatio:
                    description: |-
                      A member is slow if it takes at least this many times as long as the median member.
                      Default: 3.
                    format: int32
                    maximum: 100.0
                    minimum: 2.0
                    type: integer
                  window:
                    description: 'Length of a measurement window. Each member gets one verdict per window. Default: 1s.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                type: object
                x-kubernetes-validations:
                - message: spec.scoring.window must be between 100ms and 60s
                  rule: '!has(self.window) || (((self.window.indexOf(''d'') < 0 ? 0 : 24 * duration(self.window.substring(0, self.window.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.window.substring(self.window.indexOf(''d'') + 1)).getMilliseconds()) >= 100 && ((self.window.indexOf(''d'') < 0 ? 0 : 24 * duration(self.window.substring(0, self.window.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.window.substring(self.window.indexOf(''d'') + 1)).getMilliseconds()) <= 60000)'
                - message: spec.scoring.floor must be between 1ms and 10s
                  rule: '!has(self.floor) || (((self.floor.indexOf(''d'') < 0 ? 0 : 24 * duration(self.floor.substring(0, self.floor.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.floor.substring(self.floor.indexOf(''d'') + 1)).getMilliseconds()) >= 1 && ((self.floor.indexOf(''d'') < 0 ? 0 : 24 * duration(self.floor.substring(0, self.floor.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.floor.substring(self.floor.indexOf(''d'') + 1)).getMilliseconds()) <= 10000)'
                - message: spec.scoring.halfLife must be between 10s and 720h
                  rule: '!has(self.halfLife) || (((self.halfLife.indexOf(''d'') < 0 ? 0 : 24 * duration(self.halfLife.substring(0, self.halfLife.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.halfLife.substring(self.halfLife.indexOf(''d'') + 1)).getMilliseconds()) >= 10000 && ((self.halfLife.indexOf(''d'') < 0 ? 0 : 24 * duration(self.halfLife.substring(0, self.halfLife.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.halfLife.substring(self.halfLife.indexOf(''d'') + 1)).getMilliseconds()) <= 2592000000)'
                - message: spec.scoring.recovery must be between 1s and 1h
                  rule: '!has(self.recovery) || (((self.recovery.indexOf(''d'') < 0 ? 0 : 24 * duration(self.recovery.substring(0, self.recovery.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.recovery.substring(self.recovery.indexOf(''d'') + 1)).getMilliseconds()) >= 1000 && ((self.recovery.indexOf(''d'') < 0 ? 0 : 24 * duration(self.recovery.substring(0, self.recovery.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.recovery.substring(self.recovery.indexOf(''d'') + 1)).getMilliseconds()) <= 3600000)'
              storage:
                default:
                  size: 8Gi
                  whenDeleted: Retain
                description: The volume of each member.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 2048
                      type: string
                    description: Additional annotations for the PVCs, including that of a managed MongoDB.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: 'keys must not begin with raftery.dev/: the operator sets these annotations'
                      rule: self.all(k, !k.startsWith('raftery.dev/'))
                    - message: keys must be names with an optional prefix, such as team or example.com/team
                      rule: self.all(k, k.size() <= 253 && k.matches(r'^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-_.A-Za-z0-9]{0,61}[A-Za-z0-9])?$'))
                  maxSize:
                    description: |-
                      If set, the operator expands the volumes up to this size before they are full, and a default
                      quota grows with them, which restarts the pods one at a time. Their storage class must allow
                      expansion.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 64Mi to 1Ei, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('64Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Ei')))
                  quota:
                    description: |-
                      The cluster refuses writes once its database, including old revisions, has reached this
                      size. From 1Mi to size or maxSize; the files can take twice as much. Default: 2Gi, or for a
                      new cluster as much of that as its volumes hold. A change restarts the pods one at a time.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 1Mi to 1Ei, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('1Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Ei')))
                  size:
                    default: 8Gi
                    description: |-
                      Size of each member's volume, for example 8Gi; at least 64Mi. Volumes can grow if their
                      storage class allows it, and never shrink.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a size from 64Mi to 1Ei, with a unit such as Ki, Mi, Gi, M or G. A number without a unit means bytes
                      optionalOldSelf: true
                      rule: (oldSelf.hasValue() && oldSelf.value() == self) || ((type(self) == int || self.matches(r'^[0-9]*\.?[0-9]+([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$')) && !quantity(string(self)).isLessThan(quantity('64Mi')) && !quantity(string(self)).isGreaterThan(quantity('1Ei')))
                  storageClassName:
                    description: |-
                      Storage class of the volumes. Default: the default storage class of the Kubernetes cluster.
                      After a change, the members migrate to new volumes one at a time.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                      rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  whenDeleted:
                    default: Retain
                    description: |-
                      What happens to the volumes when the RaftCluster is deleted. Retain keeps them, and a new
                      RaftCluster with the same name reuses them. Delete deletes them. A change to Retain also
                      takes effect while the cluster is paused.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
                x-kubernetes-validations:
                - message: spec.storage.quota must be at most spec.storage.size, or maxSize if that is set
                  rule: '!has(self.quota) || !quantity(string(self.quota)).isGreaterThan(has(self.maxSize) ? quantity(string(self.maxSize)) : quantity(string(self.size)))'
                - message: spec.storage.maxSize must be at least spec.storage.size
                  rule: '!has(self.maxSize) || !quantity(string(self.maxSize)).isLessThan(quantity(string(self.size)))'
              tls:
                default:
                  caOverlap: 24h
                  certificateLifetime: 2160h
                  verifyPeerAddresses: true
                description: |-
                  Where the certificates come from.
                  Default: the operator issues and renews all of them.
                properties:
                  caOverlap:
                    default: 24h
                    description: |-
                      Time that clients get to reload the Secret `<name>-client`, 1s to 8760h. A rotation of the
                      CAs waits this long before it uses the new CA, and again before it drops the old one.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  certificateLifetime:
                    default: 2160h
                    description: |-
                      Lifetime of the certificates that the operator issues, 1m to 8760h. They are renewed after
                      two thirds of it, without a restart.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration with the units d, h, m, s or ms, such as 100ms, 1m30s, 1.5h or 7d
                      rule: self.matches(r'^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$')
                  clientCASecretRef:
                    description: |-
                      Secret with ca.crt: the CAs whose certificates give clients access to all data, or with
                      spec.auth the permissions of the user in their common name. Default: the operator's client
                      CA, with a client certificate in the Secret `<name>-client`. Naming another Secret restarts
                      the pods one at a time.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  extraNames:
                    description: |-
                      Additional DNS names and IP addresses at which clients reach the cluster, for example those
                      of a load balancer. Has no effect with serverSecretRef.
                    items:
                      maxLength: 253
                      type: string
                      x-kubernetes-validations:
                      - message: must be a DNS name or an IP address, without a scheme, a port or a final dot
                        rule: self.matches(r'^((\*\.)?[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?(\.[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?)*|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4})$')
                    maxItems: 32
                    type: array
                  peerSecretRef:
                    description: |-
                      Secret with tls.crt, tls.key and ca.crt for the connections between members. The certificate
                      must name `*.<name>-peers.<namespace>.svc` and allow server and client authentication. Its
                      CA should sign nothing else. Default: the operator issues one certificate for each member.
                      Immutable, but the content of the Secret may change.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  serverSecretRef:
                    description: |-
                      Secret with tls.crt and tls.key, which the members present to clients. Its ca.crt is copied
                      to the Secret `<name>-client`. Default: the operator issues the certificates. Naming another
                      Secret restarts the pods one at a time.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a name of lower-case letters, digits, '-' and '.' that begins and ends with a letter or digit
                          rule: self.matches(r'^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                    required:
                    - name
                    type: object
                  verifyPeerAddresses:
                    default: true
                    description: |-
                      Whether a member's connections must come from an address that its certificate names. Set it
                      to false if a service mesh hides the addresses. A change restarts the pods one at a time.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: spec.tls.peerSecretRef is immutable
                  rule: has(self.peerSecretRef) == has(oldSelf.peerSecretRef) && (!has(self.peerSecretRef) || self.peerSecretRef.name == oldSelf.peerSecretRef.name)
                - message: spec.tls.certificateLifetime must be between 1m and 8760h
                  rule: '!has(self.certificateLifetime) || (((self.certificateLifetime.indexOf(''d'') < 0 ? 0 : 24 * duration(self.certificateLifetime.substring(0, self.certificateLifetime.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.certificateLifetime.substring(self.certificateLifetime.indexOf(''d'') + 1)).getMilliseconds()) >= 60000 && ((self.certificateLifetime.indexOf(''d'') < 0 ? 0 : 24 * duration(self.certificateLifetime.substring(0, self.certificateLifetime.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.certificateLifetime.substring(self.certificateLifetime.indexOf(''d'') + 1)).getMilliseconds()) <= 31536000000)'
                - message: spec.tls.caOverlap must be between 1s and 8760h
                  rule: '!has(self.caOverlap) || (((self.caOverlap.indexOf(''d'') < 0 ? 0 : 24 * duration(self.caOverlap.substring(0, self.caOverlap.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.caOverlap.substring(self.caOverlap.indexOf(''d'') + 1)).getMilliseconds()) >= 1000 && ((self.caOverlap.indexOf(''d'') < 0 ? 0 : 24 * duration(self.caOverlap.substring(0, self.caOverlap.indexOf(''d'')) + ''h'').getMilliseconds()) + duration(''0s'' + self.caOverlap.substring(self.caOverlap.indexOf(''d'') + 1)).getMilliseconds()) <= 31536000000)'
              unhealthyPodEvictionPolicy:
                description: |-
                  When the PodDisruptionBudget lets a drain evict a pod that runs but is not ready.
                  IfHealthyBudget: only while enough others are ready, so a cluster without a quorum blocks
                  drains. AlwaysAllow: at any time, which can prolong an outage. Default: IfHealthyBudget.
                enum:
                - IfHealthyBudget
                - AlwaysAllow
                - null
                type: string
              version:
                description: |-
                  Version of the Raftery nodes, 0.11.0 or later. Its minor version must not be newer than
                  the operator's. Default: the version and image that were rolled out last, or the operator's
                  version for a new cluster. Upgrading the operator therefore restarts no members.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: must be a version with three numbers, such as 0.13.0 or v0.13.0
                  rule: self.matches(r'^v?(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}(-[0-9A-Za-z.-]+)?$')
            type: object
            x-kubernetes-validations:
            - message: 'spec.auth.raftUsers requires spec.clientAccess: MutualTLS without spec.tls.clientCASecretRef, because RaftUsers log in with certificates of the operator''s CA'
              rule: '!has(self.auth) || !has(self.auth.raftUsers) || ((!has(self.clientAccess) || self.clientAccess == ''MutualTLS'') && !has(self.tls.clientCASecretRef))'
            - message: 'spec.auth.raftUsers requires a rule in spec.quotas with each: true, a size, and the part of its prefix before {namespace}, so that one team cannot fill the cluster'
              rule: '!has(self.auth) || !has(self.auth.raftUsers) || (has(self.quotas) && self.quotas.exists(q, has(q.each) && q.each && has(q.size) && q.prefix + ''{namespace}/'' == self.auth.raftUsers.prefix))'
            - message: 'spec.tls.clientCASecretRef requires spec.clientAccess: MutualTLS, because TLS and Plaintext ask clients for no certificate'
              rule: '!has(self.clientAccess) || self.clientAccess == ''MutualTLS'' || !has(self.tls.clientCASecretRef)'
            - message: 'with spec.tls.clientCASecretRef, spec.backup and spec.bootstrap.backup need a clientSecretRef: a certificate of that CA with the common name raftery:backup'
              rule: '!has(self.tls.clientCASecretRef) || (has(self.backup) ? has(self.backup.clientSecretRef) : !has(self.bootstrap) || !has(self.bootstrap.backup) || has(self.bootstrap.backup.clientSecretRef))'
            - message: spec.bootstrap.backup.volumeClaimName must be set for a file:// URL
              rule: '!has(self.bootstrap) || !has(self.bootstrap.backup) || !has(self.bootstrap.backup.url) || !self.bootstrap.backup.url.startsWith(''file:'') || has(self.bootstrap.backup.volumeClaimName) || (has(self.backup) && has(self.backup.volumeClaimName))'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the cluster, and what the operator does next.
            properties:
              advice:
                description: The recommended next step, with the command to run.
                type: string
              alarms:
                description: Active alarms. The condition Writable tells whether they refuse writes.
                items:
                  description: An alarm, as `etcdctl alarm list` shows it.
                  properties:
                    member:
                      description: Pod of the member that lacks space, or whose data differs.
                      type: string
                    type:
                      description: 'NOSPACE: the quota is reached, or volumes are full. CORRUPT: members have different data.'
                      enum:
                      - NOSPACE
                      - CORRUPT
                      type: string
                  required:
                  - type
                  type: object
                type: array
              auth:
                description: State of authentication. Absent while it is off and there is no spec.auth.
                properties:
                  enabled:
                    default: false
                    description: Whether clients must log in as a user.
                    type: boolean
                  users:
                    default: []
                    description: The users of spec.auth that exist in the cluster.
                    items:
                      type: string
                    type: array
                type: object
              backup:
                description: |-
                  What spec.backup can restore. The figures are refreshed about every 30 seconds, less often
                  with many clusters, and stay while the cluster or the backup pod is down.
                properties:
                  complete:
                    description: 'While the cluster is stopped: whether the backup has all its writes. Absent if that is unknown.'
                    type: boolean
                  fork:
                    description: |-
                      Set while another history has writes that the cluster lacks, until you choose one of the
                      histories.
                    properties:
                      clusterRevision:
                        default: 0
                        description: The revision at which the cluster's current history began.
                        format: int64
                        type: integer
                      history:
                        default: ''
                        description: The other history.
                        type: string
                      revision:
                        default: 0
                        description: Its newest revision.
                        format: int64
                        type: integer
                    type: object
                  history:
                    description: |-
                      The backup history to which changes are added. Like a PostgreSQL timeline, a history is an
                      unbroken sequence of one cluster's revisions.
                    type: string
                  recoverableFrom:
                    description: |-
                      The start of the recovery window. A point-in-time recovery can target any time from this one
                      to recoverableUntil.
                    format: date-time
                    type: string
                  recoverableUntil:
                    description: 'The recovery point: the backup has all writes before this time.'
                    format: date-time
                    type: string
                  revision:
                    description: The newest revision in the backup.
                    format: int64
                    type: integer
                  stoppedAtRevision:
                    description: 'While the cluster is stopped: the last revision that its members reported.'
                    format: int64
                    type: integer
                  url:
                    default: ''
                    description: The backup that the other fields describe.
                    type: string
                  verifiedAt:
                    description: The time of the last test restore whose hash matched the cluster's.
                    format: date-time
                    type: string
                type: object
              clientAccess:
                description: What clients need to connect.
                enum:
                - MutualTLS
                - TLS
                - Plaintext
                type: string
              clusterID:
                description: Cluster ID, in hexadecimal.
                type: string
              clusterVersion:
                description: |-
                  The cluster version, the oldest release that supports it, and the trial period after an
                  upgrade.
                properties:
                  current:
                    default: 0
                    description: The present cluster version.
                    format: int64
                    type: integer
                  oldestRelease:
                    default: ''
                    description: The oldest release to which the members can be rolled back.
                    type: string
                  trial:
                    description: Only during the trial period after an upgrade.
                    properties:
                      endsAt:
                        description: When the trial ends if all members keep running. Absent if upgradeDelay is never.
                        format: date-time
                        type: string
                      next:
                        default: 0
                        description: The cluster version after the trial.
                        format: int64
                        type: integer
                    type: object
                type: object
              conditions:
                default: []
                description: |-
                  Conditions: Ready, Writable, Reconciling, Stalled, QuorumHealthy, StorageFits,
                  MembersSpread, CertificatesReady, PeersIdentified, ClientsAuthenticated and
                  DisasterRecoveryReady; LedgerExported if a MongoDB is configured; UsersReady with spec.auth; BackupCurrent with spec.backup, and
                  during a restore; RestoreSucceeded with the annotation
                  raftery.dev/restore; ZonesSpread with three or more zones;
                  QuotasApplied and QuotasFit with spec.quotas;
                  MonitoringReady with monitoring; NodeLost while a pod cannot terminate
                  because its Kubernetes node is not ready.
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
              defaults:
                description: |-
                  The chart's clusterDefaults that apply, in the form of the spec. They are those from when the
                  cluster was created, except for what the spec sets or ignores.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              founded:
                default: false
                description: |-
                  True once the members have joined for the first time. It is set before the cluster accepts
                  clients, and prevents the operator from ever bootstrapping this cluster again.
                type: boolean
              handled:
                default: {}
                description: The last values of the annotations that the operator has handled.
                properties:
                  recover:
                    description: raftery.dev/recover, once the member has continued or the request was declined.
                    type: string
                  replace:
                    description: raftery.dev/replace, once this member is removed.
                    type: string
                  restart:
                    description: raftery.dev/restart, once all members have restarted.
                    type: string
                  restore:
                    description: raftery.dev/restore, as soon as the conditions take it into account.
                    type: string
                  rotateCA:
                    description: raftery.dev/rotate-ca, once the rotation has started.
                    type: string
                  transfer:
                    description: raftery.dev/transfer, once the transfer was tried or declined.
                    type: string
                type: object
              image:
                description: Image of that version.
                type: string
              import:
                description: Progress of the import. Only for a cluster that was created with spec.bootstrap or spec.backup.
                properties:
                  doneBytes:
                    default: 0
                    description: The number of bytes imported so far, counted in the same way as for the quota.
                    format: int64
                    type: integer
                  phase:
                    default: Waiting
                    description: |-
                      Waiting: no import has begun. Running: one has begun; if it was interrupted, repeat its
                      command. Finished: clients are served.
                    enum:
                    - Waiting
                    - Running
                    - Finished
                    type: string
                  revision:
                    default: 0
                    description: The revision of the snapshot; 0 until the import begins.
                    format: int64
                    type: integer
                  totalBytes:
                    default: 0
                    description: The size of the snapshot's data, counted in the same way as for the quota.
                    format: int64
                    type: integer
                type: object
              leader:
                description: Pod of the Raft leader.
                type: string
              leaderSince:
                description: Time since which the operator has seen this leader in this term.
                format: date-time
                type: string
              ledgerWindowsLost:
                description: Number of ledger windows that members deleted before they were exported to MongoDB.
                format: int64
                type: integer
              lineage:
                description: |-
                  Identifies the history of the data, in hexadecimal. It changes when one member continues
                  alone: after a lost quorum, or as a copy in another namespace.
                type: string
              members:
                default: []
                description: Members, ordered by ordinal.
                items:
                  description: Status of one member.
                  properties:
                    capacity:
                      description: Current capacity of the volume.
                      type: string
                    claim:
                      description: Name of the PersistentVolumeClaim.
                      type: string
                    claimUID:
                      description: UID of the PersistentVolumeClaim.
                      type: string
                    diskFreeBytes:
                      description: Free space on the volume.
                      format: int64
                      type: integer
                    fastScore:
                      description: |-
                        Slowness: whether the member is slow at the moment, 1 (no) to 100 (yes). A member with 80
                        or more should not lead.
                      format: int64
                      type: integer
                    id:
                      description: Member ID, in hexadecimal. IDs are never reused.
                      type: string
                    incarnation:
                      description: Identifies the data directory to which the ID belongs, in hexadecimal.
                      type: string
                    lastVerdict:
                      description: 'The member''s last verdict: points and reason.'
                      type: string
                    name:
                      description: Name of the member and of its pod.
                      type: string
                    nodeName:
                      description: Kubernetes node of the pod.
                      type: string
                    ordinal:
                      description: StatefulSet ordinal. A replacement gets a new ID and keeps the ordinal.
                      format: int32
                      type: integer
                    phase:
                      description: Lifecycle phase of the member, as the operator sees it.
                      enum:
                      - Joining
                      - Active
                      - Unreachable
                      - Replacing
                      - Stopped
                      type: string
                    phaseSince:
                      description: Time since which the member has been in this phase.
                      format: date-time
                      type: string
                    problem:
                      description: Why the member does not work. Absent if it does.
                      type: string
                    quarantined:
                      description: |-
                        The proof that the member's history has diverged from the cluster's. The member serves no keys,
                        and its volume stays until you replace it or recover from it. Absent unless it is quarantined.
                      type: string
                    rank:
                      description: Rank in the preferred order of leadership. 1 is best.
                      format: int32
                      type: integer
                    ready:
                      description: Whether the pod is ready.
                      type: boolean
                    role:
                      description: Raft role.
                      enum:
                      - Learner
                      - Follower
                      - Leader
                      type: string
                    score:
                      description: |-
                        Score, -1000 (worst) to 1000 (best): the sum of the member's verdicts, in which
                        old verdicts fade. The scores, the rank and the last verdict are refreshed every 30 seconds.
                      format: int64
                      type: integer
                    shedding:
                      description: Why the member directs its clients to other members. Absent if it does not.
                      properties:
                        message:
                          description: The evidence. It is refreshed every 30 seconds.
                          type: string
                        reason:
                          description: Slow or Behind.
                          enum:
                          - Slow
                          - Behind
                          type: string
                      required:
                      - message
                      - reason
                      type: object
                    slow:
                      description: When the member was slow. Absent if it was not.
                      properties:
                        minutes:
                          description: |-
                            The last 30 minutes, the newest last: `#` if the member had a Slowness of 80 or more and kept
                            being penalised, otherwise `.`.
                          maxLength: 30
                          type: string
                        since:
                          description: The same as slowSince.
                          format: date-time
                          type: string
                        until:
                          description: The newest of these minutes.
                          format: date-time
                          type: string
                      type: object
                    slowSince:
                      description: Time since which the operator treats the member as slow. Absent if it does not.
                      format: date-time
                      type: string
                  required:
                  - id
                  - ordinal
                  - phase
                  type: object
                type: array
              observedGeneration:
                description: Generation of the spec that this status refers to; -1 until the operator has seen the spec.
                format: int64
                type: integer
              operator:
                description: Private notes of the operator. Their format may change at any time.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              plan:
                description: What the operator is doing or waiting for.
                type: string
              quotas:
                description: The rules of spec.quotas that are full or nearly full. Absent while no rule is in force.
                properties:
                  full:
                    default: []
                    description: The rules with a prefix that has reached a limit, or that refuses writes above 80 %.
                    items:
                      type: string
                    type: array
                  nearlyFull:
                    default: []
                    description: The other rules with a prefix that has reached 80 %. A rule stays here until it is below 75 %.
                    items:
                      type: string
                    type: array
                type: object
              readyReplicas:
                default: 0
                description: Number of voting members whose pod is ready.
                format: int32
                type: integer
              recovery:
                description: The members from which the cluster could continue. Only while the quorum is lost.
                properties:
                  best:
                    default: ''
                    description: ID of the survivor with the newest data, in hexadecimal.
                    type: string
                  lineage:
                    default: ''
                    description: The current lineage, which a recovery replaces with a new one, in hexadecimal.
                    type: string
                  silent:
                    default: []
                    description: Pods of the voters that are unreachable. Their volumes may have newer data.
                    items:
                      type: string
                    type: array
                  survivors:
                    default: []
                    description: The members that respond and have data, the best one first. Quarantined members come last.
                    items:
                      description: A member that responds and has data.
                      properties:
                        id:
                          default: ''
                          description: Member ID, in hexadecimal.
                          type: string
                        index:
                          default: 0
                          description: Index of the last entry in its log.
                          format: int64
                          type: integer
                        pod:
                          default: ''
                          description: Name of its pod.
                          type: string
                        revision:
                          default: 0
                          description: The revision that it has applied. Its log may contain later writes.
                          format: int64
                          type: integer
                        term:
                          default: 0
                          description: Raft term of the last entry in its log.
                          format: int64
                          type: integer
                      type: object
                    type: array
                type: object
              replacements:
                description: Start times of the replacements that count against spec.healing.maxReplacementsPerHour.
                items:
                  description: Time is a wrapper around time.Time which supports correct marshaling to YAML and JSON.  Wrappers are provided for many of the factory methods that the time package offers.
                  format: date-time
                  type: string
                type: array
              replicas:
                default: 0
                description: Number of voting members.
                format: int32
                type: integer
              restore:
                description: The last restore in place that the annotation raftery.dev/restore requested.
                properties:
                  advice:
                    description: The commands that confirm, cancel or undo the restore.
                    type: string
                  discard:
                    default: false
                    description: If true, the old data is deleted even if its last write cannot be verified.
                    type: boolean
                  dryRun:
                    default: false
                    description: If true, the restore stops after the test restore.
                    type: boolean
                  message:
                    default: ''
                    description: Describes the phase, with the cause of a failure.
                    type: string
                  phase:
                    default: Proving
                    description: |-
                      Clients are locked out from Fencing to Restoring. Held: the last write cannot be verified.
                      After Refused and Cancelled, the cluster has its old data.
                    enum:
                    - Proving
                    - Proven
                    - Fencing
                    - Storing
                    - Held
                    - Replacing
                    - Restoring
                    - Done
                    - Refused
                    - Cancelled
                    type: string
                  progress:
                    description: The long step that is running. It changes at most every five seconds within a phase.
                    properties:
                      percent:
                        description: The finished part of the step, if its size is known.
                        format: int32
                        type: integer
                      secondsLeft:
                        description: The estimated time from updatedAt to the end of the step.
                        format: int64
                        type: integer
                      startPercent:
                        description: The finished part at startedAt.
                        format: int32
                        type: integer
                      startedAt:
                        description: When the operator first saw the step.
                        format: date-time
                        type: string
                      step:
                        default: ''
                        description: The name of the step.
                        type: string
                      updatedAt:
                        description: When these values last changed.
                        format: date-time
                        type: string
                    type: object
                  request:
                    default: ''
                    description: The annotation raftery.dev/restore, without dry-run, discard and cancel.
                    type: string
                  revisionBefore:
                    description: The cluster's revision at the time of the test restore.
                    format: int64
                    type: integer
                  target:
                    description: The result of the test restore.
                    properties:
                      bytes:
                        default: 0
                        description: The size of the data, counted in the same way as for the quota.
                        format: int64
                        type: integer
                      history:
                        default: ''
                        description: The history of the backup that has the data.
                        type: string
                      keys:
                        default: 0
                        description: The number of keys.
                        format: int64
                        type: integer
                      revision:
                        default: 0
                        description: The newest restored revision.
                        format: int64
                        type: integer
                      time:
                        default: ''
                        description: No restored write is later.
                        type: string
                      users:
                        default: 0
                        description: The number of users.
                        format: int64
                        type: integer
                      warnings:
                        default: []
                        description: Warnings of the test restore.
                        items:
                          type: string
                        type: array
                    type: object
                  undo:
                    description: The state in the backup that has the old data. Restore this state to roll back the restore.
                    properties:
                      history:
                        default: ''
                        description: The history of the backup that has the write.
                        type: string
                      revision:
                        default: 0
                        description: Its revision.
                        format: int64
                        type: integer
                    type: object
                type: object
              rollout:
                description: Only while a rollout counts against the chart's maxConcurrentRollouts, or waits because of it.
                properties:
                  phase:
                    description: |-
                      Waiting: other clusters have all slots. Rolling: this cluster has one. Failed: it keeps its
                      slot until the change is corrected or undone.
                    enum:
                    - Waiting
                    - Rolling
                    - Failed
                    type: string
                  waitingFor:
                    description: The clusters that have the slots, as NAMESPACE/NAME.
                    items:
                      type: string
                    type: array
                required:
                - phase
                type: object
              selector:
                description: Label selector of the members' pods, for the scale subresource.
                type: string
              storage:
                description: The database size, the quota and the free disk space.
                properties:
                  compactedForQuota:
                    description: The revision to which the history was last compacted because the quota was nearly reached.
                    format: int64
                    type: integer
                  dataBytes:
                    default: 0
                    description: The database size on the leader, including old revisions.
                    format: int64
                    type: integer
                  diskFreeBytes:
                    description: Free space on the fullest volume of a member.
                    format: int64
                    type: integer
                  quotaBytes:
                    default: 0
                    description: The limit for dataBytes.
                    format: int64
                    type: integer
                type: object
              swap:
                description: The slow member that is being replaced.
                properties:
                  extra:
                    description: Ordinal of the additional member that votes in its place.
                    format: int32
                    type: integer
                  id:
                    description: ID of the slow member, in hexadecimal.
                    type: string
                  ordinal:
                    description: StatefulSet ordinal of the slow member.
                    format: int32
                    type: integer
                  since:
                    description: Start time of the replacement.
                    format: date-time
                    type: string
                required:
                - extra
                - id
                - ordinal
                - since
                type: object
              term:
                description: Current Raft term.
                format: int64
                type: integer
              version:
                description: Last version that was rolled out to all members. It is used if spec.version is not set.
                type: string
            type: object
        required:
        - spec
        title: RaftCluster
        type: object
        x-kubernetes-validations:
        - message: 'spec.tls.peerSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!has(self.spec.tls.peerSecretRef) || self.spec.tls.peerSecretRef.name != self.metadata.name + ''-ca'''
        - message: 'spec.tls.serverSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!has(self.spec.tls.serverSecretRef) || self.spec.tls.serverSecretRef.name != self.metadata.name + ''-ca'''
        - message: 'spec.tls.clientCASecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!has(self.spec.tls.clientCASecretRef) || self.spec.tls.clientCASecretRef.name != self.metadata.name + ''-ca'''
        - message: 'spec.ledger.mongodb.uriSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!has(self.spec.ledger.mongodb) || !has(self.spec.ledger.mongodb.uriSecretRef) || self.spec.ledger.mongodb.uriSecretRef.name != self.metadata.name + ''-ca'''
        - message: 'spec.ledger.mongodb.caSecretRef must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!has(self.spec.ledger.mongodb) || !has(self.spec.ledger.mongodb.caSecretRef) || self.spec.ledger.mongodb.caSecretRef.name != self.metadata.name + ''-ca'''
        - message: 'spec.auth.users must not contain <name>-client: that is the user of the Secret <name>-client, which has all rights'
          rule: '!has(self.spec.auth) || !has(self.spec.auth.users) || !((self.metadata.name + ''-client'') in self.spec.auth.users.map(u, u.name))'
        - message: 'spec.backup must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!(has(self.spec.backup)) || !((self.metadata.name + ''-ca'') in [has(self.spec.backup.credentialsSecretRef) ? self.spec.backup.credentialsSecretRef.name : '''', has(self.spec.backup.keySecretRef) ? self.spec.backup.keySecretRef.name : '''', has(self.spec.backup.caSecretRef) ? self.spec.backup.caSecretRef.name : '''', has(self.spec.backup.clientSecretRef) ? self.spec.backup.clientSecretRef.name : ''''])'
        - message: 'spec.bootstrap.backup must not name the Secret <name>-ca: the operator keeps its CA keys there'
          rule: '!(has(self.spec.bootstrap) && has(self.spec.bootstrap.backup)) || !((self.metadata.name + ''-ca'') in [has(self.spec.bootstrap.backup.credentialsSecretRef) ? self.spec.bootstrap.backup.credentialsSecretRef.name : '''', has(self.spec.bootstrap.backup.keySecretRef) ? self.spec.bootstrap.backup.keySecretRef.name : '''', has(self.spec.bootstrap.backup.caSecretRef) ? self.spec.bootstrap.backup.caSecretRef.name : '''', has(self.spec.bootstrap.backup.clientSecretRef) ? self.spec.bootstrap.backup.clientSecretRef.name : ''''])'
        - message: metadata.name must be at most 40 characters long
          rule: self.metadata.name.size() <= 40
        - message: 'metadata.name must be a DNS-1035 label: lower-case letters, digits and ''-'', starting with a letter, ending with a letter or digit'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
