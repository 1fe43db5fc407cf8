# shellcheck shell=bash
# Namespaces in which a kubelet or systemd can do as it likes, without changing this machine.

# Prints a folder for the sandbox in each hierarchy of control groups. It is below the group of this process, whose limits stay.
control_groups() {
  local controllers path unified=unified
  [ -d /sys/fs/cgroup/unified ] || unified=.
  while IFS=: read -r _ controllers path; do
    controllers=${controllers#name=}
    echo "/sys/fs/cgroup/${controllers:-$unified}${path%/}/gear-$$"
  done </proc/$$/cgroup
}

# in_sandbox NAME=VALUE... COMMAND...: runs a command in new namespaces, with only these variables. The kernel ends all
# their processes with it.
in_sandbox() (
  for group in $(control_groups); do
    mkdir "$group" || exit
    # A new group of this controller has no processors, and takes no process.
    if [ -e "$group/cpuset.mems" ]; then cp "$group"/../cpuset.{cpus,mems} "$group"; fi
    echo $BASHPID >"$group/cgroup.procs" || exit
  done
  exec unshare --cgroup --ipc --mount --net --pid --uts --fork --kill-child --mount-proc env -i "$@"
)

remove_control_groups() {
  local group
  for group in $(control_groups); do
    # Processes that were killed leave their groups a moment later.
    for _ in {1..100}; do
      if [ ! -d "$group" ] || find "$group" -depth -type d -delete 2>/dev/null; then continue 2; fi
      sleep 0.2
    done
    echo "$group is still in use" >&2
  done
}
