# shellcheck shell=bash
# Lets a test run the commands of a document as they stand there.

# code_block FILE TEXT: prints the first block of code in this file of the repository that begins with this text.
code_block() {
  awk -v text="$2" '
    /^ *```/ { if (shown) exit; inside = !inside; first = inside; indent = index($0, "`"); next }
    first { first = 0; shown = index(substr($0, indent), text) == 1 }
    shown { print substr($0, indent) }
    END { if (!shown) { print "no block begins with " text > "/dev/stderr"; exit 1 } }
  ' "$repository/$1"
}

# follow_changelog TEXT [APP]: runs that block of the changelog, for the app `orders` or APP.
follow_changelog() {
  local commands
  commands=$(code_block CHANGELOG.md "$1")
  eval "${commands//orders/${2:-orders}}"
}
