#!/usr/bin/env bash
# The short program of team.py, on the command line.
set -euo pipefail
export OVERLANE_HOME=$1
text=$2

watch() {
  local line markers=0
  while ((markers < 2)) && read -r line; do
    echo "$line"
    [[ $line != *'"current"'* ]] || markers=$((markers + 1))
  done < <(exec "$PROGRAM" group who "$1" --follow --json)
  kill $!
}

list() {
  local lines
  lines=$("$PROGRAM" table list "$1" 2>&1)
  [[ $lines == *warning* ]] || echo current
  echo "${lines//  /=}"
}

"$PROGRAM" start --listen 127.0.0.1:0 >&2
for step in "${@:3}"; do
  argument=${step#*=}
  case ${step%%=*} in
    join) "$PROGRAM" join "$argument" >&2 ;;
    join-group) "$PROGRAM" group join "$argument" >&2 ;;
    send) "$PROGRAM" send "$argument" "$text" --namespace "$text" --wait 0 ;;
    all) "$PROGRAM" send --all "$text" --namespace "$text" --wait 0 --json ;;
    post) "$PROGRAM" group post "$argument" "$text" ;;
    last) "$PROGRAM" group log "$argument" --from last ;;
    put) "$PROGRAM" table put "${argument%%:*}" "${argument#*:}" "$text" >&2 ;;
    delete) "$PROGRAM" table delete "${argument%%:*}" "${argument#*:}" >&2 ;;
    list) list "$argument" ;;
    request) "$PROGRAM" request "$argument" "$text" --namespace "$text" --timeout 30s ;;
    reply) "$PROGRAM" recv --namespace "$text" --count 1 --reply --exec "head -c $argument /dev/zero" ;;
    remove) "$PROGRAM" member remove "$argument" ;;
    reach) ;; # `send --live` does this by itself.
    live) "$PROGRAM" send --live "${argument%%:*}" "${argument#*:}" --namespace "$text" --json || true ;;
    listen) "$PROGRAM" recv --live --namespace "$text" --count "$argument" --json ;;
    to-group) "$PROGRAM" send --live --group "$argument" "$text" --namespace "$text" >&2 ;;
    from-group) "$PROGRAM" recv --live --group "$argument" --namespace "$text" --count 1 --json ;;
    watch) watch "$argument" ;;
    *) echo "unknown step $step" >&2; exit 2 ;;
  esac
done
"$PROGRAM" stop >&2
