# shellcheck shell=bash
# Many of these variables are used only by the scripts that source this file.
# shellcheck disable=SC2034
# Functions and settings that the scripts beside this file share: folders, and how to start and stop
# a server.
set -euo pipefail
export LC_ALL=C

services=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$services/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
cache=${GEAR_SERVICES_CACHE:-$target/services}
# Tests run in another folder than their caller, so a relative path starts at the root.
[[ $cache == /* ]] || cache=$root/$cache
# The usual servers, in the order in which they are started. `up` can start others: see set_kind.
NAMES=(namenode datanode1 datanode2 kafka s3)

# The exit code of the scripts if the servers cannot run here: no Java, or no download.
UNAVAILABLE=69
# The heap of each server, in MiB.
HEAP=256
# How many seconds a server may take to start, on the slowest machine.
START_SECONDS=60
# How many seconds a server may take to stop before it is killed.
STOP_SECONDS=10
# How many lines of its log are shown when a server does not start.
LOG_LINES=20
# Each instance gets a block of ports, one for each listener. The blocks are below the ports that
# the kernel gives to outgoing connections, and apart from the ports of other tests.
PORTS_FROM=10000
PORT_BLOCKS=526
LISTENERS=(KAFKA KAFKA_SASL KAFKA_TLS CONTROLLER NAMENODE NAMENODE_HTTP NAMENODE2 NAMENODE2_HTTP
  DATANODE1 DATANODE1_IPC DATANODE1_HTTP DATANODE2 DATANODE2_IPC DATANODE2_HTTP S3 KDC REGISTRY
  POSTGRES CATALOG)
# The bucket that exists from the start, and the key that may use it.
BUCKET=gear
S3_KEY_ID=gear
S3_SECRET=known-to-every-test

# The last version of Apicurio Registry that Maven Central has ready to run.
REGISTRY_VERSION=2.3.1.Final

# The name service of an HDFS with two NameNodes: `hdfs://gear/...`.
NAMESERVICE=gear
# Kerberos: the realm, and the user whose keys are in DIR/kdc/keytab.
REALM=GEAR.TEST
PRINCIPAL=gear

# Servers load their classes from archives. `make` is for the servers that are started to write
# these archives.
archives=use
# Empty for the usual servers. `company` starts only a broker with other settings, and `lake` a broker,
# S3 and a schema registry. `postgres` starts only PostgreSQL, and `tables` also S3 and a catalog of
# Iceberg. The other kinds start only an HDFS:
# `hdfs` has the usual one, `ha` has two NameNodes, `kerberos` uses Kerberos, and
# `kerberos-privacy` also encrypts the data on its way.
kind=

say() {
  echo "services: $*" >&2
}

fail() {
  say "$@"
  exit 1
}

unavailable() {
  say "$@"
  exit "$UNAVAILABLE"
}

# Sets `java` and `libraries`, the cache folder for everything that stays the same from run to run.
# Fills the cache if necessary. An instance keeps those with which `up` has started it: to ask Java for
# its version would take each command a tenth of a second.
set_libraries() {
  local version major key
  if [ -e "${dir:-}/libraries" ]; then
    { read -r java && read -r libraries; } <"$dir/libraries"
    [ ! -e "$libraries/ready" ] || return 0
  fi
  java=${JAVA_HOME:+$JAVA_HOME/bin/}java
  version=$("$java" -version 2>&1) ||
    unavailable "there is no Java ($java): a JDK of 25 or later is needed"
  major=$(sed -n 's/.* version "\([0-9]*\).*/\1/p' <<<"$version")
  ((${major:-0} >= 25)) || unavailable "a JDK of 25 or later is needed; $java says: $version"
  # An archive of classes works only with the JVM and the folder that it was made with.
  key=$(cat "$services/pom.xml" "$services"/servers/{kafka,hdfs,s3}.xml "$services/warm" - <<<"$version $cache" |
    cksum | cut -d ' ' -f 1)
  libraries=$cache/libraries-$key
  # While `warm` fills the cache, it runs scripts that come through here.
  if [ -z "${GEAR_SERVICES_WARMING:-}" ] && [ ! -e "$libraries/ready" ]; then
    "$services/warm"
  fi
}

# Downloads a server that has a cache folder of its own, if it is missing: download kdc|catalog.
download() {
  local folder=${!1}
  [ ! -e "$folder" ] || return 0
  command -v mvn >/dev/null ||
    unavailable "Maven (mvn) is missing; it is needed to download the $1"
  say "downloading the $1 (once)"
  mvn -q -B -f "$services/servers/$1.xml" dependency:copy-dependencies -DincludeScope=runtime \
    "-DoutputDirectory=$folder.$$" >"$folder.out" 2>&1 ||
    unavailable "Maven could not download the $1: $(tail -n "$LOG_LINES" "$folder.out")"
  # If another process was faster, keep its copy.
  mv -T "$folder.$$" "$folder" 2>/dev/null || rm -rf "$folder.$$"
}

# Sets `postgres`, the folder of PostgreSQL's programs, and `as_owner`, the command that runs one of
# them. They refuse to run as root.
set_postgres() {
  postgres=${GEAR_POSTGRES:-$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)}
  [ -x "$postgres/initdb" ] && command -v psql openssl >/dev/null ||
    unavailable "PostgreSQL is missing: install postgresql, or name its folder bin in GEAR_POSTGRES"
  as_owner=()
  ((EUID != 0)) || as_owner=(setpriv --reuid=65534 --regid=65534 --clear-groups)
}

