# See docs/kubernetes.md for the procedures that use these values.

image:
  repository: invoke-kv
  # The default is the version of a packaged chart.
  tag: ""
  pullSecrets: []

# The number of nodes in the cluster's configuration. Follow the scaling procedure to change it.
nodes: 3
# The number of pods that run. The default is `nodes`. Only scaling and restores need another value.
pods: null

auth:
  # An existing Secret whose key `admin` has the administrator's secret. The default is RELEASE-secrets.
  secretName: ""

tls:
  # An existing Secret with tls.crt, tls.key and ca.crt. If it is set, clients and peers must use TLS.
  secretName: ""
  # With config.tls_clients=required: an existing Secret with the tls.crt and tls.key of a client certificate, for the
  # invoke-kv command in the pods, the backup jobs and Prometheus.
  clientSecretName: ""

# The URL at which applications reach the HTTP port. The default is http://RELEASE:7301, or https:// with TLS.
publicUrl: ""

# Server settings; see `invoke-kvd --help-config`. For example, `replicas: 3` stores each shard on three nodes.
config: {}

# The server fits its memory settings to limits.memory, which should be at least 1Gi. It can use four fifths of that,
# so set requests.memory to the same value. Its default is lower because an upgraded pod must still fit on its host.
resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 6Gi}

storage:
  size: 20Gi
  className: ""

zones:
  topologyKey: topology.kubernetes.io/zone
  # DoNotSchedule enforces an even spread, but requires the label on all hosts.
  whenUnsatisfiable: ScheduleAnyway
  # Passes the pod's label `topologyKey` to the node as its `zone`, for replica placement. Kubernetes or an admission
  # webhook must copy that label from the host to the pod.
  fromPodLabel: false

nodeSelector: {}
tolerations: []
priorityClassName: ""
# Additional metadata for the nodes' pods.
podAnnotations: {}
podLabels: {}

# The longest time for which a ready node delays its shutdown while another node is down or catching up.
stopWaitSeconds: 600

serviceAccount:
  create: false
  # The default is RELEASE if `create` is set, and otherwise the namespace's default account.
  name: ""
  annotations: {}

service:
  type: ClusterIP
  annotations: {}
  loadBalancerSourceRanges: []
  # ClientIP sends all connections of a pod to one node, which Celery requires. None spreads them over all nodes.
  # The default is ClientIP, except for the type LoadBalancer, because the built-in controller of AWS rejects it.
  sessionAffinity: ""

networkPolicy:
  # Allows only the nodes to connect to the peer port. The cluster's network plugin must support policies.
  enabled: false
  # The `from` entries for the client and HTTP ports; include Prometheus. An empty list allows every source, even in a
  # namespace that denies traffic by default.
  clients: []

backup:
  # An s3:// URL. Either this or claimName enables scheduled backups and the archiver.
  target: ""
  # An existing PersistentVolumeClaim that all pods can mount at once (ReadWriteMany).
  claimName: ""
  # An existing Secret with `credentials` for S3, `key` if `encrypt` is set, and `secret` if `user` is set.
  secretName: ""
  encrypt: false
  # A named credential with the backup role. Without one, the jobs log in as the administrator.
  user: ""
  # How often a job checks whether the daily backup is due.
  schedule: "7 * * * *"
  # Further lines of backup.conf, such as `at` and `keep_daily`.
  settings: {}
  # The working space of a job or a restore. It needs twice the size of the data.
  scratchSize: 20Gi
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 2Gi}

restore:
  # Pods with an empty volume restore from the backup target, unless the cluster is running.
  enabled: false
  # A time, `latest` for the whole archive, or "" for the newest backup alone.
  until: latest
  # The history to restore, as NAME-ID. It is needed only if the target has several and none continues the others.
  cluster: ""

serviceMonitor:
  # Requires the Prometheus Operator.
  enabled: false
  interval: 15s
  labels: {}
  # With TLS: an existing Secret with the `username` and `password` of a credential with the monitor role.
  secretName: ""
