# shellcheck shell=bash
# The cases. Each begins with a cluster that is well, and measures its time limits from `began`.

# The address of a process of a job.
JOB_ADDRESS='gear-[123]:75[01][0-9]'

runs_everywhere() {
  began=$SECONDS
  submit /mnt/results/out "$@"
  within 60 "every host has tasks" has_tasks_on "${HOSTS[@]}"
  commits 60
}

# leaves_and_returns HOST: the work leaves this host, and returns when it is well.
leaves_and_returns() {
  local others
  mapfile -t others < <(printf '%s\n' "${HOSTS[@]}" | grep -vx "$1")
  within 30 "the work has left $1" has_tasks_on "${others[@]}"
  commits 40
  says "$(gear-node nodes)" shunned "node $1:7400 gets no work" || fail "$(gear-node nodes)"
  (($(app restarts) <= 6)) || fail "$(app restarts) restarts"
  heal "$1"
  began=$SECONDS
  # A host has to pass its checks for 30 s.
  within 90 "the work has spread again" has_tasks_on "${HOSTS[@]}"
  commits 100
  check_output
}

case_range() {
  local host
  for host in "${HOSTS[@]}"; do allow_only "$host" "7400, 7480, $JOB_PORTS"; done
  runs_everywhere
  is_well || fail "$(cat doctor.log)"
  cat doctor.log
  [ "$(app restarts)" = 0 ] || fail "$(app restarts) restarts"
  # Executors listen twice: for each other, and with their watchdog.
  for host in "${HOSTS[@]}"; do
    on "$host" ss -Hltn | grep -vE ':(7400|7480|75[01][0-9]) ' && fail "$host listens outside its ports"
  done
  check_output
}

case_folder() {
  local named=('not the same on all hosts' /mnt/local/out gear-1:7400 gear-2:7400 gear-3:7400)
  refused "${named[@]}" -- submit /mnt/local/out
  refused 'not the same on all hosts' -- submit relative
  refused PrivateTmp -- submit /tmp/out
  refused ProtectHome -- submit /home/out
  [ "$(gear-node apps --all --json)" = '[]' ] || fail "an app has started"
  runs_everywhere
  refused "${named[@]}" -- gear-node update it bin/job -- --parallelism 3 --out /mnt/local/out
  began=$SECONDS
  commits 20
  [ -z "$(find /mnt -name '.gear-probe-*')" ] || fail "test files are left"
  check_output
}

case_service() {
  local host
  runs_everywhere
  for host in "${HOSTS[@]}"; do
    login "$host" systemctl restart gear-node
    began=$SECONDS
    within 30 "three nodes work" all_work
    commits 60
  done
  login gear-1 systemctl kill --signal KILL gear-node
  began=$SECONDS
  commits 60
  within 120 "the work has spread again" has_tasks_on "${HOSTS[@]}"
  check_output
}

# Without the store, a job goes on reading. Four epochs are open, and no more.
case_outage() {
  local host records
  runs_everywhere
  for host in "${HOSTS[@]}"; do drop "$host" output tcp dport $STORE_PORT; done
  began=$SECONDS
  has_four_open() { [ "$(app open)" = 4 ]; }
  within 20 "four epochs are open" has_four_open
  records=$(app read)
  has_read_on() { (($(app read || echo 0) > records + 20000)); }
  within 60 "the job has read on" has_read_on
  has_four_open || fail "$(app open) epochs are open"
  doctor_finds 'cannot use the checkpoint store' 'the store itself'
  for host in "${HOSTS[@]}"; do heal "$host"; done
  began=$SECONDS
  commits 90
  check_output
}

case_firewall() {
  allow_only gear-3 "7400, 7480"
  doctor_finds 'cannot reach the job ports of gear-3:7400' $JOB_PORTS
  submit /mnt/results/out
  began=$SECONDS
  within 15 "the reason names hosts and address" reason_says gear-3 'gear-[12]' "$JOB_ADDRESS"
  leaves_and_returns gear-3
}

case_store() {
  local said
  drop gear-3 output tcp dport $STORE_PORT
  doctor_finds 'gear-3:7400 cannot use the checkpoint store'
  said=$(gear-node submit --name other bin/job -- --readings 1000 --out /mnt/results/other)
  says "$said" 'gear-3:7400 cannot reach the checkpoint store' || fail "submit says: $said"
  # This short app may have ended by itself.
  gear-node kill other || true
  heal gear-3
  runs_everywhere
  drop gear-3 output tcp dport $STORE_PORT
  began=$SECONDS
  within 15 "the reason names host and store" reason_says gear-3 "store:$STORE_PORT|s3://gear"
  leaves_and_returns gear-3
}

case_clock() {
  runs_everywhere
  echo 10.77.0.3 >refused
  began=$SECONDS
  within 15 "the reason names host and error" reason_says gear-3 RequestTimeTooSkewed
  leaves_and_returns gear-3
}

# loses_large_packets HOST
loses_large_packets() {
  drop "$1" input meta length gt 1300
  drop "$1" output meta length gt 1300
  began=$SECONDS
  doctor_finds "large packets from $1:7400" &
  within 15 "the reason names host and address" reason_says "$1" "$JOB_ADDRESS|store:$STORE_PORT|s3://gear"
  wait $!
  leaves_and_returns "$1"
}

case_packets() {
  runs_everywhere 20000
  loses_large_packets "$(app follower)"
}

# Commands ask this host first.
case_first() {
  runs_everywhere 20000
  loses_large_packets "${HOSTS[0]}"
}

case_leader() {
  runs_everywhere 20000
  loses_large_packets "$(app leader)"
}