# Downloads the schema registry if it is missing.
set_registry() {
  local own=$registry.$$
  [ ! -e "$registry" ] || return 0
  say "downloading the schema registry (once)"
  mvn -q -B dependency:copy "-DoutputDirectory=$own" \
    "-Dartifact=io.apicurio:apicurio-registry-app:$REGISTRY_VERSION:tar.gz:all" >"$registry.out" 2>&1 ||
    unavailable "Maven could not download the registry: $(tail -n "$LOG_LINES" "$registry.out")"
  tar -xzf "$own"/*.tar.gz -C "$own"
  rm "$own"/*.tar.gz
  mv -T "$own" "$registry" 2>/dev/null || rm -rf "$own"
}

# Sets `dir`, the folder of an instance: set_folder [DIR].
set_folder() {
  dir=${1:-${GEAR_SERVICES_DIR:-$cache/default}}
  case $dir in
    /*) ;;
    *) dir=$PWD/$dir ;;
  esac
  case $dir in
    *[[:space:]\&\|,]*) fail "$dir: the path must not contain spaces, '&', '|' or ','" ;;
  esac
  [ ! -e "$dir/kind" ] || set_kind "$(cat "$dir/kind")"
}

# Sets which servers the instance has: set_kind KIND.
set_kind() {
  kind=$1
  case $kind in
    company) NAMES=(kafka) ;;
    lake)
      NAMES=(kafka s3 registry)
      registry=$cache/registry-$REGISTRY_VERSION
      ;;
    postgres) NAMES=(postgres) ;;
    tables)
      NAMES=(postgres s3 catalog)
      catalog=$cache/catalog-$(cksum <"$services/servers/catalog.xml" | cut -d ' ' -f 1)
      ;;
    hdfs) NAMES=(namenode datanode1 datanode2) ;;
    ha) NAMES=(namenode namenode2 datanode1 datanode2) ;;
    kerberos*)
      NAMES=(kdc namenode datanode1 datanode2)
      # The KDC has a cache folder of its own, because it is downloaded only if it is used.
      kdc=$cache/kdc-$(cksum <"$services/servers/kdc.xml" | cut -d ' ' -f 1)
      ;;
  esac
}

# Fails if the instance does not have this server.
known() {
  local name
  for name in "${NAMES[@]}"; do
    [ "$name" != "$1" ] || return 0
  done
  fail "there is no server '$1'; the servers are ${NAMES[*]}"
}

# Reads the ports of the instance into variables with the listeners' names.
read_ports() {
  [ -e "$dir/ports" ] ||
    fail "$dir: no servers have been started here; start them with $services/up $dir"
  # shellcheck source=/dev/null
  . "$dir/ports"
  local listener
  for listener in "${LISTENERS[@]}"; do
    [ -n "${!listener:-}" ] ||
      fail "$dir has no port for $listener: an earlier version of these scripts made it; remove it"
  done
}

# True if a process listens on this port.
listens() {
  (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

# Gives the instance the ports of a block: set_ports BLOCK.
set_ports() {
  local port=$((PORTS_FROM + $1 * ${#LISTENERS[@]})) listener
  for listener in "${LISTENERS[@]}"; do
    printf '%s=%d\n' "$listener" "$port"
    port=$((port + 1))
  done >"$dir/ports"
  read_ports
}

# Prints the first port on which another process already listens. False if all are free.
port_taken() {
  local listener
  for listener in "${LISTENERS[@]}"; do
    if listens "${!listener}"; then
      echo "${!listener}"
      return
    fi
  done
  return 1
}

# Writes the servers' settings, with the instance's ports and folders.
write_settings() {
  local listener script="s,@DATA@,$dir,;s,@TLS@,$libraries/tls,"
  for listener in "${LISTENERS[@]}"; do
    script+=";s,@$listener@,${!listener},"
  done
  script+=";s,@NAMESERVICE@,$NAMESERVICE,;s,@REALM@,$REALM,"
  case $kind in
    kerberos) script+=";s,@PROTECTION@,authentication," ;;
    kerberos-privacy) script+=";s,@PROTECTION@,privacy," ;;
  esac
  if [[ " ${NAMES[*]} " == *" kafka "* ]]; then
    local files=("$services/servers/server.properties")
    # If a property occurs twice, the later value counts.
    [ "$kind" != company ] || files+=("$services/servers/server-company.properties")
    sed "$script" "${files[@]}" >"$dir/server.properties"
  fi
  if [[ " ${NAMES[*]} " == *" s3 "* ]]; then
    sed "$script;s,@KEY_ID@,$S3_KEY_ID,;s,@SECRET@,$S3_SECRET," \
      "$services/servers/s3.properties" >"$dir/s3.properties"
  fi
  [[ " ${NAMES[*]} " == *" namenode "* ]] || return 0
  mkdir -p "$dir/hadoop"
  # If a property occurs twice, the later value counts.
  {
    sed '/<\/configuration>/d' "$services/servers/site.xml"
    [ -z "$kind" ] || [ "$kind" = hdfs ] ||
      sed '/<\/*configuration>/d' "$services/servers/site-${kind%%-*}.xml"
    echo '</configuration>'
  } | sed "$script" >"$dir/hadoop/core-site.xml"
  # Hadoop's programs need both files, but each property may be in either of them.
  cp "$dir/hadoop/core-site.xml" "$dir/hadoop/hdfs-site.xml"
  if [[ $kind == kerberos* ]]; then
    sed "$script" "$services/servers/krb5.conf" >"$dir/hadoop/krb5.conf"
    sed "$script" "$services/servers/kdc.properties" >"$dir/kdc.properties"
  fi
}

# Makes the broker's key and certificate, and a copy of the certificate for its clients. The key is
# not secret: it is in the cache.
new_certificate() {
  local keytool=${JAVA_HOME:+$JAVA_HOME/bin/}keytool store
  store=(-keystore "$libraries/tls/broker.p12" -storepass known-to-every-test -alias broker)
  rm -rf "$libraries/tls"
  mkdir "$libraries/tls"
  {
    "$keytool" -genkeypair "${store[@]}" -storetype PKCS12 -keyalg EC -groupname secp256r1 \
      -dname CN=broker -ext san=ip:127.0.0.1 -validity 36500
    "$keytool" -exportcert "${store[@]}" -rfc -file "$libraries/tls/broker.pem"
  } >"$libraries/tls/out" 2>&1 ||
    fail "keytool could not make the broker's certificate: $(cat "$libraries/tls/out")"
}

# Makes an empty data folder for the broker. The cluster's id is 16 bytes in base64.
new_kafka_data() {
  mkdir -p "$dir/kafka/data"
  printf 'version=1\ncluster.id=gear%05d%05d%06dAA\nnode.id=1\n' \
    "$RANDOM" "$RANDOM" $(($$ % 1000000)) >"$dir/kafka/data/meta.properties"
}

# Makes an empty HDFS. Its cluster id is new, so it refuses DataNodes of other instances.
new_hdfs_data() {
  local version=$dir/namenode/data/current/VERSION
  mkdir -p "$dir/namenode"
  cp -R "$libraries/formatted/data" "$dir/namenode"
  sed "s/^clusterID=.*/clusterID=gear-$RANDOM-$RANDOM-$$/" \
    "$libraries/formatted/data/current/VERSION" >"$version"
  if [ "$kind" = ha ]; then
    # Both NameNodes start with the same image and without edits.
    mkdir -p "$dir/namenode2" "$dir/edits/current"
    cp -R "$dir/namenode/data" "$dir/namenode2"
    cp "$dir/namenode/data/current/"{VERSION,seen_txid} "$dir/edits/current"
  fi
}

