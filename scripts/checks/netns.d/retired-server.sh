# shellcheck shell=bash
# A team retires its first server as the runbook says. Members without UDP go on learning of spares, with or without a restart.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
router r
for number in 1 2 3; do
  space "s$number"
  wire "s$number" "198.19.$number.2/24" r "198.19.$number.1/24"
  gateway "s$number" "198.19.$number.1"
done
site 2
site 5
laptop ann 2 2
laptop ben 5 2
url() { echo "http://198.19.$1.2:7420"; }
server() { start "s$1" "s$1" --enrol --listen 0.0.0.0:7420 --url "$(url "$1")" "${@:2}"; }

server 1 --team
ticket=$(ask s1 invite --uses 3 --json | jq -r .ticket)
ask s1 member recovery-key "$W/recovery.key" >/dev/null
server 2 "$ticket"
for node in ann ben; do start "$node" "$node" --enrol --name "$node" "$ticket"; done
for node in ann ben; do await "$node to learn of the spare" finds "$node" spare good "$(url 2)"; done
await "the spare to learn the names" ask s2 peer ping ben

stop s1
ask s2 member recover "$W/recovery.key" >/dev/null
ask s2 peer drop "$(url 1)" >/dev/null
stop s2
server 2 --team
for node in ann ben; do
  await "$node to use the spare" linked "$node" s2 ""
  ask "$node" peer drop "$(url 1)" >/dev/null
  finds "$node" spare warning "peer add $(url 2)" || fail "doctor misses that $node has no configured peer"
  dial "$node" "$(url 2)"
  finds "$node" spare good "no tested spare" || fail "doctor calls the only server a spare"
done
stop ben
start ben ben

server 3 --name third "$(ask s2 invite --json | jq -r .ticket)"
for node in ann ben; do await "$node to learn of the next spare" finds "$node" spare good "$(url 3)"; done
await "the new owner to publish a name" ask ann peer ping third
stop s2 KILL
WAIT=60 all_pairs ann ben s3
echo "members learn of the next spare from the new owner, and use it"
