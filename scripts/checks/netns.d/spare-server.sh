# shellcheck shell=bash
# A spare server behind a forwarded port is tested, introduced and used. A member that only listens is not.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
router r
space server
wire server 203.0.113.7/24 r 203.0.113.1/24
gateway server 203.0.113.1
site 0
site 1
laptop spare 0 2
laptop ann 1 2
at site0 nft 'table ip nat {
  chain pre { type nat hook prerouting priority -100; iifname to-r tcp dport 8000 dnat to 192.168.0.2:7420; }
}'
# A closed port then fails at once.
for number in 0 1; do at "site$number" nft insert rule ip nat input tcp dport 7420 reject with tcp reset; done

start server server --enrol --private --listen 0.0.0.0:7420
ticket=$(ask server invite --uses 2 --shared --json | jq -r .ticket)
for node in spare ann; do start "$node" "$node" --enrol --listen 0.0.0.0:7420 "$ticket"; done
await "the spare to ask for its URL" finds spare server warning public_url
stop spare
start spare spare --enrol --listen 0.0.0.0:7420 --url 198.18.0.2:8000
await "the spare to pass its test" finds spare server good http://198.18.0.2:8000
await "the member to reach the spare" finds ann spare good http://198.18.0.2:8000
if grep -qs 198.18.1.2 "$W/spare/servers"; then fail "a closed port was introduced"; fi
echo "only the URL that answers is introduced"

stop ann
stop server KILL
start ann ann
all_pairs ann spare
stop spare
finds ann spare warning "does not answer" || fail "doctor misses that the spare is down"
echo "a restarted member finds the spare without its server"
