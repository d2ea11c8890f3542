# A published chart names the image that was published with it. The tag defaults to the chart's appVersion.
image:
  repository: ringlog
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods. A pod's ordinal is its node id. Decommission a node before you lower this.
replicas: 3
# This many of the first pods are also controllers. Do not change it after the installation.
controllers: 3
# Defaults to a hash of the namespace and the release name.
clusterId: ""
clusterDomain: cluster.local

# Entries of server.properties, such as `log.retention.hours: 72`. Pass secret ones as KAFKA_* variables in extraEnv.
config: {}
extraEnv: []

storage:
  size: 100Gi
  className: ""

tieredStorage:
  # The bucket, with an optional prefix: s3://, gs:// or az://. Topics with remote.storage.enable=true keep their history there.
  url: ""
  # For a store other than the cloud provider's own.
  endpoint: ""
  region: ""
  # static: the keys in secretName, or in extraEnv. web-identity: the service account's role on EKS or AKS.
  # instance: the cloud's metadata service, as for Workload Identity on GKE.
  credentials: static
  # A Secret with access-key-id and secret-access-key, which for az:// are the account and its key. For gs://, with credentials.json.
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
# `helm upgrade` refuses to run while a pod is not ready, to lower replicas, or to change controllers, TLS or SASL. Skip that for one upgrade only.
skipUpgradeChecks: false

# hard: at most one pod on each Kubernetes node. soft: where possible.
antiAffinity: hard
nodeSelector: {}
tolerations: []
priorityClassName: ""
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
