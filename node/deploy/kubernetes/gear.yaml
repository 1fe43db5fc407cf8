# Three voters and no further workers. `render` makes this file from the chart.
# Create the secret first, and keep ca.key private:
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
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: gear-checkpoints
  labels: {app: gear}
  annotations: {helm.sh/resource-policy: keep}
spec:
  # Every node reads and writes the checkpoints of all apps. The volume needs hard links: NFS has
  # them, and Azure Files only if the share uses NFS. A node refuses a volume without them.
  # User 7400 must be able to write to it, and many drivers do not apply fsGroup to a volume of this
  # kind. docs/operate/kubernetes.md says what to do.
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gear
spec:
  # One pod at a time, so that the voters keep their majority.
  maxUnavailable: 1
  selector:
    matchLabels: {app: gear}
    matchExpressions:
      - {key: role, operator: NotIn, values: [worker]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gear
  labels: {app: gear}
spec:
  serviceName: gear
  replicas: 3
  # The pods must start in parallel, because the voters wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: gear}
  template:
    metadata:
      labels: {"app":"gear","role":"voter"}
    spec:
      # When a pod is stopped, its node first moves its work to other nodes, for at most
      # GEAR_NODE_DRAIN_TIMEOUT. This must be longer.
      terminationGracePeriodSeconds: 30
      # A node does not wait for programs that jobs leave behind. With this, the first process of the
      # pod does, so that they do not stay as zombies.
      shareProcessNamespace: true
      # Two voters on one machine would be lost together, and with them the majority.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: gear}
                matchExpressions:
                  - {key: role, operator: NotIn, values: [worker]}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsUser: 7400
        runAsGroup: 7400
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: gear-node
          image: "gear-node:latest"
          args: [start]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: GEAR_NODE_ADVERTISE, value: "$(POD_NAME).gear.$(POD_NAMESPACE).svc.cluster.local"}
            - name: GEAR_NODE_VOTERS
              value: "gear-0.gear.$(POD_NAMESPACE).svc.cluster.local:7400,\
                gear-1.gear.$(POD_NAMESPACE).svc.cluster.local:7400,\
                gear-2.gear.$(POD_NAMESPACE).svc.cluster.local:7400"
            - {name: GEAR_NODE_LISTEN, value: "0.0.0.0:7400"}
            - {name: GEAR_NODE_HTTP, value: "0.0.0.0:7480"}
            - {name: GEAR_NODE_SLOTS, value: "4"}
            - {name: GEAR_NODE_MEMORY, value: "6G"}
            - {name: GEAR_NODE_CHECKPOINTS, value: "file:///checkpoints"}
            # A pod does not start without its volumes, so an empty store is one whose claim was deleted.
            - {name: GEAR_NODE_ACCEPT_EMPTY_STORE, value: "true"}
            - {name: GEAR_NODE_DRAIN_TIMEOUT, value: 20s}
            - {name: GEAR_NODE_LOG, value: "json"}
            - {name: GEAR_NODE_LOG_JOBS, value: "true"}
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
            limits:
              memory: 8Gi
            requests:
              cpu: "4"
              memory: 8Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/gear}
            - {name: checkpoints, mountPath: /checkpoints}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: checkpoints
          persistentVolumeClaim: {claimName: "gear-checkpoints"}
        - name: secrets
          secret:
            secretName: "gear-secrets"
            # Only the group of the pod may read it.
            defaultMode: 288
            items:
              - {key: ca.pem, path: ca.pem}
              - {key: gear.pem, path: gear.pem}
              - {key: gear.key, path: gear.key}
              - {key: cluster.key, path: cluster.key}
              - {key: tokens.json, path: tokens.json}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gear-worker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: gear, role: worker}
---
# Workers keep no data. They are a StatefulSet because other nodes reach them by name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gear-worker
  labels: {app: gear}
spec:
  serviceName: gear
  replicas: 0
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: gear, role: worker}
  template:
    metadata:
      labels: {"app":"gear","role":"worker"}
    spec:
      # When a pod is stopped, its node first moves its work to other nodes, for at most
      # GEAR_NODE_DRAIN_TIMEOUT. This must be longer.
      terminationGracePeriodSeconds: 30
      # A node does not wait for programs that jobs leave behind. With this, the first process of the
      # pod does, so that they do not stay as zombies.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsUser: 7400
        runAsGroup: 7400
        runAsNonRoot: true
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: gear-node
          image: "gear-node:latest"
          args: [start]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: GEAR_NODE_ADVERTISE, value: "$(POD_NAME).gear.$(POD_NAMESPACE).svc.cluster.local"}
            - name: GEAR_NODE_VOTERS
              value: "gear-0.gear.$(POD_NAMESPACE).svc.cluster.local:7400,\
                gear-1.gear.$(POD_NAMESPACE).svc.cluster.local:7400,\
                gear-2.gear.$(POD_NAMESPACE).svc.cluster.local:7400"
            - {name: GEAR_NODE_LISTEN, value: "0.0.0.0:7400"}
            - {name: GEAR_NODE_HTTP, value: "0.0.0.0:7480"}
            - {name: GEAR_NODE_SLOTS, value: "4"}
            - {name: GEAR_NODE_MEMORY, value: "6G"}
            - {name: GEAR_NODE_CHECKPOINTS, value: "file:///checkpoints"}
            # A pod does not start without its volumes, so an empty store is one whose claim was deleted.
            - {name: GEAR_NODE_ACCEPT_EMPTY_STORE, value: "true"}
            - {name: GEAR_NODE_DRAIN_TIMEOUT, value: 20s}
            - {name: GEAR_NODE_LOG, value: "json"}
            - {name: GEAR_NODE_LOG_JOBS, value: "true"}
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
            limits:
              memory: 8Gi
            requests:
              cpu: "4"
              memory: 8Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/gear}
            - {name: checkpoints, mountPath: /checkpoints}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: data, emptyDir: {}}
        - name: checkpoints
          persistentVolumeClaim: {claimName: "gear-checkpoints"}
        - name: secrets
          secret:
            secretName: "gear-secrets"
            # Only the group of the pod may read it.
            defaultMode: 288
            items:
              - {key: ca.pem, path: ca.pem}
              - {key: gear.pem, path: gear.pem}
              - {key: gear.key, path: gear.key}
              - {key: cluster.key, path: cluster.key}
              - {key: tokens.json, path: tokens.json}
