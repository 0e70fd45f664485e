# shellcheck shell=bash
# Members behind ordinary routers link directly, with no server but their inviter. a and a2 share a router.
# FILE_BYTES sets the size of the fetched file.

webrtc_only
router r
host hub 1
natted a 10
natted b 20
space a2
wire a2 192.168.11.2/24 nat-a 192.168.11.1/24
gateway a2 192.168.11.1
# A plain Binding request has 20 bytes, and a connectivity check has more.
at hub nft 'table ip count {
  counter requests {}
  chain in { type filter hook input priority 0; udp dport 24000 udp length 28 @th,64,16 1 counter name requests; }
}'
requests() { at hub nft -j list counter ip count requests | jq '.nftables[1].counter.packets'; }
hub_bytes() { ip -n hub -j -s link show to-r | jq '.[0].stats64 | .rx.bytes + .tx.bytes'; }

new hub 0.0.0.0:7420
start hub hub
for node in a b; do new "$node" 127.0.0.1:7420; done
# The tickets of a2 name a private address, which does not answer b.
new a2 0.0.0.0:7420
drop r ip daddr 192.168.0.0/16
join() { # node, arguments of run
  [ -z "${PID[$1]:-}" ] || stop "$1"
  start "$1" "$1" --set peers=http://10.0.1.2:7420 "${@:2}"
  await "the link of $1 to the hub" linked "$1" hub ""
}
fetches_directly() { # fetcher, owner
  local ticket before relayed
  ticket=$(ask "$2" share "$W/file" --json | jq -r .ticket)
  before=$(hub_bytes)
  ask "$1" fetch "$ticket" -o "$W/copy" >/dev/null
  relayed=$(($(hub_bytes) - before))
  cmp "$W/file" "$W/copy"
  rm "$W/copy"
  linked "$1" "$2" "direct through a NAT" || fail "$1 has no direct link to $2"
  [ "$relayed" -lt 1000000 ] || fail "$relayed bytes crossed the hub"
  echo "$1 fetched from $2, with $relayed bytes through the hub"
}
head -c "${FILE_BYTES:-3000000}" /dev/urandom >"$W/file"

for node in a a2 b; do join "$node" --leaf; done
# Both owners answer from port 24000, so their router has to renumber one.
fetches_directly b a
fetches_directly b a2
asked=$(requests)
[ "$asked" -gt 0 ] || fail "no request is counted"
# This outlasts the dial of a2's private address, after which b must not link again.
sleep 12
[ "$(requests)" = "$asked" ] || fail "idle leaves send STUN requests"
echo "leaves: linked directly, and silent while idle"

for node in a a2 b; do join "$node"; done
for node in a a2; do await "a ring link from $node to b" linked "$node" b "direct through a NAT"; done
await "a link between the housemates" linked a a2
fetches_directly a b
echo "ring nodes: all are linked directly"

stop a
stop a2
join b --leaf --set links.discover=false
echo small >"$W/file"
ticket=$(ask b share "$W/file" --json | jq -r .ticket)
asked=$(requests)
for setting in links.discover=false links.bind=192.168.10.2 accept=contacts 'ice.servers=[{url="stun:10.0.1.2:9"}]'; do
  join a --leaf --set "$setting"
  ask a fetch "$ticket" -o "$W/copy" >/dev/null
  rm "$W/copy"
  [ "$(requests)" = "$asked" ] || fail "a node with $setting asked for its address"
done
echo "settings: no node asks that must not, and its transfers are relayed"
