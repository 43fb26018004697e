# docs/operations/kubernetes.md describes the procedures.

# An image built from deploy/container/Dockerfile.
image:
  repository: callsign
  tag: ""  # empty: the appVersion of the chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# 3, 5 or 7.
replicas: 3

# Options of callsignd, without the dashes. The quotas must fit the limit of memory: see "Memory"
# in docs/operations/sizing.md.
options:
  names-max-mib: 70
  values-max-mib: 16

# More host names for the certificates of the replicas.
httpNames: []
clusterDomain: cluster.local

# How long a pod that is to stop keeps serving while another voter is missing. With more than 3
# replicas it is at least 60, for scaling down.
stopWaitSeconds: 86400

# Of each replica.
resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 1100Mi}
# Of each other container.
helperResources:
  requests: {cpu: 10m, memory: 16Mi}
  limits: {memory: 128Mi}

# The volume of each replica. Kubernetes does not let an upgrade change these values.
storage:
  size: 4Gi
  className: ""  # empty: the default class

backup:
  enabled: false
  schedule: "17 3 * * *"
  keep: 14
  size: 16Gi
  className: ""
  existingClaim: ""  # use this claim, and create none

# Objects for the Prometheus operator.
monitoring:
  serviceMonitor: false
  rules: false
  interval: 15s
  # Locks that must have a holder and a standby, as in [{names: [mailer]}, {env: "7", names: [a, b]}].
  # For scheduled jobs, add their period, as in {names: [report], runsEvery: day}.
  locks: []
  labels: {}

# Lets only replicas reach the peer port.
networkPolicy:
  enabled: true

# An application that holds the lock "example".
example:
  enabled: false

# For all pods. Where the platform assigns the ids, as OpenShift does, set the three to null.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
nodeSelector: {}
tolerations: []
priorityClassName: ""
allPods:
  labels: {}
  annotations: {}

# For the replicas. "required" needs one node for each of them.
antiAffinity: preferred
podLabels: {}
podAnnotations: {}

# The following requests discard data. Each takes effect at most once, and ends when it is removed.
# `clusterId` names the cluster that it replaces.

# After the loss of a majority: the cluster with this id continues with the data of one pod.
recover:
  clusterId: ""
  survivor: ""  # the number in the name of the pod

# Replaces all names and values by those of a backup. Give clusterId, id, or both.
restore:
  clusterId: ""  # empty: the cluster that the pods have when they first see the id
  id: ""  # a word that was not used before; empty: clusterId
  file: ""  # in the volume of the backups; empty: the newest
  above: ""  # as in `callsign snapshot restore --above`

# After the loss of all volumes: begins without names. The values are as for a restore.
startOver:
  clusterId: ""
  id: ""
