# One job in one pod, with its checkpoints in S3. docs/operate/single-pod.md says how to use it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: job
spec:
  replicas: 1
  # The old pod commits a last epoch before the new one starts. Two pods would be exact as well, but
  # each would take the job away from the other.
  strategy: {type: Recreate}
  minReadySeconds: 5
  selector:
    matchLabels: {app: job}
  template:
    metadata:
      labels: {app: job}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7490"}
    spec:
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      # By default, the pod of a lost machine is replaced after five minutes.
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      securityContext:
        runAsUser: 7400
        runAsGroup: 7400
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: job
          image: job:latest
          # Add the job's own arguments.
          args: ["--dashboard=0.0.0.0:7490"]
          envFrom:
            - secretRef: {name: job-s3, optional: true}
          env:
            - {name: GEAR_CHECKPOINTS, value: "s3://BUCKET/gear"}
            - {name: GEAR_STATE, value: /state}
            - {name: GEAR_PARALLELISM, value: "2"}
          ports:
            - {name: probes, containerPort: 7490}
          # A job listens only after it has opened its store.
          startupProbe:
            httpGet: {path: /health, port: probes}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /health, port: probes}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: probes}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: "2", memory: 2Gi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: state, mountPath: /state}
      volumes:
        # Only a lock and a cache.
        - {name: state, emptyDir: {}}
