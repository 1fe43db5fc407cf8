# shellcheck shell=bash
# The cases. They take their commands and values from the pages.

# block PAGE TEXT: prints the block of code whose first line begins with this text.
block() {
  code_block "docs/operate/$1.md" "$2" | sed -e "s|BUCKET/gear|gear/$namespace|" -e "s/\.default\./.$namespace./g"
}

# follow PAGE TEXT: runs the commands of that block.
follow() {
  local commands
  commands=$(block "$@")
  eval "$commands"
}

build_images() {
  local namespace=default clone="$room/a \$clone"
  (cd "$repository" && follow kubernetes 'docker build')
  install -D /dev/null "$clone/sim/gear-sim/Cargo.toml"
  gear-node new orders --gear "$clone" >/dev/null
  (cd orders && docker build --build-context "gear=$clone" -t registry.example.org/orders:1 .)
  docker push registry.example.org/orders:1
  ctr --namespace k8s.io images tag registry.example.org/gear-node:{1,2} >/dev/null
}

# Makes the images with the tag 0, which have the programs of the last release.
build_released_images() {
  local pair
  strip -o gear-node "$released/gear-node"
  strip -o job "$released/hostile"
  for pair in gear-node:gear-node orders:job; do
    printf 'FROM registry.example.org/%s:1\nCOPY %s /usr/local/bin/\n' "${pair%:*}" "${pair#*:}" >Dockerfile
    docker build -f Dockerfile -t "registry.example.org/${pair%:*}:0" .
    docker push "registry.example.org/${pair%:*}:0"
  done
}

# begin_case NAME: gives a case a folder, and a namespace with the claim `results`.
begin_case() {
  namespace=$1 output=$room/volumes/results-$1/orders
  mkdir "$1"
  cd "$1" || exit
  mkdir node
  cp -r "$repository/node/deploy" node
  printf '%s\n' "AWS_ENDPOINT_URL=http://$HOST:9000" AWS_ALLOW_HTTP=true AWS_{ACCESS_KEY_ID,SECRET_ACCESS_KEY}=test >s3.env
  cp "$KUBECONFIG" "$room/kubeconfig-$1"
  KUBECONFIG=$room/kubeconfig-$1
  kubectl config set-context --current --namespace "$1"
  kubectl create namespace "$1"
  # The manifest of the release is not restricted.
  [ "$1" = move ] || kubectl label namespace "$1" pod-security.kubernetes.io/enforce=restricted
  volume "results-$1" ReadWriteMany "{namespace: $1, name: results}" | kubectl create -f -
  kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: results}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
END
} >/dev/null

end_case() {
  pkill -x kubectl || true
  kubectl delete statefulsets,deployments,jobs --all --all-namespaces --wait=false
  kubectl delete pods --all --all-namespaces --grace-period 1
} >/dev/null

report() {
  local pod
  kubectl --namespace "$1" get pods
  kubectl --namespace "$1" get events --field-selector type=Warning | tail -n 8
  for pod in $(kubectl --namespace "$1" get pods --output name); do
    echo "-- $pod"
    kubectl --namespace "$1" logs "$pod" 2>&1 | tee "$room/log/$1-${pod#*/}" | tail -n 5 || true
  done
}

output() { python3 "$here/output.py" "$output" "$@"; }
has_more_than() { (($(output lines) > $1)); }
flows() { within 90 "output flows" has_more_than $(($(output lines) + 1000)); }
# says PATTERN COMMAND...: the command succeeds, and prints this.
says() {
  local said
  said=$("${@:2}") && [[ $said =~ $1 ]] || { echo "expected '$1' in: $said" >&2 && return 1; }
}
are_ready() { [ "$(kubectl get pods --selector app=gear --no-headers | awk '{ print $2, $3 }' | uniq -c | xargs)" = "$1 1/1 Running" ]; }
# runs_on NUMBER: the executors of the app run on so many nodes.
runs_on() {
  gear-node app orders --json | python3 -c 'import json, sys
nodes = {it["node"] for it in json.load(sys.stdin)["processes"] if it["executor"] is not None}
sys.exit(None if len(nodes) == int(sys.argv[1]) else f"it runs on {nodes}")' "$1"
}
ends_exact() {
  flows
  gear-node stop orders
  output exact
}

# A forwarded port ends with its pod, so later commands use the service.
connect() {
  follow "$@"
  pkill -x kubectl
  export GEAR_CLUSTER=gear-http.$namespace.svc.cluster.local:7480
}

write_values() {
  local text
  for text in "$@"; do block kubernetes "$text"; done >values.yaml
}
declare_job() { block kubernetes jobs: | sed "s/arguments: \[/&--case=versions, ${1:-}/" >>values.yaml; }
remove_job() { sed -i '/^jobs:/,$d' values.yaml; }
upgrade() { helm upgrade gear node/deploy/chart --values values.yaml --wait "$@" >/dev/null; }

install_chart() {
  write_values image: voters: volumes:
  follow kubernetes 'kubectl create secret' >/dev/null
  connect kubernetes 'kubectl get secret'
  gear-node doctor
  declare_job
  follow kubernetes 'helm upgrade'
  flows
}

