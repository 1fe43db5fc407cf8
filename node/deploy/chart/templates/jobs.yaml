{{- $names := list }}
{{- range $name, $job := .Values.jobs }}
{{- if $job }}
{{- $names = append $names $name }}
{{- $arguments := concat (list "--name" $name) ($job.options | default list) (list "/job/program" "--") ($job.arguments | default list) }}
{{- $hook := dict "root" $ "name" (print "apply-" $name) "when" "post-install,post-upgrade,post-rollback" "job" $job }}
{{ include "gear.hook" (merge $hook (dict "script" (include "gear.apply" .) "arguments" $arguments)) }}
---
{{- end }}
{{- end }}
{{- $hook := dict "root" $ "name" "stop-removed" "when" "pre-upgrade,pre-rollback" "arguments" $names }}
{{- $script := include "gear.stop" (dict "names" "$(cat /declared/names 2>/dev/null || true)" "seconds" 60) }}
{{ include "gear.hook" (set $hook "script" $script) }}
---
{{- /* The apps of an earlier installation continue, and its list is replaced before a hook could read it. */}}
{{- $earlier := dig "data" "names" "" (lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-jobs")) }}
{{- if and .Release.IsInstall $earlier }}
{{- $script := include "gear.stop" (dict "names" (regexReplaceAll "[^a-z0-9_-]" $earlier " ") "seconds" 900) }}
{{ include "gear.hook" (dict "root" $ "name" "stop-left-out" "when" "post-install" "arguments" $names "script" $script) }}
---
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-jobs
  labels: {app: {{ .Release.Name }}}
  annotations: {helm.sh/resource-policy: keep}
data:
  names: {{ join "\n" $names | quote }}
