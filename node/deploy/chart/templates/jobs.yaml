{{- $names := list }}
{{- range $name, $job := .Values.jobs }}
{{- if $job }}
{{- $names = append $names $name }}
{{- $arguments := concat (list "--name" $name) ($job.options | default list) (list "/job/program" "--") ($job.arguments | default list) }}
{{- $hook := dict "root" $ "name" (print "apply-" $name) "when" "post-install,post-upgrade,post-rollback" "job" $job }}
{{ include "gear.hook" (merge $hook (dict "script" "await 900\nexec gear-node apply \"$@\"" "arguments" $arguments)) }}
---
{{- end }}
{{- end }}
{{- $hook := dict "root" $ "name" "stop-removed" "when" "pre-upgrade,pre-rollback" "arguments" $names }}
{{ include "gear.hook" (set $hook "script" (include "gear.stop" .)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-jobs
data:
  names: {{ join " " $names | quote }}
