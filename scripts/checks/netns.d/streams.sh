# shellcheck shell=bash
# Real ssh, scp and curl reach a member behind a NAT: directly from an ordinary NAT, and relayed from a symmetric one.
# needs: ssh:openssh-client /usr/sbin/sshd:openssh-server curl:curl python3:python3

# shellcheck source=scripts/checks/netns.d/tools/ssh.sh
. "$TOOLS/ssh.sh"
router r
host hub 1
natted shop 10
natted near 20
natted far 30 fully-random
mkdir "$W/shop"
mount -t tmpfs -o size=256m,mode=700 none "$W/shop"
start hub hub --enrol --private --name hub --listen 0.0.0.0:7420
for node in shop near far; do
  start "$node" "$node" --enrol "$(ask hub invite "$node" --tag staff --json | jq -r .ticket)"
done

mkdir "$W/site"
head -c 1000000 /dev/urandom >"$W/site/file"
ssh_server shop 127.0.0.1
at shop python3 -m http.server --bind 127.0.0.1 --directory "$W/site" 80 >"$W/http.log" 2>&1 &
await "the web server" bound shop 80
await "the directory at the shop" ask shop expose 22 --to near,far
ask shop expose 80 --tag staff >/dev/null
await "a direct link through both NATs" linked near shop

for node in near far; do
  options=(-F "$W/ssh_config" -o "ProxyCommand=$OVERLANE --home $W/$node connect %h %p")
  [ "$(at "$node" ssh "${options[@]}" shop echo hello)" = hello ] || fail "ssh from $node"
  at "$node" scp "${options[@]}" "$W/site/file" "shop:$W/from-$node"
  cmp "$W/site/file" "$W/from-$node"
  ask "$node" connect shop 80 --listen 8080 >"$W/$node-connect.log" 2>&1 &
  await "the forwarded port" bound "$node" 8080
  at "$node" curl -fsS -o "$W/to-$node" http://127.0.0.1:8080/file
  cmp "$W/site/file" "$W/to-$node"
  echo "$node: ssh, scp and curl reach the shop"
done
! linked far shop "" || fail "the symmetric NAT has allowed a direct link"

# The administrator is in neither audience.
! ask hub connect shop 22 </dev/null 2>"$W/refusal" || fail "the hub reaches a port that is not exposed to it"
grep -q stream/not_exposed "$W/refusal"

# A lost tag ends a stream that is open.
ask far connect shop 80 < <(sleep 60) 2>"$W/revoked" &
connected=$!
await "an open stream" status_has shop 'any(.exposures[]; .port == 80 and .streams == 1)'
ask hub member untag far staff >/dev/null
! wait $connected || fail "a revoked stream looks complete"
grep -q stream/revoked "$W/revoked"
echo "a lost tag ends an open stream"

# An administrator needs ssh most when the disk is full.
! cat /dev/zero >"$W/shop/filler" 2>/dev/null || fail "the disk has not filled up"
ask near send shop "one more" --wait 0 >/dev/null
for node in near far; do
  options=(-F "$W/ssh_config" -o "ProxyCommand=$OVERLANE --home $W/$node connect %h %p")
  [ "$(at "$node" ssh "${options[@]}" shop echo hello)" = hello ] || fail "ssh from $node to a full disk"
done
# The edit cannot be saved, which must not end the session that makes it.
edit="! $OVERLANE --home $W/shop expose 22 --to near,far,hub --target 127.0.0.1:2222 2>/dev/null && sleep 1 && echo alive"
[ "$(at far ssh "${options[@]}" shop "$edit")" = alive ] || fail "a failed expose has ended a session"
echo "ssh reaches a member whose disk is full"
