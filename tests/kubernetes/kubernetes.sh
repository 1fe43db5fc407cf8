# shellcheck shell=bash
# A Kubernetes of one node, from packages, and stand-ins for a registry and for the base images.

HOST=10.88.0.1

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# within SECONDS WHAT COMMAND...: waits until the command succeeds.
within() {
  local limit=$1 what=$2 began=$SECONDS
  shift 2
  until "$@" >"$TMPDIR/last" 2>&1; do
    ((SECONDS - began < limit)) || fail "not within $limit s: $what: $(tail -n 5 "$TMPDIR/last")"
    sleep 1
  done
  echo "after $((SECONDS - began)) s: $what"
}

daemon() { "$@" >"$room/log/$1" 2>&1 & }

make_network() {
  hostname node
  ip link set lo up
  # A bridge would otherwise change its address with its ports.
  ip link add pods address 02:00:00:00:00:01 up type bridge
  ip address add $HOST/16 dev pods
  ip route add 10.96.0.0/16 dev pods
  echo "nameserver $HOST" >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf
  mkdir cni
  cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.88.0.0/16", "routes": [{"dst": "10.96.0.0/16"}]}}]}
END
}

start_control_plane() {
  openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=node -addext "subjectAltName=IP:$HOST" \
    -keyout node.key -out node.pem 2>log/openssl
  echo test,test,test,system:masters >users.csv
  export KUBECONFIG=$room/kubeconfig
  {
    kubectl config set-cluster test --server "https://$HOST:6443" --certificate-authority node.pem
    kubectl config set-credentials test --token test
    kubectl config set-context test --cluster test --user test
    kubectl config use-context test
  } >/dev/null
  daemon etcd --data-dir /run/etcd
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $HOST \
    --service-cluster-ip-range 10.96.0.0/16 --tls-cert-file node.pem --tls-private-key-file node.key \
    --token-auth-file users.csv --service-account-issuer test --service-account-key-file node.pem \
    --service-account-signing-key-file node.key --kubelet-preferred-address-types InternalIP
  within 180 "the API server answers" kubectl get --raw /readyz
  local common=(--kubeconfig kubeconfig --leader-elect=false --secure-port 0)
  daemon kube-scheduler "${common[@]}"
  daemon kube-controller-manager "${common[@]}" --service-account-private-key-file node.key \
    --flex-volume-plugin-dir /var/lib/plugins --pvclaimbinder-sync-period 3s
  # It must not set the limits of connection tracking, which are the machine's.
  daemon kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --oom-score-adj 0 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  printf '%s\n' '. {' "bind $HOST" 'kubernetes cluster.local {' "kubeconfig $KUBECONFIG" '}' '}' >Corefile
  daemon coredns
}

start_kubelet() {
  local setting
  # The kubelet would change these settings of the kernel, so it gets files that have its values.
  for setting in kernel/keys/root_maxbytes=25000000 kernel/keys/root_maxkeys=1000000 kernel/panic=10 \
    kernel/panic_on_oops=1 vm/overcommit_memory=1 vm/panic_on_oom=0; do
    install -D <(echo "${setting#*=}") "/run/settings/${setting%=*}"
    mount --bind {/run/settings,/proc/sys}/"${setting%=*}"
  done
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$HOST]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
evictionHard: {memory.available: 1Mi}
failSwapOn: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
oomScoreAdj: 0
resolvConf: ""
volumePluginDir: /var/lib/plugins
END
  daemon kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $HOST --housekeeping-interval 60s
  within 180 "the node is ready" kubectl wait --for condition=Ready node/node
}

start_containerd() {
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$room/cni"}
disable_apparmor = true
restrict_oom_score_adj = true
sandbox_image = "localhost/pause:1"
END
  daemon containerd --config containerd.toml
}

# Stands for the two commands of Docker that the pages use. An image that is pushed is on the node.
docker() {
  case $1 in
    build) buildah build --quiet --pull-never --isolation chroot --format docker "${@:2}" ;;
    push)
      buildah push --quiet "$2" "docker-archive:$TMPDIR/image.tar:$2"
      ctr --namespace k8s.io images import "$TMPDIR/image.tar"
      rm "$TMPDIR/image.tar"
      ;;
  esac >>"$room/log/docker"
}

# No image can be pulled. The `cargo` of the stand-in for Rust's image copies a program that was built outside.
make_base_images() {
  local image
  # Buildah keeps a lock beside its configuration.
  printf '[network]\nnetwork_config_dir = "%s"\n' "$TMPDIR" >containers.conf
  export CONTAINERS_CONF=$room/containers.conf
  image=$(buildah from scratch)
  buildah copy "$image" /usr/bin/catatonit /pause
  buildah config --user 65535 --entrypoint '["/pause", "-P"]' "$image"
  buildah commit --quiet --rm "$image" localhost/pause:1
  docker push localhost/pause:1

  image=$(buildah from scratch)
  buildah copy "$image" "$debian" /
  buildah run --isolation chroot "$image" /bin/rm /etc/apt/sources.list
  buildah config --env PATH=/usr/local/bin:/usr/sbin:/usr/bin "$image"
  buildah commit --quiet "$image" localhost/debian:bookworm-slim

  mkdir bin
  strip -o bin/gear-node "$programs/node_program"
  strip -o bin/gear-mirror "$programs/mirror_program"
  strip -o bin/orders "$programs/job_hostile"
  cat >cargo <<'END'
#!/bin/sh -e
case $* in
  *"--bin gear-node"*) install -Dt target/release /built/gear-node /built/gear-mirror ;;
  *) sed -n 's/^gear-sim = { path = .\(.*\). }$/\1/p' Cargo.toml | xargs -d '\n' ls -d
    install -D /built/orders target/release/orders ;;
esac
END
  buildah copy "$image" bin /built
  buildah copy --chmod 755 "$image" cargo /usr/local/bin/cargo
  buildah commit --quiet --rm "$image" "localhost/$(grep -om1 'rust:[^ ]*' "$repository/node/deploy/Dockerfile")"
}

# volume NAME MODE [CLAIM]: prints an empty volume in the folder of this name. It is never given to a second claim.
volume() {
  install -d -o 7400 "$room/volumes/$1"
  cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $1}
spec:
  accessModes: [$2]
  capacity: {storage: 100Gi}
  claimRef: ${3:-null}
  hostPath: {path: $room/volumes/$1}
END
}

start_kubernetes() {
  local number
  make_network
  start_containerd
  start_control_plane
  make_base_images >log/images
  start_kubelet
  for number in {1..24}; do volume "disk-$number" ReadWriteOnce; done | kubectl create -f - >/dev/null
  for number in {1..4}; do volume "share-$number" ReadWriteMany; done | kubectl create -f - >/dev/null
  touch refused
  python3 "$repository/tests/hosts/s3.py" $HOST 9000 >log/s3 2>&1 &
  build_images
}
