apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  # One pod at a time, so that the voters keep their majority.
  maxUnavailable: 1
  selector:
    {{- include "gear.voters" . | nindent 4 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  serviceName: {{ .Release.Name }}
  replicas: 3
  # The pods must start in parallel, because the voters wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  template:
    {{- include "gear.pod" (list . "voter" .Values.voters) | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.voters.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.voters.size }}}
