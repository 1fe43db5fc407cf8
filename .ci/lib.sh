# shellcheck shell=bash
# What `run` and `long` share: the running of steps, the report at the end, and the installations.
#
# Nothing here sets a profile, a flag or a feature of its own. So the scripts use what a developer has
# compiled with the aliases of `.cargo/config.toml`, and the other way round.
set -euo pipefail
script=".ci/${0##*/}${*:+ $*}"
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The dependencies and servers take 3 GiB. Old versions pile up beside them, until the cache is emptied at this size.
CACHE_GIB_MAX=12
CARGO_DENY_VERSION=0.20.2

# What does not depend on the change survives from run to run, because CI starts in a new clone.
kept=${XDG_CACHE_HOME:-$HOME/.cache}/gear-ci
export PATH="$kept/tools/bin:${CARGO_HOME:-$HOME/.cargo}/bin:$PATH"
# The output of cargo is read below.
export CARGO_TERM_COLOR=never
mkdir -p "$kept"
# The report of the last run. A script can give the file a name in `report`.
report=$kept/${report:-times}
commit=$(git rev-parse --short HEAD 2>/dev/null || echo unknown)
[ -z "$(git status --porcelain 2>/dev/null)" ] || commit+=" with uncommitted changes"
echo "== commit $commit: $script has not ended" >"$report"
# Steps run in subshells, so files hold what they find.
logs=$(mktemp -d)
touch "$logs"/{times,skipped,failed,counts}

# end PID...: ends processes and what they have started, which would disturb the next run.
end() {
  local pid children
  for pid in "$@"; do
    # Packages that are half installed would have to be repaired by hand.
    [ "$(cat "/proc/$pid/comm" 2>/dev/null)" != apt-get ] || continue
    children=$(cat "/proc/$pid/task/"*/children 2>/dev/null || true)
    kill "$pid" 2>/dev/null || true
    # shellcheck disable=SC2086
    end $children
  done
}

leave() {
  # shellcheck disable=SC2046
  end $(cat "/proc/$$/task/$$/children")
  rm -rf "$logs"
}
trap leave EXIT

# In CI, the compiled dependencies and the downloaded servers are kept for the next clone. Gear's own packages
# are not: cargo judges them by the times of their files, and test programs contain the path of their clone.
use_cache() {
  export CARGO_TARGET_DIR=$kept/target
  # Nothing is edited between two builds, and incremental state makes the first one slower.
  export CARGO_INCREMENTAL=0
  mkdir -p "$CARGO_TARGET_DIR"
  # A run in another clone waits here. The lock ends with this script, even if a server outlives it.
  mkfifo "$logs/locked"
  # shellcheck disable=SC2016
  flock --close "$kept/target.lock" sh -c 'echo >"$1"; exec tail --pid "$2" -f /dev/null' - "$logs/locked" $$ &
  read -r <"$logs/locked"
  local profile
  for profile in dev release; do
    cargo clean --quiet --locked --workspace --profile "$profile" || rm -rf "$CARGO_TARGET_DIR"
  done
  rm -rf "$CARGO_TARGET_DIR/doc"
  mkdir -p "$CARGO_TARGET_DIR"
  (($(du -sBG "$CARGO_TARGET_DIR" | cut -d G -f 1) <= CACHE_GIB_MAX)) || rm -rf "$CARGO_TARGET_DIR"
}
[ "${CI:-}" != true ] || use_cache
# shellcheck disable=SC2034
programs=${CARGO_TARGET_DIR:-target}/debug

# Prints for how many seconds the processors have worked since the machine started.
processor_time() {
  local user nice system irq softirq
  read -r _ user nice system _ _ irq softirq _ </proc/stat
  echo $(((user + nice + system + irq + softirq) / 100))
}

# step NAME COMMAND...: runs a step, and notes how long it took. After a failure the script goes on, and
# fails in `finish`.
step() {
  local name=$1 begin=$SECONDS worked status failures again
  shift
  worked=$(processor_time)
  failures=$(wc -l <"$logs/failed")
  printf '\n== %s\n' "$name"
  # Not `(...) || ...`: bash would then go on after an error inside a function.
  set +e
  (
    set -e
    "$@"
  ) </dev/null
  status=$?
  set -e
  printf '%-28s %5d s, processors %5d s\n' "$name" $((SECONDS - begin)) \
    $(($(processor_time) - worked)) | tee -a "$logs/times"
  # A step that has named its failed tests needs no line of its own.
  if [ "$status" != 0 ] && [ "$(wc -l <"$logs/failed")" = "$failures" ]; then
    [ "$1" != tests ] || shift
    again=$*
    ! declare -F "$1" >/dev/null || again=$script
    echo "FAILED $name: $again" >>"$logs/failed"
  fi
}

