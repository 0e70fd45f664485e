# shellcheck shell=bash
# A relayed line of 256 kbit/s carries each byte of a fetch or a message once, with the narrow part at either end.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
# shellcheck source=scripts/checks/netns.d/tools/relayed.sh
. "$TOOLS/relayed.sh"

check() { # number, narrow end, kind
  local percent
  pair "$1" fully-random
  LIMIT=120 carry "$1" "$2" 256 "$3" 900000 >"$W/result$1"
  read -r _ percent <"$W/result$1"
  ! linked "from$1" "to$1" "" || fail "the ends have a direct link"
  # The nodes have just started, and their attempts to link count too.
  [ "$percent" -le 150 ] || fail "a $3 put $percent % of its size on the line of $2$1"
  echo "a $3 puts $percent % of its size on the line of $2$1"
}

router r
checks=()
for kind in fetch message; do
  for end in from to; do
    check $((${#checks[@]} + 1)) "$end" "$kind" &
    checks+=($!)
  done
done
for job in "${checks[@]}"; do wait "$job"; done
