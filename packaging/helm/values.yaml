# docs/start/kubernetes.md explains the tasks.

# The image that you have pushed, with its tag. Required.
image: ""
imagePullSecrets: []

# A node's id is the ordinal of its pod. Nodes 0 to 2 are controllers and brokers, and further ones only brokers.
replicas: 3
# Lets `replicas` fall below these nodes, whose pods cannot show that `corelane cluster remove` has removed them.
removedNodes: []

# By default, the id follows from the namespace and the release's name. It cannot change.
clusterId: ""

# Settings under Kafka's names. Put numbers of more than 15 digits in quotes.
config:
  default.replication.factor: 3
  # The cluster stores this one at its first start. Change it later with `corelane configs alter --broker-defaults`.
  min.insync.replicas: 2

# Further environment variables, as in a pod.
env: []
# Further volumes and their mounts, as in a pod: a Secret for a config provider, or a CA for AWS_CA_BUNDLE.
extraVolumes: []
extraVolumeMounts: []
# An existing service account, such as one with rights on the bucket of tiered storage.
serviceAccountName: ""

storage:
  size: 20Gi
  # Empty for the default StorageClass.
  className: ""

# A node runs a shard for each core of its CPU limit. These limits also hold if you set only requests; null removes one.
resources:
  limits:
    cpu: 2
    memory: 2Gi

racks:
  # Spreads the pods over zones, and sets broker.rack to each pod's zone.
  enabled: false
  # The rack of each node in order, if Kubernetes does not label pods with their zone.
  names: []

tls:
  # The name of a Secret turns on TLS for clients, and mTLS between the nodes.
  secretName: ""
  # The Secret's entry with the private key and the certificate chain in PEM, and its entry with the CA.
  keystore: tls-combined.pem
  truststore: ca.crt
  # Whether clients need a certificate: required, requested or none.
  clientAuth: required

external:
  # NodePort or LoadBalancer gives each node a Service for clients outside Kubernetes.
  type: None
  # The advertised host, in which {id} stands for the node's id. With NodePort, the default is the machine's address.
  host: ""
  # With NodePort, node N has this port plus N. A load balancer has port 9094.
  firstNodePort: 30092
  # For these Services, also with {id}.
  annotations: {}
  allowUnauthenticated: false

# A deleted pod keeps serving for up to this long, until the cluster can spare it.
stopWaitSeconds: 1800
# The time for which DNS may still answer with a pod's old address. A new pod gets its leaderships back after that.
dnsCacheSeconds: 30
clusterDomain: cluster.local

# Admits only the nodes themselves to the ports between them.
networkPolicy: true
# Turn this off for a trial on fewer machines than nodes.
onePodPerMachine: true
nodeSelector: {}
tolerations: []
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  # This profile blocks io_uring, so the node uses epoll.
  seccompProfile:
    type: RuntimeDefault
