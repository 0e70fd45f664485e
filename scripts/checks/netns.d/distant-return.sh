# shellcheck shell=bash
# A member returns to a server that is 1.2 s away. It has the server's name configured, and its address saved.
# needs: python3:python3

space a b
python3 "$TOOLS/slow.py" wire 0.6 near far &
await "the delay line" ip link show far
ip link set near netns a
ip link set far netns b
addr a near 198.18.1.2/24
addr b far 198.18.1.1/24
addr b far 198.18.1.3/24
echo "198.18.1.1 server.test" >"$W/hosts"
mount --bind "$W/hosts" /etc/hosts

new a 127.0.0.1:7420
new b 0.0.0.0:7420
start b b
start a a
for urls in http://server.test:7420 http://198.18.1.3:7420,http://198.18.1.1:7420; do
  dial a "$urls"
  await "the first link" linked a b
  delivers a b 100
  stop a
  start a a
  await "a link after the restart" status_has a '[.peers[].state] == ["linked"]'
  delivers a b 100
  linked a b || fail "the link is not direct"
  status_has a '[.links[].link] == [1]' || fail "the first handshake was replaced"
  ask a peer drop "${urls%,*}" >/dev/null
  echo "$urls: the first handshake opens a direct link"
done
