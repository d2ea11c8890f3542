# A published chart names the image that was published with it. The tag defaults to the chart's appVersion.
image:
  repository: ringlog
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods. A pod's ordinal is its node id.
replicas: 3
# The ids of the nodes that you have decommissioned. Lowering replicas may remove only these. Clear the list to raise replicas again.
decommissioned: []
# This many of the first pods are also controllers. It can be raised, but not lowered.
controllers: 3
# Defaults to the running cluster's, or else to a hash of the namespace and the release name. A restore needs a new one, and empty volumes.
clusterId: ""
clusterDomain: cluster.local

# Entries of server.properties, such as `log.retention.hours: 72`. They appear in the pods' annotations, so pass secret ones as KAFKA_*
# variables in extraEnv.
# A cluster stores min.insync.replicas at its first start, so change that with `/etc/ringlog/admin configs set broker default`.
config: {}
extraEnv: []

storage:
  # To raise it later, follow "Grow the volumes" in docs/deployment.md.
  size: 100Gi
  className: ""

tieredStorage:
  # The bucket, with an optional prefix: s3://, gs:// or az://. Topics with remote.storage.enable=true keep their history there.
  url: ""
  # For a store other than the cloud provider's own.
  endpoint: ""
  region: ""
  # static: the keys in secretName, or in extraEnv. web-identity: the service account's role on EKS or AKS.
  # container: EKS Pod Identity. instance: the cloud's metadata service, as for Workload Identity on GKE.
  credentials: static
  # A Secret with access-key-id and secret-access-key, which for az:// are the account and its key. For gs://, with credentials.json.
  secretName: ""

backup:
  # Backs up the whole cluster to the bucket in tieredStorage.url. It does not enable tiering for any topic.
  enabled: false
  # A Secret with the entry `password`. A restore needs that password, so keep a copy outside Kubernetes.
  secretName: ""

serviceAccount:
  create: false
  # Defaults to the name of the StatefulSet if it is created, and otherwise to the namespace's default account.
  name: ""
  # Such as eks.amazonaws.com/role-arn, azure.workload.identity/client-id or iam.gke.io/gcp-service-account.
  annotations: {}

# The limits set the number of shards and the size of the buffers.
resources:
  requests: {cpu: 2, memory: 4Gi}
  limits: {cpu: 2, memory: 4Gi}

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It enables TLS on all Kafka listeners and the console. The certificate must allow server
  # and client use, and name NAME.NAMESPACE.svc.DOMAIN, *.NAME-headless.NAMESPACE.svc.DOMAIN and the external hosts.
  secretName: ""
  # An entry of that Secret with both the key and the chain, such as tls-combined.pem. With it, renewal needs no restart.
  combinedPem: ""
  # mTLS for clients: none, requested or required. Nodes always require certificates of each other.
  clientAuth: none

sasl:
  # A Secret with node-password, and with client-passwords: one for each of the users, separated by commas.
  # It enables SCRAM-SHA-512 and ACLs.
  secretName: ""
  # Created at the first start.
  users: [admin]
  superUsers: [admin]

kerberos:
  # A Secret with krb5.conf, and with a keytab that has a key of SERVICE/HOST for the bootstrap address and for each pod's advertised host.
  # It adds GSSAPI for clients, and needs tls.secretName and sasl.secretName. The nodes keep using SCRAM.
  # Principals that are named like a SCRAM super user, such as admin@REALM, are refused. List a Kerberos super user only in sasl.superUsers.
  # Rules in config's sasl.kerberos.principal.to.local.rules must not map other principals to those names, or to ringlog-node.
  secretName: ""

console:
  # A Secret with the entry `token`, for a cluster without SASL. The console gets a Service with this, or with both TLS and SASL.
  tokenSecretName: ""

schemaRegistry:
  # Serves the schema registry at the Service NAME-registry, port 8081. With TLS it uses HTTPS, the certificate must also name
  # NAME-registry.NAMESPACE.svc.DOMAIN, and clients need a SASL user's password or a certificate.
  enabled: false

rack:
  # Sets broker.rack to the pod's zone, and spreads the pods evenly over the zones.
  enabled: false
  # Racks by Kubernetes node name. Needed before Kubernetes 1.35, which copies a node's zone label to its pods.
  # A change applies at a pod's next restart.
  byNode: {}

# For topics with replication.path=bucket (docs/zones.md). Needs rack.enabled and tieredStorage.url.
zones:
  # The clients' subnets by zone, as in {eu-west-1a: [10.0.0.0/20]}. A client's own token takes precedence.
  subnets: {}
  # The interval between a pod's uploads, from 10 to 1000. 0 keeps the default of 250.
  windowMs: 0

external:
  # A listener for clients outside Kubernetes, with one Service for each pod.
  enabled: false
  # NodePort, where pod N has firstNodePort + N, or LoadBalancer, where each has port 9095.
  type: NodePort
  firstNodePort: 31090
  # The advertised host, in which {id} stands for the node id. With NodePort it defaults to the IP address of the pod's node.
  host: ""
  # For the Services; {id} is replaced here too.
  annotations: {}
  # Permits an external listener with neither SASL nor mTLS.
  allowUnauthenticated: false

# How long a pod that is being deleted waits until it is safe to stop. After that it stops regardless.
safeToStopSeconds: 300
# With OnDelete, a change reaches a pod only when you delete it.
updateStrategy: RollingUpdate
# Each entry skips one check of `helm upgrade`, in the release revision with this number only. The refusal names the number.
skipCheck:
  # Permits restarting a ready pod while another is not ready.
  readiness: 0
  # Permits lowering controllers, changing clusterId or clusterDomain, and turning TLS or SASL on or off. Each breaks a running cluster.
  topology: 0
# Deprecated: use decommissioned or skipCheck. Skips those checks in the one upgrade that changes it from false to true.
skipUpgradeChecks: false

# hard: at most one pod on each Kubernetes node. soft: where possible.
antiAffinity: hard
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For all resources and the pods, but not the volume claims.
commonLabels: {}
podLabels: {}
podAnnotations:
  prometheus.io/scrape: "true"
  prometheus.io/port: "9404"
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Volumes of the pod, and their mounts in the broker's container, such as for an identity provider's CA.
extraVolumes: []
extraVolumeMounts: []
# Containers that run before the broker, and beside it. They can mount extraVolumes, and the volume `data`.
initContainers: []
sidecars: []
