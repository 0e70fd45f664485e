# shellcheck shell=bash
# What .ci/run and .ci/release share: the cache, timed steps and the count of tests.

export CARGO_TERM_COLOR=never CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# One unit for each crate takes the least CPU time, and a cold build has enough crates for every core.
export CARGO_PROFILE_WEB_CODEGEN_UNITS=1
# Many tests wait for disks and timers.
export NEXTEST_TEST_THREADS=$((2 * $(nproc))) RUST_TEST_THREADS=$((2 * $(nproc)))

log=$(mktemp -d)
background=

clean_up() {
  [ -z "$background" ] || kill -- "-$background" 2>/dev/null || true
  rm -rf "$log"
}
trap clean_up EXIT

# Compiled dependencies and tools outlive the checkout. Root's home is closed to the users that some tests become.
open_cache() {
  local cache=${XDG_CACHE_HOME:-$HOME/.cache}
  [ "$(id -u)" != 0 ] || cache=/var/cache
  CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-$cache/overlane-ci}")
  export CARGO_TARGET_DIR
  mkdir -p "$CARGO_TARGET_DIR"
  echo "ci: the cache is $CARGO_TARGET_DIR"
  [ "${CI:-}" != true ] || enter_copy
  # Cargo compares modification times, so it could take another checkout's build for this one's.
  if [ "$(cat "$CARGO_TARGET_DIR/checkout" 2>/dev/null)" != "$PWD" ]; then
    find "$CARGO_TARGET_DIR" -maxdepth 6 -path '*/.fingerprint/overlane-*' -prune -exec rm -rf {} +
    rm -rf "$CARGO_TARGET_DIR/wasm/npm"
    echo "$PWD" >"$CARGO_TARGET_DIR/checkout"
  fi
}

# To cargo, every file of a fresh clone has changed. In a lasting copy, only a file with new contents gets a new
# modification time, so only what depends on it is compiled again.
enter_copy() {
  local copy=$CARGO_TARGET_DIR/source
  install_missing rsync:rsync
  rsync --recursive --links --perms --checksum --delete --delete-excluded \
    --exclude /target --exclude "${CARGO_TARGET_DIR#"$PWD"}" ./ "$copy"
  cd "$copy" || exit
  echo "ci: working in a copy of the checkout, $copy"
}

install_missing() { # COMMAND:PACKAGE…
  local need missing=()
  for need; do command -v "${need%:*}" >/dev/null || missing+=("${need#*:}"); done
  [ ${#missing[@]} -gt 0 ] || return 0
  apt-get update -qq &&
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
      -o DPkg::Lock::Timeout=300 "${missing[@]}" >"$log/apt"
}

# The names of the steps to run. Without any, all run.
selected=()

select_steps() { # name…
  local name
  for name; do
    grep -qF "step \"$name\"" "$script" && continue
    echo "ci: there is no step \"$name\"; choose among $(sed -n 's/^[a-z_ ]*step \("[^"]*"\).*/\1/p' "$script" | paste -sd ' ')" >&2
    exit 2
  done
  selected=("$@")
}
script=.ci/$(basename "$0")

step() { # name, command…
  local name=$1 TIMEFORMAT="-- $1: %0R s, at %P %% of a core"
  shift
  [ ${#selected[@]} = 0 ] || [[ $(printf '|%s|' "${selected[@]}") == *"|$name|"* ]] || return 0
  echo "== $name"
  # In this shell, `time` would also count a background step that ends meanwhile.
  if ! (time "$@") 2>&1; then
    echo "ci: FAILED at: $name"
    echo "$name" >>"$log/failed"
    [ -n "${KEEP_GOING:-}" ] || exit 1
  fi
}

# Starts one step, whose output and result `await_background` gives.
in_background() { # command…
  set -m # gives it a process group, which `clean_up` can end
  "$@" </dev/null >"$log/background" 2>&1 &
  background=$!
  set +m
}

await_background() {
  local status=0
  wait "$background" || status=$?
  background=
  cat "$log/background"
  [ "$status" = 0 ] || exit "$status"
}

# Keeps a command's output for `print_count`.
counted() { "$@" 2>&1 | tee -a "$log/counted"; }

# Adds up the summaries of nextest, of libtest and of the browser's tests.
print_count() {
  touch "$log/counted"
  sed -nE 's/^( *Summary .*|test result: ok\.|(pages|dashboard|fleet|strangers|peer):) ([0-9]+) passed.*/\3/p' "$log/counted" |
    awk '{n += $1} END {print n + 0 " passed, 0 failed"}'
}

finish() {
  if [ -e "$log/failed" ]; then
    echo "ci: FAILED after $SECONDS s: $(paste -sd , "$log/failed")"
    exit 1
  fi
  echo "ci: ${selected[*]:-all steps} passed in $SECONDS s"
}