evict() {
  kubectl create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" -f - \
    <<<"{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}"
}

# metrics POD: reads them as Prometheus does.
metrics() {
  local token
  token=$(kubectl get secret gear-secrets -o jsonpath='{.data.viewer\.token}' | base64 -d)
  curl --silent --fail --cacert gear-ca.pem --header "Authorization: Bearer $token" \
    --connect-to "::$1.gear.$namespace.svc.cluster.local:" https://gear-node:7480/metrics
}

case_chart() {
  local since drain rollout number node
  install_chart
  since=$EPOCHREALTIME
  for number in 2 1 0; do
    node=gear-$number.gear.$namespace.svc.cluster.local:7400
    gear-node drain "$node"
    within 60 "it is drained" says drained gear-node nodes
    flows
    gear-node undrain "$node"
  done
  drain=$(output pause "$since")
  within 90 "the work has spread again" runs_on 3
  flows

  since=$EPOCHREALTIME
  sed -i s/gear-node:1/gear-node:2/ values.yaml
  upgrade
  says unchanged kubectl logs job/gear-apply-orders
  flows
  rollout=$(output pause "$since")
  echo "longest pause of the output: $drain ms in drains, $rollout ms in a rollout"
  ((rollout <= 2 * drain)) || fail "the rollout has paused the output for too long"
  within 90 "the work has spread again" runs_on 3

  # Each eviction is asked for at once, so only the budget holds it back.
  for number in 2 1 0; do
    within 120 "the budget lets gear-$number go" evict "gear-$number"
    kubectl delete pvc "data-gear-$number" --wait=false
  done
  within 120 "the voters are back" are_ready 3
  flows

  upgrade --set workers.replicas=2
  upgrade --set workers.replicas=null
  are_ready 5
  gear-node scale orders --executors 5 count=5
  within 90 "the workers have work" runs_on 5
  says gear_build_info metrics gear-worker-1
  kubectl scale statefulset gear-worker --replicas=0
  within 60 "the workers are gone" are_ready 3
  within 60 "the nodes have noticed it" says 'state="heard"\} 3' metrics gear-0
  within 10 "the doctor misses no node" gear-node doctor
  says 'state="suspected"\} 0' metrics gear-0
  ends_exact
}

case_jobs() {
  install_chart
  remove_job
  declare_job '--epoch-interval=500ms, '
  upgrade
  says 'is being updated' kubectl logs job/gear-apply-orders
  remove_job
  declare_job '--defect=record, '
  ! upgrade || fail "Helm has accepted a version that crashes"
  says 'SIGABRT.*continues as app' kubectl logs job/gear-apply-orders
  flows
  helm rollback gear --wait
  says unchanged kubectl logs job/gear-apply-orders

  remove_job
  upgrade
  says 'is stopped' gear-node app orders
  output exact
  declare_job
  upgrade
  says 'resumed from its state' kubectl logs job/gear-apply-orders
  says '"app":"orders"' kubectl logs --selector app=gear --tail=-1

  # A job that has failed can be removed, too.
  echo '  bad: {image: registry.example.org/orders:1, arguments: [--case=versions, --defect=record, --out=/results/bad]}' >>values.yaml
  ! upgrade || fail "Helm has accepted a job that crashes"
  within 180 "it has failed" says 'has failed|is failed' gear-node app bad
  sed -i '$d' values.yaml
  follow kubernetes 'gear-node token create' >anna.token
  upgrade

  # A hook whose image comes late starts no job that has been removed meanwhile. Its image has only the program.
  echo '  late: {image: registry.example.org/late:1, arguments: [--case=versions, --out=/results/late]}' >>values.yaml
  cp values.yaml late.yaml
  ! upgrade --timeout 20s || fail "Helm has accepted a job without an image"
  sed -i '$d' values.yaml
  upgrade
  printf 'FROM scratch\nCOPY orders /usr/local/bin/job\n' >Dockerfile
  docker build -f Dockerfile -t registry.example.org/late:1 "$room/bin"
  docker push registry.example.org/late:1
  within 180 "the hook has given up" says 'no longer among' kubectl logs job/gear-apply-late
  upgrade --values late.yaml --set-json 'env=[{"name": "API_KEY", "value": "for jobs"}]'
  grep -qa 'API_KEY=for jobs' "/proc/$(pgrep -nf '^late: executor')/environ" || fail "the job lacks the pod's variable"

  kubectl delete secret gear-secrets
  ! upgrade || fail "Helm has made other keys for a cluster that runs"
  kubectl delete statefulset --selector app=gear --cascade=foreground
  upgrade --values late.yaml
  connect kubernetes 'kubectl get secret'
  flows

  helm uninstall gear --wait
  within 60 "the pods are gone" says '^$' kubectl get pods --selector app=gear --output name
  helm install gear node/deploy/chart --values values.yaml --wait --set voters.memory=6Gi \
    --set-json "tokens=$(python3 -c 'import json; print(json.dumps(json.load(open("tokens.json"))["tokens"]))')" >/dev/null
  GEAR_TOKEN=$(cat anna.token) gear-node apps
  says 'is stopped' gear-node app late
  ends_exact
  helm uninstall gear --wait
  kubectl delete secrets,configmaps,jobs,pvc --selector app=gear
  says '^$' kubectl get secrets,jobs --selector owner!=helm --field-selector metadata.name!=gear-s3 --output name
}

