# Three nodes, each with a master and a worker. Create the secrets first, and keep ca.key private:
#   gear-node cert init-ca --dir certs
#   gear-node cert node gear --dir certs \
#     --host '*.gear.default.svc.cluster.local,gear-http.default.svc.cluster.local'
#   gear-node token create --role admin --name me --file certs/tokens.json
#   kubectl create secret generic gear-secrets --from-file=certs/ca.pem \
#     --from-file=certs/gear.pem --from-file=certs/gear.key \
#     --from-file=certs/cluster.key --from-file=certs/tokens.json
apiVersion: v1
kind: Service
metadata:
  name: gear
  labels: {app: gear}
spec:
  # Nodes find each other by the names of their pods. The names must resolve before the pods are
  # ready, because a node becomes ready only when it has found the others.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: gear}
  ports:
    - {name: nodes, port: 7400, protocol: TCP}
    - {name: gossip, port: 7400, protocol: UDP}
---
apiVersion: v1
kind: Service
metadata:
  name: gear-http
  labels: {app: gear}
spec:
  selector: {app: gear}
  ports:
    - {name: https, port: 7480, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gear
spec:
  # One pod at a time, however many there are: the budget cannot tell which of them vote.
  maxUnavailable: 1
  selector:
    matchLabels: {app: gear}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: gear-checkpoints
spec:
  # Every node reads and writes the checkpoints of all apps. The volume needs hard links: NFS has
  # them, and Azure Files only if the share uses NFS. A node refuses a volume without them.
  # User 7400 must be able to write to it, and many drivers do not apply fsGroup to a volume of this
  # kind. docs/operate/kubernetes.md says what to do.
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gear
  labels: {app: gear}
spec:
  serviceName: gear
  replicas: 3
  # The pods must start in parallel, because the first masters wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: gear}
  template:
    metadata:
      # Prometheus needs a token and the authority of the certificates to read /metrics, so
      # annotations are not enough. docs/reference/metrics.md has a configuration for it.
      labels: {app: gear}
    spec:
      # When a pod is stopped, its node first moves its work to other nodes, for at most
      # GEAR_NODE_DRAIN_TIMEOUT. This must be longer.
      terminationGracePeriodSeconds: 30
      # A node does not wait for programs that jobs leave behind. With this, the first process of the
      # pod does, so that they do not stay as zombies.
      shareProcessNamespace: true
      # Two masters on one machine would be lost together, and with them the majority.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: gear}
      securityContext:
        runAsUser: 7400
        runAsNonRoot: true
        fsGroup: 7400
      containers:
        - name: gear-node
          image: gear-node:latest
          command: ["/bin/sh", "-c"]
          # The first pod creates the cluster, and the others join it.
          args:
            - |
              case "$POD_NAME" in
                *-0) ;;
                *) join="--join=gear-0.gear.$POD_NAMESPACE.svc.cluster.local:7400" ;;
              esac
              exec gear-node start $join \
                --advertise="$POD_NAME.gear.$POD_NAMESPACE.svc.cluster.local"
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: GEAR_NODE_LISTEN, value: "0.0.0.0:7400"}
            - {name: GEAR_NODE_HTTP, value: "0.0.0.0:7480"}
            - {name: GEAR_NODE_MASTERS, value: "3"}
            - {name: GEAR_NODE_SLOTS, value: "4"}
            - {name: GEAR_NODE_MEMORY, value: 6G}
            - {name: GEAR_NODE_CHECKPOINTS, value: "file:///checkpoints"}
            - {name: GEAR_NODE_DRAIN_TIMEOUT, value: 20s}
            - {name: GEAR_NODE_LOG, value: json}
            - {name: GEAR_NODE_CA, value: /secrets/ca.pem}
            - {name: GEAR_NODE_CERT, value: /secrets/gear.pem}
            - {name: GEAR_NODE_KEY, value: /secrets/gear.key}
            - {name: GEAR_NODE_CLUSTER_KEY, value: /secrets/cluster.key}
            - {name: GEAR_NODE_TOKENS, value: /secrets/tokens.json}
          ports:
            - {name: nodes, containerPort: 7400, protocol: TCP}
            - {name: gossip, containerPort: 7400, protocol: UDP}
            - {name: https, containerPort: 7480, protocol: TCP}
          startupProbe:
            httpGet: {path: /health, port: https, scheme: HTTPS}
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /health, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: https, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          # If one process exceeds this limit, the kernel ends all processes of the container: the
          # node and every job on it (Kubernetes 1.28 or later with cgroup v2). So GEAR_NODE_MEMORY,
          # which all jobs share, is well below it. With `singleProcessOOMKill: true` in the
          # configuration of the kubelet (1.32 or later), only that one process ends.
          resources:
            requests: {cpu: "4", memory: 8Gi}
            limits: {memory: 8Gi}
          volumeMounts:
            - {name: data, mountPath: /var/lib/gear}
            - {name: checkpoints, mountPath: /checkpoints}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: checkpoints
          persistentVolumeClaim: {claimName: gear-checkpoints}
        - name: secrets
          # Only the group of the pod may read it.
          secret: {secretName: gear-secrets, defaultMode: 288}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
