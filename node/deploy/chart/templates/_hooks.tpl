{{/*
A Kubernetes Job that runs a script with gear-node. It takes `root` (the chart's context), `name`, `when`, `script`,
the script's `arguments`, and optionally the `job` whose program it needs.
*/}}
{{- define "gear.hook" -}}
{{- $ := .root }}{{ $name := printf "%s-%s" $.Release.Name .name }}
{{- /* Not every name of an app is a name in Kubernetes. */}}
{{- if not (regexMatch "^[a-z0-9-]{0,62}[a-z0-9]$" $name) }}
{{- $name = printf "%s-%s" (replace "_" "-" $name | trunc 54) (sha256sum $name | trunc 8) }}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {app: {{ $.Release.Name }}}
  annotations:
    helm.sh/hook-weight: {{ ternary "1" "0" (hasKey . "job") | quote }}
    helm.sh/hook: {{ .when }}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A version that was rolled back is not tried again, but an evicted pod is.
  backoffLimit: 0
  podFailurePolicy:
    rules:
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{ toJson $.Values.hooks.podLabels }}
      annotations: {{ toJson (merge (dict "kubectl.kubernetes.io/default-container" "gear-node") $.Values.hooks.podAnnotations) }}
    spec:
      restartPolicy: Never
      # The shell would ignore SIGTERM as the first process.
      shareProcessNamespace: true
      {{- include "gear.podSecurity" $ | nindent 6 }}
      nodeSelector: {{ toJson $.Values.voters.nodeSelector }}
      tolerations: {{ toJson $.Values.voters.tolerations }}
      {{- with .job }}
      initContainers:
        # The image of a job may have nothing but its program, so it gets `cp` with all that this needs.
        - name: tools
          image: {{ quote $.Values.image }}
          command: [/bin/sh, -euc, 'cp /bin/cp $$(ldd /bin/cp | grep -o "/[^ ]*") /job && mv /job/ld-* /job/loader']
          {{- include "gear.containerSecurity" $ | nindent 10 }}
          resources: {{ toJson $.Values.hooks.resources }}
          volumeMounts: [{name: job, mountPath: /job}]
        - name: program
          image: {{ quote .image }}
          command: [/job/loader, --library-path, /job, /job/cp, {{ .program | default "/usr/local/bin/job" | quote }}, /job/program]
          {{- include "gear.containerSecurity" $ | nindent 10 }}
          resources: {{ toJson $.Values.hooks.resources }}
          volumeMounts: [{name: job, mountPath: /job}]
      {{- end }}
      containers:
        - name: gear-node
          image: {{ quote $.Values.image }}
          command:
            - /bin/sh
            - -euc
            - |
              await() {
                end=$(($(date +%s) + $1))
                until said=$(gear-node nodes 2>&1); do
                  echo "waiting for the cluster: $said"
                  [ "$(date +%s)" -lt $end ] || return 1
                  sleep 3
                done
              }
              {{- .script | nindent 14 }}
            - sh
          {{- /* Kubernetes would replace $(NAME). */}}
          args: {{ toJson .arguments | replace "$" "$$" }}
          {{- include "gear.containerSecurity" $ | nindent 10 }}
          env:
            - {name: GEAR_CLUSTER, value: "{{ $.Release.Name }}-http.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}:7480"}
            - {name: GEAR_CA, value: /secrets/ca.pem}
            - {name: GEAR_TOKEN_FILE, value: /secrets/admin.token}
          resources: {{ toJson $.Values.hooks.resources }}
          volumeMounts:
            - {name: job, mountPath: /job}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: declared, mountPath: /declared, readOnly: true}
      volumes:
        - {name: declared, configMap: {name: {{ $.Release.Name }}-jobs, optional: true}}
        - {name: job, emptyDir: {}}
        - name: secrets
          secret:
            secretName: {{ include "gear.secret" $ | quote }}
            optional: true
            defaultMode: 288
            items: [{key: ca.pem, path: ca.pem}, {key: admin.token, path: admin.token}]
{{- end }}

{{/* Applies the job whose name is the second argument. The pod may start long after Helm has given up on it. */}}
{{- define "gear.apply" -}}
await 900
grep -qxF "$2" /declared/names || { echo "$2 is no longer among the jobs of the release"; exit 1; }
gear-node apply "$@" && exit
echo "If \`helm rollback\` has failed here, roll back to the revision that \`helm history\` shows as deployed, before you upgrade."
exit 1
{{- end }}

{{/* Stops the apps of `names` that are not among the arguments. It waits `seconds` for the cluster. */}}
{{- define "gear.stop" -}}
for name in {{ .names }}; do
  case " $* " in *" $name "*) continue ;; esac
  await {{ .seconds }} || { echo "$name cannot be stopped now: keep it in the list until the cluster runs again"; exit 1; }
  # An app that makes no progress cannot commit a last epoch. It resumes from the one before.
  timeout 90 gear-node stop --if-running "$name" || gear-node kill "$name"
done
{{- end }}
