{{- define "gear.secret" -}}
{{ .Values.existingSecret | default (print .Release.Name "-secrets") }}
{{- end }}

{{/* What the Pod Security Standard `restricted` demands. */}}
{{- define "gear.podSecurity" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsUser: 7400
  runAsGroup: 7400
  runAsNonRoot: true
  fsGroup: 7400
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "gear.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Selects the voters. Those of an earlier manifest have no label `role`. */}}
{{- define "gear.voters" -}}
matchLabels: {app: {{ .Release.Name }}}
matchExpressions:
  - {key: role, operator: NotIn, values: [worker]}
{{- end }}

{{/* The pod of a node. It takes a list of the chart's context, the role, and the values of that role. */}}
{{- define "gear.pod" -}}
{{- $ := index . 0 }}{{ $role := index . 1 }}{{ $own := index . 2 }}{{ $name := $.Release.Name }}
{{- $domain := printf "%s.$(POD_NAMESPACE).svc.%s" $name $.Values.clusterDomain -}}
metadata:
  labels: {{ toJson (merge (dict "app" $name "role" $role) $.Values.podLabels) }}
  {{- with $.Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  # When a pod is stopped, its node first moves its work to other nodes, for at most
  # GEAR_NODE_DRAIN_TIMEOUT. This must be longer.
  terminationGracePeriodSeconds: {{ add $.Values.drainSeconds 10 }}
  # A node does not wait for programs that jobs leave behind. With this, the first process of the
  # pod does, so that they do not stay as zombies.
  shareProcessNamespace: true
  {{- if $own.separateMachines }}
  # Two voters on one machine would be lost together, and with them the majority.
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            {{- include "gear.voters" $ | nindent 12 }}
  {{- end }}
  {{- include "gear.podSecurity" $ | nindent 2 }}
  {{- range $key, $value := merge (pick $own "nodeSelector" "tolerations") (pick $.Values "serviceAccountName" "initContainers") }}
  {{- with $value }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  containers:
    - name: gear-node
      image: {{ quote $.Values.image }}
      args: [start]
      {{- include "gear.containerSecurity" $ | nindent 6 }}
      {{- with $.Values.envFrom }}
      envFrom: {{ toJson . }}
      {{- end }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - {name: GEAR_NODE_ADVERTISE, value: "$(POD_NAME).{{ $domain }}"}
        - name: GEAR_NODE_VOTERS
          value: "{{ $name }}-0.{{ $domain }}:7400,\
            {{ $name }}-1.{{ $domain }}:7400,\
            {{ $name }}-2.{{ $domain }}:7400"
        - {name: GEAR_NODE_LISTEN, value: "0.0.0.0:7400"}
        - {name: GEAR_NODE_HTTP, value: "0.0.0.0:7480"}
        - {name: GEAR_NODE_SLOTS, value: {{ quote $own.slots }}}
        - {name: GEAR_NODE_MEMORY, value: {{ toJson $own.memory | trimAll "\"" | quote }}}
        - {name: GEAR_NODE_CHECKPOINTS, value: {{ $.Values.checkpoints.url | default "file:///checkpoints" | quote }}}
        {{- if not (or $.Values.checkpoints.url $.Values.checkpoints.existingClaim) }}
        # A pod does not start without its volumes, so an empty store is one whose claim was deleted.
        - {name: GEAR_NODE_ACCEPT_EMPTY_STORE, value: "true"}
        {{- end }}
        - {name: GEAR_NODE_DRAIN_TIMEOUT, value: {{ int $.Values.drainSeconds }}s}
        {{- /* Kubernetes refuses a variable that is there twice. */}}
        {{- $defaults := dict "GEAR_NODE_LOG" "json" "GEAR_NODE_LOG_JOBS" "true" }}
        {{- if or $.Values.env $.Values.envFrom }}{{ $_ := set $defaults "GEAR_NODE_PASS_VARIABLES" "*" }}{{ end }}
        {{- range $.Values.env }}
        {{- $_ := unset $defaults .name }}
        {{- if and (hasPrefix "GEAR_" .name) (not (regexMatch "^GEAR_(NODE|HDFS)_" .name)) }}
        {{- fail (printf "jobs do not get the variable %s: give its option in the `arguments` of a job" .name) }}
        {{- end }}
        {{- end }}
        {{- range $key, $value := $defaults }}
        - {name: {{ $key }}, value: {{ quote $value }}}
        {{- end }}
        - {name: GEAR_NODE_CA, value: /secrets/ca.pem}
        - {name: GEAR_NODE_CERT, value: /secrets/gear.pem}
        - {name: GEAR_NODE_KEY, value: /secrets/gear.key}
        - {name: GEAR_NODE_CLUSTER_KEY, value: /secrets/cluster.key}
        - {name: GEAR_NODE_TOKENS, value: /secrets/tokens.json}
        {{- range $.Values.env }}
        - {{ toJson . }}
        {{- end }}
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
        {{- toYaml $own.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/gear}
        {{- if not $.Values.checkpoints.url }}
        - {name: checkpoints, mountPath: /checkpoints}
        {{- end }}
        - {name: secrets, mountPath: /secrets, readOnly: true}
        {{- range $.Values.volumeMounts }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    {{- if eq $role "worker" }}
    - {name: data, emptyDir: {}}
    {{- end }}
    {{- if not $.Values.checkpoints.url }}
    - name: checkpoints
      persistentVolumeClaim: {claimName: {{ $.Values.checkpoints.existingClaim | default (print $name "-checkpoints") | quote }}}
    {{- end }}
    - name: secrets
      secret:
        secretName: {{ include "gear.secret" $ | quote }}
        # Only the group of the pod may read it.
        defaultMode: 288
        items:
          {{- range list "ca.pem" "gear.pem" "gear.key" "cluster.key" "tokens.json" }}
          - {key: {{ . }}, path: {{ . }}}
          {{- end }}
    {{- range $.Values.volumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
