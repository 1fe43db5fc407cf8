{{- if gt (len .Release.Name) 45 }}
{{- fail "Kubernetes cannot name the pods of workers after this release: choose a name of at most 45 characters" }}
{{- end -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-worker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ .Release.Name }}, role: worker}
---
# Workers keep no data. They are a StatefulSet because other nodes reach them by name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-worker
  labels: {app: {{ .Release.Name }}}
spec:
  serviceName: {{ .Release.Name }}
  {{- if not (kindIs "invalid" .Values.workers.replicas) }}
  replicas: {{ int .Values.workers.replicas }}
  {{- else }}
  {{- /* Without the field, Kubernetes would go back to one pod. */}}
  {{- with (lookup "apps/v1" "StatefulSet" .Release.Namespace (print .Release.Name "-worker")).spec }}
  replicas: {{ int .replicas }}
  {{- end }}
  {{- end }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ .Release.Name }}, role: worker}
  template:
    {{- include "gear.pod" (list . "worker" .Values.workers) | nindent 4 }}