# adapt_manifest FILE: makes the changes of the page's table.
adapt_manifest() {
  mkdir adapted
  cp "$1" adapted/gear.yaml
  cat >adapted/kustomization.yaml <<END
resources: [gear.yaml]
images: [{name: gear-node, newName: registry.example.org/gear-node, newTag: "1"}]
patches:
  - target: {kind: StatefulSet}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: any}
      spec:
        template:
          spec:
            affinity: null
            volumes: [{name: results, persistentVolumeClaim: {claimName: results}}]
            containers:
              - name: gear-node
                resources: {requests: {cpu: 50m, memory: 128Mi}}
                volumeMounts: [{name: results, mountPath: /results}]
END
  kubectl kustomize adapted >node/deploy/kubernetes/gear.yaml
}

install_manifest() {
  follow kubernetes-manifest 'gear-node cert' >/dev/null
  adapt_manifest "$1"
  follow kubernetes-manifest 'kubectl apply'
  connect kubernetes-manifest 'kubectl port-forward'
  gear-node apply --name orders --executors 3 "$room/bin/orders" -- --case=versions --parallelism=3 --out=/results/orders
  flows
}

case_manifest() {
  node/deploy/kubernetes/render | diff node/deploy/kubernetes/gear.yaml - || fail "gear.yaml is not what \`render\` prints"
  install_manifest node/deploy/kubernetes/gear.yaml
  kubectl delete -f node/deploy/kubernetes/gear.yaml
  follow kubernetes-manifest 'kubectl apply'
  within 60 "the app is killed" says 'is killed' gear-node app orders
  rm -r "$output"
  gear-node submit --name orders "$room/bin/orders" -- --case=versions --parallelism=2 --out=/results/orders
  ends_exact
}

case_move() {
  install_manifest "$room/released.yaml"
  write_values voters: volumes:
  echo 'image: registry.example.org/gear-node:2' >>values.yaml
  declare_job
  follow kubernetes-manifest 'kubectl delete statefulset' >/dev/null
  says '^(voter ){3}$' kubectl get pods --selector app=gear -o jsonpath='{range .items[*]}{.metadata.labels.role} {end}'
  says unchanged kubectl logs job/gear-apply-orders
  ends_exact
}

# The chart and the programs of the last release, and then the steps of the changelog.
case_upgrade() {
  local since
  (mkdir images && cd images && build_released_images)
  mv node/deploy present
  tar -xf "$room/released-deploy.tar"
  write_values image: voters: volumes:
  sed -i s/gear-node:1/gear-node:0/ values.yaml
  follow kubernetes 'kubectl create secret' >/dev/null
  connect kubernetes 'kubectl get secret'
  declare_job
  sed -i s/orders:1/orders:0/ values.yaml
  upgrade
  flows
  says '%  0\.1\.1' gear-node nodes

  rm -r node/deploy && mv present node/deploy
  sed -i 's/\(gear-node\|orders\):0/\1:1/' values.yaml
  ! upgrade --timeout 45s || fail "a pod has joined those of another protocol"
  says 'cannot work together' kubectl logs gear-2
  flows

  since=$EPOCHREALTIME
  follow_changelog 'gear-node stop'
  follow_changelog 'kubectl delete statefulset' >/dev/null
  says 'resumed from its state' kubectl logs job/gear-apply-orders
  flows
  echo "longest pause of the output: $(output pause "$since") ms"
  ends_exact
}

case_pod() {
  local address
  sed -e 's|job:latest|registry.example.org/orders:1|' -e "s|BUCKET/gear|gear/pod|" -e 's/cpu: "2"/cpu: 50m/' \
    -e 's|args: \[|&--case=versions, --out=/results/orders, |' \
    -e 's|^\( *\)- {name: state, mountPath.*|&\n\1- {name: results, mountPath: /results}|' \
    -e '$a\        - {name: results, persistentVolumeClaim: {claimName: results}}' \
    node/deploy/kubernetes/job.yaml >job.yaml
  follow single-pod 'kubectl create secret'
  flows
  address=$(kubectl get pods -o jsonpath='{.items[0].status.podIP}'):7490
  says gear_app_ curl --silent --fail "http://$address/metrics"
  says 'other machines' curl --silent "http://$address/"

  kubectl rollout restart deployment/job
  kubectl rollout status deployment/job
  flows
  # Each new pod has an empty disk.
  pkill -KILL -x job
  kubectl delete pods --all --grace-period 1
  flows
  kubectl scale deployment/job --replicas=2
  within 120 "the pods have taken turns" says '1 .*1|[2-9]' \
    kubectl get pods -o jsonpath='{.items[*].status.containerStatuses[0].restartCount}'
  flows
  kubectl scale deployment/job --replicas=1
  kubectl rollout restart deployment/job
  kubectl rollout status deployment/job
  flows
  kubectl delete deployment/job --cascade=foreground
  output exact
}
