{{- if not (or .Values.checkpoints.url .Values.checkpoints.existingClaim) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-checkpoints
  labels: {app: {{ .Release.Name }}}
  annotations: {helm.sh/resource-policy: keep}
spec:
  # Every node reads and writes the checkpoints of all apps. The volume needs hard links: NFS has
  # them, and Azure Files only if the share uses NFS. A node refuses a volume without them.
  # User 7400 must be able to write to it, and many drivers do not apply fsGroup to a volume of this
  # kind. docs/operate/kubernetes.md says what to do.
  accessModes: [ReadWriteMany]
  {{- with .Values.checkpoints.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.checkpoints.size }}}
{{- end }}
