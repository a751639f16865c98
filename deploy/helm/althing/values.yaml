# See docs/guide/containers.md.

image:
  # No image is published. Build deploy/Dockerfile and push it to your registry.
  repository: althing
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The cluster's name, as given to `althing init --cluster`. The certificates contain it.
cluster: althing
clusterDomain: cluster.local

replicas: 3
# The pods that form the new cluster. Further pods join it after `althing member add`. Never raise this value later.
initialReplicas: 3
# A pod's node id is its ordinal plus one. Name the exceptions, in decimal: ids are never reused, so a pod that returns
# after `althing member remove` has a new one. Example: { "3": 6 }
nodeIds: {}

# Further fields of every node's configuration file; see docs/guide/configuration.md. A change restarts the pods.
config: {}

administrator:
  # Must be the user of `althing init --user`, whose client certificate the profile has.
  name: admin
  # A secret whose key `password` is the first password. Empty: the administrator has only the client certificate.
  passwordSecret: ""

tls:
  # Pod NAME reads ca.crt, tls.crt and tls.key from the secret NAME plus this suffix.
  secretSuffix: -tls
  # A secret with tls.crt and tls.key that the public port presents instead of the node's certificate.
  publicSecret: ""

zones:
  # The label of Kubernetes' nodes over whose values the pods are spread. Empty: no spreading.
  topologyKey: topology.kubernetes.io/zone
  # DoNotSchedule enforces the spread, and leaves pods pending if Kubernetes' nodes lack the label.
  whenUnsatisfiable: ScheduleAnyway
  # The label of the pod that becomes the node's zone. Kubernetes copies it from its node (PodTopologyLabelsAdmission).
  podLabel: topology.kubernetes.io/zone

# hard: never two pods on one machine. soft: only if there is no other place.
antiAffinity: hard

storage:
  size: 20Gi
  # Empty: the default class.
  className: ""

service:
  type: ClusterIP
  port: 7400
  annotations: {}

serviceMonitor:
  # Needs the Prometheus operator.
  enabled: false
  # A secret whose key `token` is a token of a user with the permission `monitor`.
  tokenSecret: ""
  # The name in the certificate of the public port. Default: that of the client service. Required with tls.publicSecret.
  serverName: ""
  interval: 30s
  labels: {}

# No CPU limit: a throttled node misses heartbeats.
resources:
  requests: { cpu: "1", memory: 2Gi }

# Must exceed config.shutdownDelayMs plus twice config.shutdownGraceMs.
terminationGracePeriodSeconds: 60
priorityClassName: ""
# An existing service account, such as one with an AWS role for backups. Empty: that of the namespace.
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# For example, credentials and a volume for backups.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
