{{- if not .Values.existingSecret }}
{{- $name := include "gear.secret" . }}
{{- /* Nodes with different keys cannot talk to each other, so an upgrade keeps those that exist. */}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if not (hasKey $data "cluster.key") }}
  {{- if lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
    {{- fail (printf "the secret %s is gone, and new keys would split the cluster: name a copy of it in `existingSecret`, or run `kubectl delete statefulset --selector app=%s --cascade=foreground` and repeat this; the apps then continue" $name .Release.Name) }}
  {{- end }}
  {{- $domain := printf "%s.svc.%s" .Release.Namespace .Values.clusterDomain }}
  {{- $http := print .Release.Name "-http" }}
  {{- $hosts := list "gear-node" "localhost" (printf "*.%s.%s" .Release.Name $domain) $http (printf "%s.%s" $http $domain) }}
  {{- $addresses := list "127.0.0.1" }}
  {{- range .Values.hosts }}
    {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
  {{- end }}
  {{- $authority := genCA "Gear" 3650 }}
  {{- $node := genSignedCert "gear-node" $addresses $hosts 3650 $authority }}
  {{- $_ := set $data "ca.pem" (b64enc $authority.Cert) }}
  {{- $_ := set $data "gear.pem" (b64enc $node.Cert) }}
  {{- $_ := set $data "gear.key" (b64enc $node.Key) }}
  {{- $_ := set $data "cluster.key" (randBytes 32 | sha256sum | b64enc) }}
{{- end }}
{{- $tokens := .Values.tokens }}
{{- range $role := list "admin" "viewer" }}
  {{- $token := get $data (print $role ".token") | b64dec | default (print "gear_" (randBytes 32 | sha256sum)) }}
  {{- $_ := set $data (print $role ".token") (b64enc $token) }}
  {{- $tokens = append $tokens (dict "name" (print "chart-" $role) "role" $role "sha256" (sha256sum $token)) }}
{{- end }}
{{- $_ := set $data "tokens.json" (dict "tokens" $tokens | toJson | b64enc) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {app: {{ .Release.Name }}}
  annotations: {helm.sh/resource-policy: keep}
data: {{ toJson $data }}
{{- end }}
