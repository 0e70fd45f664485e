# shellcheck shell=bash
# What .ci/run and .ci/release share: the cache, timed steps and background lanes.

export CARGO_TERM_COLOR=never CARGO_INCREMENTAL=0
# One unit for each crate takes the least CPU time, and a cold build has enough crates for every core.
export CARGO_PROFILE_WEB_CODEGEN_UNITS=1
# Many tests wait for disks and timers.
export NEXTEST_TEST_THREADS=$((2 * $(nproc))) RUST_TEST_THREADS=$((2 * $(nproc)))

log=$(mktemp -d)
declare -A lanes

clean_up() {
  local group
  for group in "${lanes[@]}"; do kill -- "-$group" 2>/dev/null || true; done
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
    echo "ci: there is no step \"$name\"; choose among $(sed -n 's/^ *step \("[^"]*"\).*/\1/p' "$script" | paste -sd ' ')" >&2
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
  # In this shell, `time` would also count a lane that ends meanwhile.
  if ! (time "$@") 2>&1; then
    echo "ci: FAILED at: $name"
    echo "$name" >>"$log/failed"
    [ -n "${KEEP_GOING:-}" ] || exit 1
  fi
}

# A lane runs steps in the background. With a high niceness, it gets little but what the main steps leave idle.
start_lane() { # function, niceness from 0 to 19
  set -m # gives the lane a process group of its own
  (lane=$BASHPID && renice $(($(nice) + $2)) -p "$lane" >/dev/null && "$1") </dev/null >"$log/lane-$1" 2>&1 &
  lanes[$1]=$!
  set +m
}

join_lane() { # function
  local status=0 start=$SECONDS
  wait "${lanes[$1]}" || status=$?
  unset "lanes[$1]"
  cat "$log/lane-$1"
  echo "-- waited for $1: $((SECONDS - start)) s"
  [ "$status" = 0 ] || exit "$status"
}

finish() {
  if [ -e "$log/failed" ]; then
    echo "ci: FAILED after $SECONDS s: $(paste -sd , "$log/failed")"
    exit 1
  fi
  echo "ci: ${selected[*]:-all steps} passed in $SECONDS s"
}
