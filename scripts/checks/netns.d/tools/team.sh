# shellcheck shell=bash
# A team on the internet at default settings. It builds on lib.sh.

SERVERS=() MEMBERS=()

# site N: a router with the LAN 192.168.N.0/24. Sites are ordinary, randomise ports and block UDP in turn.
site() {
  local name=site$1 ports=
  [ $(($1 % 3)) != 1 ] || ports=fully-random
  router "$name"
  wire "$name" "198.18.$1.2/24" r "198.18.$1.1/24"
  gateway "$name" "198.18.$1.1"
  ip -n "$name" link add lan address 02:00:00:00:00:01 type bridge
  addr "$name" lan "192.168.$1.1/24"
  at "$name" nft "table ip nat {
    chain post { type nat hook postrouting priority 100; oifname to-r masquerade $ports; }
    chain input { type filter hook input priority 0; iifname to-r drop; }
  }"
  [ $(($1 % 3)) != 2 ] || drop "$name" ip daddr != 192.168.0.0/16 meta l4proto udp
}

# laptop NAME SITE N: a machine at 192.168.SITE.N.
laptop() {
  space "$1"
  ip link add eth0 netns "$1" type veth peer name "to-$1" netns "site$2"
  ip -n "site$2" link set "to-$1" master lan up
  addr "$1" eth0 "192.168.$2.$3/24"
  gateway "$1" "192.168.$2.1"
}

# team SERVERS SITES EACH: starts the nodes s1, s2, … and mSITE-1, mSITE-2, …, all with one ticket of s1.
# If $OLDER names a program, every second member runs it.
team() {
  local number site name ticket programs=("$OVERLANE" "${OLDER:-$OVERLANE}")
  router r
  for number in $(seq "$1"); do
    host "s$number" "$number"
    SERVERS+=("s$number")
  done
  start s1 s1 --enrol --private --name hub --listen 0.0.0.0:7420
  ticket=$(ask s1 invite --uses 1000 --shared --json | jq -r .ticket)
  for name in "${SERVERS[@]:1}"; do start "$name" "$name" --enrol --listen 0.0.0.0:7420 "$ticket"; done
  for site in $(seq 0 $(($2 - 1))); do
    site "$site"
    for number in $(seq "$3"); do
      name=m$site-$number
      laptop "$name" "$site" $((number + 1))
      OVERLANE=${programs[${#MEMBERS[@]} % 2]} start "$name" "$name" --enrol "$ticket"
      MEMBERS+=("$name")
    done
  done
}

# all_pairs NODE…: sends a message between every two nodes, and fails unless all are delivered within $WAIT seconds.
all_pairs() { python3 "$TOOLS/all_pairs.py" "${WAIT:-45}" "${@/#/$W/}"; }

# traffic NODE…: the bytes that these machines have sent and received.
traffic() {
  local name
  for name; do at "$name" cat /proc/net/dev; done | awk '/eth0|to-r/ { sum += $2 + $10 } END { printf "%.0f\n", sum }'
}

# finds NODE STEP FINDING TEXT: whether `doctor` has such a step.
finds() {
  { ask "$1" doctor --json || true; } |
    jq -se "any(.[]; .step == \"$2\" and .finding == \"$3\" and (tostring | contains(\"$4\")))" >/dev/null
}

is_detached() { status_has "$1" '.role == "ring" and .leaf == null and .detached.gateway'; }

# fetches OWNER READER BYTES: shares a random file and downloads it.
fetches() {
  head -c "$3" /dev/urandom >"$W/file-$1"
  ask "$2" fetch "$(ask "$1" share "$W/file-$1" --json | jq -r .ticket)" -o "$W/copy-$1" >/dev/null
  cmp "$W/file-$1" "$W/copy-$1"
}
