# shellcheck shell=bash
# A laptop is 100 ms from its team, which changes while it sleeps or is off. Its next command must use the current names,
# also if only a spare server answers.
# needs: python3:python3

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
router r
space laptop
python3 "$TOOLS/slow.py" wire 0.05 near far &
await "the delay line" ip link show far
ip link set near netns laptop
ip link set far netns r
addr laptop near 198.18.1.2/24
addr r far 198.18.1.1/24
gateway laptop 198.18.1.1
number=1
for machine in server spare office; do
  number=$((number + 1))
  space $machine
  wire $machine "198.18.$number.2/24" r "198.18.$number.1/24"
  gateway $machine "198.18.$number.1"
done

# join NODE SPACE [ARGUMENT…]
join() {
  echo "$2" >"$W/$1.space"
  ask "$1" start "$(ask server invite "$1" 2>/dev/null)" "${@:3}" >/dev/null 2>&1
}

receives() { [ "$(ask "$1" recv --count 1 --timeout 30)" = "$2" ] || fail "$1 did not get \"$2\""; }

start server server --enrol --team --name server --listen 0.0.0.0:7420
join spare spare --listen 0.0.0.0:7420 --url 198.18.3.2:7420
join ann laptop
await "the laptop to reach the spare" finds ann spare good http://198.18.3.2:7420

pid=$(<"$W/ann/overlane.lock")
is_dropped() { status_has server "all(.links[]; .peer != \"$(did ann)\")"; }
kill -STOP "$pid"
join ben office
sleep 8
kill -CONT "$pid"
ask ann send ben "after a nap" >/dev/null
receives ben "after a nap"
kill -STOP "$pid"
WAIT=90 await "the server to drop the link" is_dropped
join cat office
kill -CONT "$pid"
ask ann send cat "after a night" >/dev/null
receives cat "after a night"
echo "the names are current after a suspend, whether or not the link has survived"

ask ann stop >/dev/null
join dan office
join eve office
await "the spare to learn the names" ask spare peer ping eve
stop server KILL
for newcomer in dan eve; do
  # The server's machine first refuses the dial, and then drops it.
  [ $newcomer = dan ] || drop server ip saddr 198.18.1.2
  ask ann start >/dev/null 2>&1
  ask ann send $newcomer "in a short run" --wait 0 >/dev/null
  ask ann stop --json | jq -e '.left == null' >/dev/null || fail "the message stayed behind"
  receives $newcomer "in a short run"
done
echo "a short run gets the current names from the spare, and hands its message over"
