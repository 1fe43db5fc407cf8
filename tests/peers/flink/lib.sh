# shellcheck shell=bash
# What the scripts for Flink share: its jars, and the options of its JVM.
# shellcheck source=../lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

VERSION=2.1.3

# The jars of Flink's distribution, from the package that PyFlink is built on.
lib=$cache/flink-$VERSION/lib

download_flink() {
  [ ! -e "$lib" ] || return 0
  pip download --quiet --no-deps --no-binary :all: --dest "$cache/download" \
    "apache-flink-libraries==$VERSION" >&2
  mkdir -p "$cache/flink-$VERSION.new"
  tar -xzf "$cache/download/apache_flink_libraries-$VERSION.tar.gz" --strip-components=2 \
    -C "$cache/flink-$VERSION.new" "apache_flink_libraries-$VERSION/deps/lib"
  mv "$cache/flink-$VERSION.new" "$cache/flink-$VERSION"
}

# The packages that Flink's own configuration opens for Java 17.
opens=()
for package in java.lang java.net java.io java.nio sun.nio.ch java.lang.reflect java.text java.time \
  java.util java.util.concurrent java.util.concurrent.atomic java.util.concurrent.locks; do
  opens+=("--add-opens=java.base/$package=ALL-UNNAMED")
done
java=(java "${opens[@]}" "-Dlog4j.configurationFile=$peers/flink/conf/log4j.properties")
