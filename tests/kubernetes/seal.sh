# shellcheck shell=bash

# seal FOLDER...: changes to a root in which only $room can be written. Of the machine's other mounts, it has these folders.
seal() {
  local root=$room/root folder controllers
  mkdir -p "$root" "$room"/{lib,log,tmp}
  mount --bind -o ro / "$root"
  for folder in "$@"; do mount --bind -o ro "$folder" "$root$folder"; done
  mount --bind "$room" "$root$room"
  for folder in lib log; do mount --bind "$room/$folder" "$root/var/$folder"; done
  for folder in run dev var/cache; do mount -t tmpfs -o mode=755 tmpfs "$root/$folder"; done

  cp -a /dev/{fd,full,null,random,stderr,stdin,stdout,tty,urandom,zero} "$root/dev"
  mkdir "$root"/dev/{pts,shm}
  mount -t devpts -o newinstance devpts "$root/dev/pts"
  ln -s pts/ptmx "$root/dev/ptmx"
  ln -s null "$root/dev/kmsg"

  mount -t proc proc "$root/proc"
  mount -t sysfs -o ro sysfs "$root/sys"
  mount -t tmpfs tmpfs "$root/sys/fs/cgroup"
  while IFS=: read -r _ controllers _; do
    case $controllers in
      '') mount --mkdir -t cgroup2 none "$root/sys/fs/cgroup/unified" ;;
      name=*) mount --mkdir -t cgroup -o "none,$controllers" none "$root/sys/fs/cgroup/${controllers#name=}" ;;
      *) mount --mkdir -t cgroup -o "$controllers" none "$root/sys/fs/cgroup/$controllers" ;;
    esac
  done </proc/self/cgroup

  pivot_root "$root" "$root/mnt"
  cd "$room" || exit
  umount --lazy /mnt
  # Only the settings of the network belong to a namespace.
  mount --bind /proc/sys /proc/sys
  mount --bind /proc/sys/net /proc/sys/net
  mount -o remount,bind,ro /proc/sys
  mount --make-rshared /
  export HOME=$room TMPDIR=$room/tmp
}
