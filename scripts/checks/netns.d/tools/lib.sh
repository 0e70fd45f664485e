# shellcheck shell=bash
# Helpers for the cases of scripts/checks/netns. $W is the case's scratch directory, $OVERLANE the program under test.
# A node NAME has its home in $W/NAME and its log in $W/NAME.log.

mkdir -p /run/netns
mount -t tmpfs netns /run/netns
# libfaketime names a semaphore after its process id, and ids repeat across PID namespaces.
mount -t tmpfs shm /dev/shm
ip link set lo up
unset http_proxy https_proxy all_proxy no_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY NO_PROXY
# Most cases link nodes by their URLs. --private, --team and invitations outrank this.
export OVERLANE_OPEN=1
declare -A PID=()

# fail MESSAGE: ends the case, with the logs and the status of every running node.
fail() {
  local name
  echo "FAILED: $*"
  tail -n "${LOG_LINES:-20}" "$W"/*.log || true
  for name in "${!PID[@]}"; do
    echo "status of $name:"
    LIMIT=5 ask "$name" status --json |
      jq -c '{links: [.links[]? | [.peer, .path]], ice_servers, peers, offers_refused, links_not_opened}' || true
  done
  exit 1
} >&2
trap '[ "$BASH_SUBSHELL" -gt 0 ] || fail "line $LINENO: $BASH_COMMAND"' ERR

# await WHAT COMMAND…: retries COMMAND until it succeeds, for $WAIT seconds (40 by default).
await() {
  local what=$1 deadline=$((SECONDS + ${WAIT:-40}))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out waiting for $what"
    sleep 0.5
  done
}

## Networks

# at SPACE COMMAND…: runs a command in a network namespace.
at() { ip netns exec "$@"; }

# space NAME…: namespaces with only a loopback interface.
space() {
  local name
  for name in "$@"; do
    ip netns add "$name"
    at "$name" sysctl -qew net.ipv6.conf.default.accept_dad=0
    ip -n "$name" link set lo up
  done
}

# router NAME: a namespace that forwards packets.
router() {
  space "$1"
  at "$1" sysctl -qew net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
}

# addr SPACE INTERFACE ADDRESS/PREFIX: adds an address and brings the interface up.
addr() {
  ip -n "$1" addr add "$3" dev "$2"
  ip -n "$1" link set "$2" up
}

# wire A ADDRESS/PREFIX B ADDRESS/PREFIX: a veth pair, named to-B in A and to-A in B.
wire() {
  ip link add "to-$3" netns "$1" type veth peer name "to-$1" netns "$3"
  addr "$1" "to-$3" "$2"
  addr "$3" "to-$1" "$4"
}

# gateway SPACE ADDRESS: sets the default route.
gateway() { ip -n "$1" route replace default via "$2"; }

# host NAME N: a machine at 10.0.N.2, attached to the router r at 10.0.N.1.
host() {
  space "$1"
  wire "$1" "10.0.$2.2/24" r "10.0.$2.1/24"
  gateway "$1" "10.0.$2.1"
}

# natted NAME N [fully-random]: a machine at 192.168.N.2 behind the NAT nat-NAME, whose public address 198.18.N.2 is
# attached to the router r at 198.18.N.1. With fully-random the NAT is symmetric.
natted() {
  space "$1"
  router "nat-$1"
  wire "$1" "192.168.$2.2/24" "nat-$1" "192.168.$2.1/24"
  wire "nat-$1" "198.18.$2.2/24" r "198.18.$2.1/24"
  gateway "$1" "192.168.$2.1"
  gateway "nat-$1" "198.18.$2.1"
  at "nat-$1" nft "table ip nat {
    chain post { type nat hook postrouting priority 100; oifname to-r masquerade ${3:-}; }
    chain input { type filter hook input priority 0; iifname to-r drop; }
  }"
}

# drop SPACE MATCH…: silently drops arriving packets that match an nftables expression, until `undrop SPACE`.
drop() { at "$1" nft "table inet fault { chain pre { type filter hook prerouting priority -500; ${*:2} drop; }; }"; }
undrop() { at "$1" nft delete table inet fault; }

# coturn SPACE ADDRESS PASSWORD [OPTION…]: a STUN and TURN server on port 3478, for the user "me".
coturn() {
  at "$1" turnserver -n --listening-ip "$2" --relay-ip "$2" --lt-cred-mech --realm test --user "me:$3" "${@:4}" \
    --no-tls --no-dtls --no-cli --log-file stdout --pidfile "$W/turn.pid" --userdb "$W/turn.db" >"$W/turn.log" 2>&1 &
  await "the TURN server" bound "$1" 3478
}

# bound SPACE PORT: whether a UDP or TCP socket listens on the port.
bound() { [ -n "$(at "$1" ss -Hlntu "sport = $2")" ]; }

## Nodes

# ask NODE ARGUMENT…: runs the command line on a node's home, in the node's namespace, for $LIMIT seconds at most.
ask() {
  local enter=()
  [ ! -f "$W/$1.space" ] || enter=(ip netns exec "$(<"$W/$1.space")")
  timeout "${LIMIT:-60}" "${enter[@]}" "$OVERLANE" --home "$W/$1" "${@:2}"
}

# webrtc_only: disables the WebSocket fallback, which would hide a fault of WebRTC.
webrtc_only() { export OVERLANE_LINKS_WEBSOCKET=off; }

# new NODE LISTEN: creates a home.
new() { ask "$1" init --listen "$2" >/dev/null; }

# start NODE SPACE [ARGUMENT…]: starts the daemon, under the command $WRAP if set, and waits until it answers.
start() {
  echo "$2" >"$W/$1.space"
  # shellcheck disable=SC2086 # WRAP is a command with arguments
  ip netns exec "$2" ${WRAP:-} "$OVERLANE" --home "$W/$1" run "${@:3}" >>"$W/$1.log" 2>&1 &
  PID[$1]=$!
  await "the start of $1" ask "$1" status
}

# stop NODE [SIGNAL]
stop() {
  kill "-${2:-TERM}" "${PID[$1]}"
  wait "${PID[$1]}" 2>/dev/null || true
  unset "PID[$1]"
}

did() { ask "$1" id --json | jq -r .did; }
dial() { ask "$1" peer add "$2" >/dev/null; }
links() { ask "$1" status --json | jq '.links | length'; }
reaches() { LIMIT=5 ask "$1" peer ping "$(did "$2")"; }

# status_has NODE FILTER: whether a jq filter holds for the node's status.
status_has() { ask "$1" status --json | jq -e "$2" >/dev/null; }

# linked NODE PEER [PATH]: whether they have a link whose path begins with PATH ("direct" by default).
linked() { status_has "$1" "any(.links[]; .up and .peer == \"$(did "$2")\" and (.path // \"\" | startswith(\"${3-direct}\")))"; }

# delivers FROM TO BYTES: sends random bytes and compares what arrives.
delivers() {
  head -c "$3" /dev/urandom >"$W/sent"
  ask "$1" send "$(did "$2")" --file "$W/sent" --json >/dev/null || fail "$1 cannot send to $2"
  ask "$2" recv --count 1 >"$W/received" || fail "$2 received nothing from $1"
  cmp "$W/sent" "$W/received" || fail "$2 received other bytes than $1 sent"
}
