{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.podMonitor.labels }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  podMetricsEndpoints:
    - port: https
      scheme: https
      authorization:
        credentials: {name: {{ include "gear.secret" . | quote }}, key: viewer.token}
      tlsConfig:
        ca:
          secret: {name: {{ include "gear.secret" . | quote }}, key: ca.pem}
        serverName: gear-node
      # The alerts and the dashboard for Grafana expect this label.
      relabelings:
        - {targetLabel: job, replacement: gear}
{{- end }}
