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
  annotations:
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
        - name: program
          image: {{ quote .image }}
          command: [cp, {{ .program | default "/usr/local/bin/job" | quote }}, /job/program]
          {{- include "gear.containerSecurity" $ | nindent 10 }}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 1Gi}}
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
            - name: DECLARED
              valueFrom: {configMapKeyRef: {name: {{ $.Release.Name }}-jobs, key: names, optional: true}}
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 1Gi}}
          volumeMounts:
            - {name: job, mountPath: /job}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - {name: job, emptyDir: {}}
        - name: secrets
          secret:
            secretName: {{ include "gear.secret" $ | quote }}
            optional: true
            defaultMode: 288
            items: [{key: ca.pem, path: ca.pem}, {key: admin.token, path: admin.token}]
{{- end }}

{{/* Stops the jobs that the revision before has declared, and that are not among the arguments. */}}
{{- define "gear.stop" -}}
for name in ${DECLARED:-}; do
  case " $* " in *" $name "*) continue ;; esac
  await 60 || { echo "$name cannot be stopped now: keep it in the list until the cluster runs again"; exit 1; }
  # An app that makes no progress cannot commit a last epoch. It resumes from the one before.
  timeout 90 gear-node stop --if-running "$name" || gear-node kill "$name"
done
{{- end }}
