# shellcheck shell=bash
# Three hosts, gear-1 to gear-3, on a bridge without a way out. They are set up as the page about
# production says: with `gear-node setup`, the installer and systemd, certificates, and S3. Commands run beside
# the bridge, and so does the store. The folder of the case is /mnt on all of them.

HOSTS=(gear-1 gear-2 gear-3)
STORE_PORT=9000
JOB_PORTS=7500-7519

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# on HOST COMMAND...: runs a command in the network of a host.
on() { ip netns exec "$@"; }

# within SECONDS WHAT COMMAND...: waits until the command succeeds, at most so long after `began`.
within() {
  local limit=$1 what=$2
  shift 2
  until "$@"; do
    if ((SECONDS - began > limit + slack)); then
      # Only to explain the failure, which the next line reports even if this command fails.
      gear-node app it || true
      fail "not within $limit s: $what"
    fi
    sleep 0.5
  done
  # The last try itself may have taken long.
  ((SECONDS - began <= limit + slack)) || fail "only after $((SECONDS - began)) s of $limit: $what"
  echo "after $((SECONDS - began)) s of $limit: $what"
}

# says TEXT PATTERN...: the text matches all these regular expressions.
says() {
  local text=$1 pattern
  shift
  for pattern in "$@"; do [[ $text =~ $pattern ]] || return 1; done
}

# refused PATTERN... -- COMMAND...: the command ends with code 1, and prints all of this.
refused() {
  local patterns=() said code=0
  while [ "$1" != -- ]; do patterns+=("$1") && shift; done
  shift
  said=$("$@" 2>&1) || code=$?
  echo "$said"
  [ $code = 1 ] && says "$said" "${patterns[@]}" || fail "expected code 1 and: ${patterns[*]}"
}

# drop HOST input|output MATCH...: the firewall of a host drops these packets. It leaves its loopback alone.
drop() {
  local host=$1 hook=$2
  shift 2
  on "$host" nft -f - <<END
add table inet faults
add chain inet faults $hook { type filter hook $hook priority 0; }
add rule inet faults $hook ${hook:0:1}ifname eth0 $* drop
END
}

# allow_only HOST PORTS: new connections of TCP from and to a host can only have these ports.
allow_only() {
  local new='tcp flags & (syn | ack) == syn'
  drop "$1" input "$new tcp dport != { $2 }"
  drop "$1" output "$new tcp dport != { $2, $STORE_PORT }"
}

heal() {
  : >refused
  on "$1" nft flush ruleset
}

make_network() {
  local number host
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add bridge0 type bridge
  ip address add 10.77.0.100/24 dev bridge0
  ip link set bridge0 up
  printf '127.0.0.1 localhost\n10.77.0.100 store\n' >hosts
  for number in 1 2 3; do
    host=gear-$number
    echo "10.77.0.$number $host" >>hosts
    ip netns add "$host"
    ip link add "to-$host" type veth peer name eth0 netns "$host"
    ip link set "to-$host" master bridge0 up
    ip -n "$host" address add "10.77.0.$number/24" dev eth0
    ip -n "$host" link set eth0 up
    ip -n "$host" link set lo up
  done
  mount --bind hosts /etc/hosts
}

# boot HOST: starts systemd on a disk of its own, in the network of the host. Only /mnt/local is not shared below /mnt.
boot() {
  local host=$1 own=/run/disks/$1
  mkdir -p "$own"/{changes,work,root} "/mnt/own/$host" "/sys/fs/cgroup/$host"
  echo $BASHPID >"/sys/fs/cgroup/$host/cgroup.procs"
  mount -t overlay -o "lowerdir=$debian,upperdir=$own/changes,workdir=$own/work" overlay "$own/root"
  exec systemd-nspawn --quiet --boot --directory "$own/root" --machine "$host" --register=no --keep-unit --console=pipe \
    --link-journal=no --resolv-conf=off --timezone=off --network-namespace-path "/run/netns/$host" \
    --bind /mnt --bind "/mnt/own/$host:/mnt/local" --bind-ro /etc/hosts
}

# login HOST COMMAND...: runs a command as root on a host.
login() {
  local init
  init=$(head -n 1 "/sys/fs/cgroup/$1/payload/init.scope/cgroup.procs") &&
    nsenter --target "$init" --all env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin "${@:2}"
}
has_booted() { login "$1" systemctl is-active --quiet multi-user.target; } 2>/dev/null

is_well() { gear-node doctor >doctor.log 2>&1 && [ "$(grep -c '2/2.*2/2.*2/2.*2/2' doctor.log)" = 3 ]; }
# doctor_finds PATTERN...: the doctor reports an error, and prints all of this. Nodes keep a check-up for 2 s.
doctor_finds() {
  finds() { ! gear-node doctor >doctor.log 2>&1 && says "$(cat doctor.log)" "$@"; }
  began=$SECONDS within 20 "the doctor finds the fault" finds "$@"
  cat doctor.log
}
all_work() { [ "$(gear-node nodes 2>/dev/null | grep -c 'alive.*alive')" = 3 ]; }

start_cluster() {
  local host
  cp "$here"/{s3.py,app.py} "$room"
  chmod 755 "$room"
  mount --bind "$room" /mnt
  cd /mnt || exit
  PATH=/mnt/bin:$PATH
  mkdir local
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  make_network
  touch refused
  python3 s3.py 10.77.0.100 $STORE_PORT >s3.log 2>&1 &
  printf '%s\n' "AWS_ENDPOINT_URL=http://store:$STORE_PORT" AWS_ALLOW_HTTP=true \
    AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test >store.env
  gear-node setup "${HOSTS[@]}" --checkpoints s3://gear/checkpoints --environment store.env \
    --output /mnt/results --output /mnt/local --job-ports $JOB_PORTS >setup.log
  # shellcheck source=/dev/null
  source gear-certs/client.env
  began=$SECONDS
  within 20 "the store listens" grep -q listens s3.log
  for host in "${HOSTS[@]}"; do boot "$host" >"$host-boot.log" 2>&1 & done
  for host in "${HOSTS[@]}"; do
    within 60 "$host has booted" has_booted "$host"
    login "$host" "/mnt/machines/$host/install"
    login "$host" journalctl --follow --lines all --unit gear-node --output cat >"$host.log" &
  done
  within 60 "three nodes work" all_work
  within 60 "the doctor finds nothing" is_well
}

# submit OUTPUT [RATE]: starts a job that does not end, as `it`, with an executor on each host.
submit() {
  gear-node submit --name it --executors 3 bin/job -- \
    --parallelism 3 --readings 1000000000 --rate "${2:-2000}" --out "$1"
}

# app QUESTION: see app.py.
app() { python3 app.py "$1" 2>>app.log; }
has_tasks_on() { [ "$(app hosts)" = "$*" ]; }
has_passed() { (($(app committed || echo 0) > $1)); }
reason_says() { says "$(app reason)" "$@" && app reason; }

# commits SECONDS: further epochs commit within this time after `began`.
commits() {
  local now
  now=$(app committed) || fail "the masters do not answer"
  within "$1" "epochs commit" has_passed $((now + 2))
}

# No result of the job is there twice, and there are some.
check_output() {
  local results
  gear-node stop it
  results=$(cat /mnt/results/out/per_10s/part-*)
  [ -n "$results" ] || fail "the job has written no output"
  [ -z "$(sort <<<"$results" | uniq -d)" ] || fail "results are there twice"
}