# Makes an empty PostgreSQL. Its one user has the name and the password of the bucket's key.
new_postgres_data() {
  local home=$dir/postgres
  mkdir -p "$home/data"
  echo "$S3_SECRET" >"$home/password"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 36500 \
    -subj /CN=postgres -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
    -keyout "$home/server.key" -out "$home/server.crt" 2>"$home/out" || fail "$(cat "$home/out")"
  ((EUID != 0)) || chown -R 65534 "$home"
  (cd / && "${as_owner[@]}" "$postgres/initdb" --no-sync --auth scram-sha-256 --encoding UTF8 \
    --username "$S3_KEY_ID" --pwfile "$home/password" "$home/data") >"$home/out" 2>&1 ||
    fail "initdb has failed: $(cat "$home/out")"
}

# Replaces the shell with PostgreSQL. Of two options `-D` the last one counts, so the first one can mark
# the process as it does for Java. After a crash, a sync of each file of many databases can take minutes.
postgres_main() {
  set_postgres
  cd /
  exec "${as_owner[@]}" "$postgres/postgres" "-Dgear.server=$dir/postgres" -D "$dir/postgres/data" \
    -h 127.0.0.1 -p "$POSTGRES" -k '' -c wal_level=logical -c ssl=on \
    -c ssl_cert_file=../server.crt -c ssl_key_file=../server.key -c recovery_init_sync_method=syncfs
}