# tests [env NAME=VALUE...] cargo ARGUMENT...: a step that runs tests. It counts them, and notes those that
# fail or are skipped.
tests() {
  local variables='' word
  for word in "$@"; do
    [ "$word" != cargo ] || break
    [ "$word" = env ] || variables+="$word "
  done
  "$@" 2>&1 | read_results "${variables}cargo t"
}

# read_results COMMAND: prints the output of `cargo test` without the tests that passed. COMMAND begins the
# lines that repeat a test.
read_results() {
  local line is_list=no failed=() name
  while IFS= read -r line; do
    if [[ $line == failures: ]]; then
      # This stands above the output of the failed tests, and again above the list of their names.
      is_list=yes failed=()
    elif [[ $line =~ ^test\ result:.*\ ([0-9]+)\ passed\;\ ([0-9]+)\ failed\;\ ([0-9]+)\ ignored ]]; then
      is_list=no
      echo "${BASH_REMATCH[*]:1}" >>"$logs/counts"
    elif [[ $is_list == yes && $line == '    '* ]]; then
      failed+=("${line#    }")
    elif [[ $line =~ ^error:.*to\ rerun\ pass\ \`-p\ [^\ ]+\ (.*)\` ]]; then
      # A program that was aborted has named no test.
      [ ${#failed[@]} != 0 ] || echo "FAILED $1 ${BASH_REMATCH[1]}" >>"$logs/failed"
      for name in "${failed[@]}"; do
        # The name of a documentation test has spaces, at which rustdoc would split it.
        if [[ $name == *' - '* ]]; then name=${name#* - } name=${name%% *}; else name="--exact $name"; fi
        echo "FAILED $1 ${BASH_REMATCH[1]} -- $name" >>"$logs/failed"
      done
      failed=()
    elif [[ $line =~ (SKIPPED\ [^\ ]+:\ )(.{0,120}) ]]; then
      # The machine does not permit what this test needs.
      grep -qF "${BASH_REMATCH[1]}" "$logs/skipped" || echo "${BASH_REMATCH[0]}" >>"$logs/skipped"
    fi
    [[ $line == 'test '*' ... ok' || $is_list$line == no ]] || printf '%s\n' "$line"
  done
}

# Ends the script with the report: the times, the tests that did not pass, the commit and the result.
finish() {
  local result=passed
  [ ! -s "$logs/failed" ] || result=FAILED
  printf '\n'
  {
    cat "$logs/times" "$logs/skipped" "$logs/failed"
    awk -v skipped="$(wc -l <"$logs/skipped")" '{ passed += $1; failed += $2; ignored += $3 }
      END { if (NR) printf "%d passed, %d failed, %d skipped\n", passed - skipped, failed, skipped + ignored }' \
      "$logs/counts"
    echo "== commit $commit: $script $result after $SECONDS s"
  } | tee "$report"
  [ "$result" = passed ] || exit 1
}

# For where the next steps are pointless after a failure, or too slow to wait for.
stop_after_failure() {
  [ ! -s "$logs/failed" ] || finish
}

install_packages() {
  local admin=()
  [ "$(id -u)" = 0 ] || admin=(sudo -n)
  echo "installing $*"
  "${admin[@]}" apt-get update -qq
  "${admin[@]}" apt-get install -y -qq -o DPkg::Lock::Timeout=300 --no-install-recommends "$@"
}

# conda-forge has it ready to run; compiling it takes minutes.
install_cargo_deny() {
  if ! command -v cargo-deny >/dev/null; then
    micromamba create --yes --quiet --prefix "$kept/tools" --channel conda-forge cargo-deny ||
      CARGO_TARGET_DIR=$logs/deny cargo install --locked --quiet --debug --root "$kept/tools" \
        cargo-deny --version "$CARGO_DENY_VERSION"
  fi
}

install_tools() {
  local missing=()
  command -v cc >/dev/null || { echo "a C compiler is missing: apt-get install gcc" >&2; exit 1; }
  { command -v c++ && command -v make; } >/dev/null ||
    { echo "a C++ compiler or make is missing: apt-get install g++ make" >&2; exit 1; }
  # librdkafka needs OpenSSL for TLS, and HDFS behind Kerberos needs the library of GSSAPI.
  pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev pkg-config)
  [[ $(PATH=$PATH:/sbin:/usr/sbin ldconfig -p) == *libgssapi_krb5.so.2* ]] ||
    missing+=(libgssapi-krb5-2)
  command -v ip >/dev/null || missing+=(iproute2)
  [ ${#missing[@]} = 0 ] || install_packages "${missing[@]}"
  cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
  cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
  rustc --version
}

# Installs Java, and downloads Kafka, HDFS and an S3 server, unless an earlier run has.
download_servers() {
  # Each by itself: a machine whose distribution lacks Java 25 may have it from elsewhere.
  command -v jar >/dev/null || install_packages openjdk-25-jdk-headless
  command -v mvn >/dev/null || install_packages maven
  tests/services/warm
}
