# shellcheck shell=bash
# Three servers, and two members behind each of three routers: one ordinary, one with random ports, one without UDP.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
team 3 3 2
for node in m2-1 m2-2; do WAIT=70 await "$node to detach" is_detached "$node"; done
all_pairs "${SERVERS[@]}" "${MEMBERS[@]}"

ask m2-1 recv --namespace shout --count 1 --reply --exec 'tr a-z A-Z' >/dev/null &
answers() { [ "$(ask m1-1 request "$(did m2-1)" hello --namespace shout)" = HELLO ]; }
await "a reply" answers
fetches m2-1 m1-1 100000
ask m2-1 group create news >/dev/null
ask m1-1 group join "$(ask m2-1 group invite news "$(did m1-1)" --json | jq -r .ticket)" >/dev/null
ask m1-1 group post news greetings >/dev/null
has_post() { ask m2-1 group log news | grep greetings; }
await "the post at its host" has_post
echo "a detached member answers requests, shares a file and hosts a group"

stop s1 KILL
WAIT=70 all_pairs "${SERVERS[@]:1}" "${MEMBERS[@]}"
echo "the team outlives its inviter, also where UDP is blocked"

ip -n site2 link set to-r down
all_pairs m2-1 m2-2
echo "housemates need no uplink"
