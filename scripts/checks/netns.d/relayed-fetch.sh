# shellcheck shell=bash
# A file is fetched with both ends behind symmetric NATs and no TURN server, so a third node relays it.

router r
addr r lo 198.51.100.1/32
natted a 10 fully-random
natted b 20 fully-random
new r 198.51.100.1:7420
new a 192.168.10.2:7420
new b 192.168.20.2:7420
for node in r a b; do start "$node" "$node"; done
for node in a b; do ask "$node" join "$(ask r invite)" >/dev/null; done

head -c 2000000 /dev/urandom >"$W/file"
ticket=$(ask a share "$W/file" --json | jq -r .ticket)
await "a route from b to a" reaches b a
# Three debug builds sign and check every block, which takes long beside the other cases.
LIMIT=120 ask b fetch "$ticket" -o "$W/copy" >/dev/null
cmp "$W/file" "$W/copy"
! linked b a "" || fail "the ends have a direct link"
echo "fetched 2 MB through the relay"

stop a
LIMIT=120 ask b fetch "$ticket" -o "$W/again" >/dev/null &
fetching=$!
start a a
wait "$fetching"
cmp "$W/file" "$W/again"
echo "a fetch completes after its owner restarts"