# Makes an empty bucket, which is a folder.
new_s3_data() {
  mkdir -p "$dir/s3/data/$BUCKET"
}

# Prints a page of a server: page PORT PATH.
page() {
  local line
  {
    exec 3<>"/dev/tcp/127.0.0.1/$1"
    printf 'GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n' "$2" >&3
    while IFS= read -r -t 2 line <&3; do
      echo "$line"
    done
    exec 3>&-
  } 2>/dev/null
}

# Prints the process id of a server if it runs. The command line is checked too, because the id of
# an ended process may have been reused.
running() {
  local pid
  pid=$(cat "$dir/$1/pid" 2>/dev/null) || return 1
  grep -qs -e "-Dgear.server=$dir/$1" "/proc/$pid/cmdline" || return 1
  echo "$pid"
}

# Prints the class path of a server. Its order is fixed and it names no folders, because archives of
# classes require both.
class_path() {
  local jar path='' folder=$libraries/$1
  [[ $1 != @(kdc|registry|catalog) ]] || folder=${!1}
  for jar in "$folder"/*.jar; do
    path+=$jar:
  done
  echo "${path%:}"
}

# Sets the JVM's options of a server: set_options NAME ARCHIVE.
set_options() {
  local name=$1 archive=$libraries/$2.jsa
  options=("-Dgear.server=$dir/$name" "-Dgear.log=$dir/$name/log" "-Xmx${HEAP}m"
    -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -XX:+ExitOnOutOfMemoryError
    -Djava.net.preferIPv4Stack=true "-Dlog4j.configuration=file:$services/servers/log4j.properties"
    # A killed server leaves unpacked files here. They are removed with the instance.
    "-Djava.io.tmpdir=$dir/$name/tmp")
  if [ "$archives" = make ]; then
    # Without these two options the JVM would print each class that it cannot archive.
    options+=("-XX:ArchiveClassesAtExit=$archive.new" -Xlog:cds=off -Xlog:cds+dynamic=off)
  elif [ -e "$archive" ]; then
    options+=("-XX:SharedArchiveFile=$archive")
  fi
  [[ $kind != kerberos* ]] || options+=("-Djava.security.krb5.conf=$dir/hadoop/krb5.conf")
  # shellcheck disable=SC2206
  options+=(${GEAR_SERVICES_JVM:-})
}

# Replaces the shell with a program with the class path of a server: java_main kafka|hdfs|s3|kdc
# ARGUMENTS...
java_main() {
  local path
  path=$(class_path "$1")
  CLASSPATH=$path HADOOP_USER_NAME=${HADOOP_USER_NAME:-test} exec "$java" "${@:2}"
}

# The JVM's options for programs of the command line. What it says about archives of classes would get
# into their output.
client=(-Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Djava.net.preferIPv4Stack=true
  -Xlog:cds=off -Xlog:cds+dynamic=off
  "-Dlog4j.configuration=file:$services/servers/log4j-client.properties")

# Replaces the shell with a program of the command line: client_main kafka|hdfs MAIN ARGUMENTS... Like
# the servers, it loads its classes from an archive, which the first program that `warm` runs makes.
client_main() {
  local path archive=$libraries/$1-client.jsa options=("${client[@]}")
  path=$(class_path "$1")
  if [[ $1 = hdfs && $kind == kerberos* ]]; then
    # With Kerberos, Hadoop needs its folder of settings, and an archive permits no folder in the class
    # path.
    path=$dir/hadoop:$path
  else
    # Hadoop ignores this option behind the arguments of a command.
    [ "$1" != hdfs ] || set -- "$1" "$2" -conf "$dir/hadoop/core-site.xml" "${@:3}"
    if [ -n "${GEAR_SERVICES_WARMING:-}" ] && [ ! -e "$archive" ]; then
      options+=("-XX:ArchiveClassesAtExit=$archive")
    elif [ -e "$archive" ]; then
      options+=("-XX:SharedArchiveFile=$archive")
    fi
  fi
  CLASSPATH=$path HADOOP_USER_NAME=${HADOOP_USER_NAME:-test} exec "$java" "${options[@]}" "${@:2}"
}

# Replaces the shell with the program that changes the broker's settings of a user or a client:
# configure_kafka users|clients NAME SETTING=VALUE.
configure_kafka() {
  set_folder ''
  read_ports
  set_libraries
  client_main kafka kafka.admin.ConfigCommand \
    --bootstrap-server "127.0.0.1:$KAFKA" --alter --entity-type "$1" --entity-name "$2" \
    --add-config "$3"
}

# Starts a server in the background. It keeps running after the script ends, and after Ctrl-C. Kafka takes
# further arguments.
launch() {
  local name=$1 home=$dir/$1 hdfs=org.apache.hadoop.hdfs.server command upper
  rm -rf "$home/tmp"
  mkdir -p "$home/tmp"
  [ ! -e "$home/log" ] || mv "$home/log" "$home/log.before"
  rm -f "$home/out"
  case $name in
    kafka)
      set_options kafka kafka
      # Kafka includes a second log library, which is not used and would print a warning.
      options+=(-Dlog4j2.statusLoggerLevel=OFF)
      command=(kafka "${options[@]}" kafka.Kafka "$dir/server.properties" "${@:2}")
      ;;
    s3)
      set_options s3 s3
      command=(s3 "${options[@]}" org.gaul.s3proxy.Main --properties "$dir/s3.properties")
      ;;
    registry)
      set_options registry registry
      command=(registry "${options[@]}" -Dquarkus.http.host=127.0.0.1 "-Dquarkus.http.port=$REGISTRY"
        -jar "$registry"/*-runner.jar)
      ;;
    catalog)
      set_options catalog catalog
      command=(catalog "${options[@]}" "$services/servers/Catalog.java" "$CATALOG" "$home" "$S3"
        "$S3_KEY_ID" "$S3_SECRET")
      ;;
    kdc)
      set_options kdc kdc
      # Clients use the first principal of the keytab, so the user comes first.
      command=(kdc "${options[@]}" org.apache.hadoop.minikdc.MiniKdc "$home" "$dir/kdc.properties"
        "$home/keytab" "$PRINCIPAL" hdfs/localhost HTTP/localhost)
      ;;
    namenode*)
      set_options "$name" namenode
      command=(hdfs "${options[@]}" "$hdfs.namenode.NameNode" -conf "$dir/hadoop/core-site.xml"
        -D "dfs.namenode.name.dir=file://$home/data")
      [ "$kind" != ha ] || command+=(-D "dfs.ha.namenode.id=$name")
      ;;
    datanode*)
      set_options "$name" datanode
      upper=${name^^}
      local data_port=$upper ipc_port=${upper}_IPC http_port=${upper}_HTTP
      command=(hdfs "${options[@]}" "$hdfs.datanode.DataNode" -conf "$dir/hadoop/core-site.xml"
        -D "dfs.datanode.data.dir=file://$home/data"
        -D "dfs.datanode.address=127.0.0.1:${!data_port}"
        -D "dfs.datanode.ipc.address=127.0.0.1:${!ipc_port}"
        -D "dfs.datanode.http.address=127.0.0.1:${!http_port}")
      ;;
  esac
  (
    trap '' HUP
    [ "$name" != postgres ] || postgres_main
    java_main "${command[@]}"
  ) >"$home/out" 2>&1 </dev/null &
  started=$!
  # Otherwise the shell would report it when the server is killed.
  disown
  echo "$started" >"$home/pid"
  # If `down` ran in the meantime, it did not see this server.
  if [ -e "$dir/stopped" ]; then
    kill -9 "$started"
    fail "$dir: the servers have been stopped"
  fi
}

# Prints the active NameNode, if there is one.
active() {
  local name port
  if [ "$kind" != ha ]; then
    ! running namenode >/dev/null || echo namenode
    return 0
  fi
  for name in "${NAMES[@]}"; do
    port=${name^^}_HTTP
    if [[ $name == namenode* ]] && running "$name" >/dev/null &&
      [[ $(page "${!port}" '/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus') == \
        *'"State" : "active"'* ]]; then
      echo "$name"
      return
    fi
  done
}

# Replaces the shell with Hadoop's program that makes NameNodes active and standby: haadmin
# ARGUMENTS...
haadmin() {
  # Without this setting it would dial a dead NameNode a hundred times.
  client_main hdfs org.apache.hadoop.hdfs.tools.DFSHAAdmin -D ipc.client.connect.max.retries=0 "$@"
}

# Makes a NameNode the active one, or makes both standby: activate NAME|none.
activate() {
  local now
  now=$(active)
  [ "$now" != "$1" ] || return 0
  [ -z "$now" ] || (haadmin -transitionToStandby "$now") || return 1
  # Forced, because the other NameNode may be dead. Nothing else here makes a NameNode active.
  [ "$1" = none ] || (haadmin -transitionToActive --forceactive "$1")
}

# True if the server answers. Its log is checked first, which costs the server nothing.
serves() {
  local log=$dir/$1/log http_port=${1^^}_HTTP
  case $1 in
    kafka) grep -qs 'Kafka Server started' "$log" && listens "$KAFKA" ;;
    s3) grep -qs 'Started ogsoejs.Server@' "$log" && listens "$S3" ;;
    registry) [[ $(page "$REGISTRY" /apis/ccompat/v6/subjects) == HTTP/1.?" 200"* ]] ;;
    catalog) [[ $(page "$CATALOG" /v1/config) == HTTP/1.?" 200"* ]] ;;
    postgres) grep -qs 'ready to accept .*connections' "$dir/postgres/out" ;;
    # When it prints this, it has written the keytab.
    kdc) grep -qs 'Standalone MiniKdc Running' "$dir/kdc/out" && listens "$KDC" ;;
    namenode*)
      local port=${1^^}
      grep -qs 'RPC up at' "$log" && listens "${!port}"
      ;;
    datanode*)
      # Without an active NameNode a DataNode cannot register, so it is enough that it has started.
      if [ -z "$(active)" ]; then
        grep -qs 'Starting DataNode with maxLockedMemory' "$log"
        return
      fi
      grep -qs 'successfully registered with NN' "$log" || return 1
      # The DataNode learns this from the answer to its first heartbeat. From then on it gets
      # blocks.
      [[ $(page "${!http_port}" '/jmx?qry=Hadoop:service=DataNode,name=DataNodeInfo') == \
        *'\"NamenodeHaState\":\"active\"'* ]]
      ;;
  esac
}

# Waits until a started server is ready. If it fails, `problem` says why: await NAME PID.
await() {
  local name=$1 pid=$2 end=$((SECONDS + START_SECONDS))
  until serves "$name"; do
    if ! kill -0 "$pid" 2>/dev/null; then
      problem="$name has ended: $(last_lines "$name")"
      return 1
    fi
    if ((SECONDS >= end)); then
      problem="$name is not ready after $START_SECONDS s: $(last_lines "$name")"
      return 1
    fi
    sleep 0.1
  done
}

# Runs the controller alone until it has fenced the killed broker, as a controller on another host would.
# A broker that is fenced during its own start may record a transaction as complete without writing its
# markers, and that transaction hangs.
fence_killed_broker() {
  local tries
  launch kafka --override process.roles=controller --override broker.session.timeout.ms=100 \
    --override broker.heartbeat.interval.ms=20 --override "listeners=CONTROLLER://127.0.0.1:$CONTROLLER" \
    --override "advertised.listeners=CONTROLLER://127.0.0.1:$CONTROLLER"
  for ((tries = 10 * START_SECONDS; tries > 0; tries--)); do
    kill -0 "$started" 2>/dev/null || fail "the controller of kafka has ended: $(last_lines kafka)"
    ! grep -qs 'Fencing broker' "$dir/kafka/log" || break
    # A broker that was killed during its start is fenced already.
    ! grep -qs 'Becoming the active controller' "$dir/kafka/log" || tries=$((tries < 30 ? tries : 30))
    sleep 0.1
  done
  stop TERM kafka
  # So `log.before` stays the log of the killed broker.
  rm -f "$dir/kafka/log"
}

# Prints the end of a server's output and log.
last_lines() {
  local file
  for file in "$dir/$1/out" "$dir/$1/log"; do
    if [ -s "$file" ]; then
      printf '\n--- the end of %s\n' "$file"
      tail -n "$LOG_LINES" "$file"
    fi
  done
}

# True if a process has released its sockets and files. An empty command line does not prove this:
# it disappears before the sockets are closed. The first thread may end before the others. And the
# process may remain a zombie, because its parent may never ask for its exit code.
ended() {
  local status
  status=$(cat "/proc/$1/status" 2>/dev/null) || return 0
  [[ $status =~ State:[[:space:]]*[ZX] && $status =~ Threads:[[:space:]]*[01][[:space:]] ]]
}

# Stops servers with a signal and waits until they have ended: stop SIGNAL NAME...
stop() {
  local signal=$1 name pid pids=() end=$((SECONDS + STOP_SECONDS))
  shift
  for name in "$@"; do
    if pid=$(running "$name"); then
      # With these signals PostgreSQL also ends its other processes. After QUIT it recovers as after a crash.
      case $name$signal in
        postgresKILL) kill -QUIT "$pid" ;;
        postgresTERM) kill -INT "$pid" ;;
        *) kill "-$signal" "$pid" ;;
      esac 2>/dev/null || true
      pids+=("$pid")
    fi
  done
  for pid in ${pids[@]+"${pids[@]}"}; do
    until ended "$pid"; do
      ((SECONDS < end)) || kill -9 "$pid" 2>/dev/null || true
      sleep 0.02
    done
  done
}
