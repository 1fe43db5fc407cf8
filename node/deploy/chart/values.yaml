# docs/operate/kubernetes.md says how to use these values.

# The image of node/deploy/Dockerfile.
image: gear-node:latest
# Such as [{name: my-registry}].
imagePullSecrets: []

checkpoints:
  # A store such as s3://BUCKET/gear. Give its variables in `env` or `envFrom`.
  url: ""
  # Without a URL, all pods mount this claim, or else one that the chart creates.
  existingClaim: ""
  storageClass: ""
  size: 100Gi

# Three pods, each with a master that votes and a volume of its own. They run jobs, too.
voters:
  slots: 4
  # What the jobs of a pod share. Keep it well below the limit.
  memory: 6G
  resources:
    requests: {cpu: "4", memory: 8Gi}
    limits: {memory: 8Gi}
  storageClass: ""
  size: 20Gi
  # With false, voters can share a machine, whose loss then stops the cluster.
  separateMachines: true
  nodeSelector: {}
  tolerations: []

# Further pods, which only run jobs and keep no data.
workers:
  # With null, the number stays as it is, so that an autoscaler can set it.
  replicas: 0
  slots: 4
  memory: 6G
  resources:
    requests: {cpu: "4", memory: 8Gi}
    limits: {memory: 8Gi}
  nodeSelector: {}
  tolerations: []

# The jobs by their names. `options` are those of `gear-node apply`, and `arguments` the job's own.
# Put a word that is only a number in quotes.
#   orders:
#     image: registry.example.org/orders:1
#     program: /usr/local/bin/job
#     options: [--executors=4]
#     arguments: [--parallelism=4]
jobs: {}

# For the pods that apply and stop the jobs, for example to keep the sidecar of a service mesh out of them.
hooks:
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 1Gi}
  podAnnotations: {}
  podLabels: {}

# A secret with ca.pem, gear.pem, gear.key, cluster.key and tokens.json. `jobs` also need admin.token, and
# `podMonitor` needs viewer.token. Without it, the chart creates a secret at the first installation.
existingSecret: ""
# Further names and IP addresses for the certificate, such as that of an ingress. They count only when the chart
# creates the secret.
hosts: []
# Further tokens for that secret, as `gear-node token create` writes them: [{name: .., role: .., sha256: ..}].
tokens: []

podMonitor:
  # Lets the Prometheus operator scrape all pods.
  enabled: false
  labels: {}

# These are added to the pods of voters and workers, in which the jobs run. All jobs get all variables.
env: []
envFrom: []
volumes: []
volumeMounts: []
initContainers: []
podAnnotations: {}
podLabels: {}
serviceAccountName: ""

# How long a pod that is stopped may take to move its work to others.
drainSeconds: 20
clusterDomain: cluster.local
