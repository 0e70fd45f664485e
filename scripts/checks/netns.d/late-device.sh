# shellcheck shell=bash
# The recipe that rolls out a configuration: a device that joins on day 400, after removals, gets exactly the current one.
# needs: faketime:faketime

space l
preload=$(faketime -m -f +0 printenv LD_PRELOAD)
on_day() { WRAP="env LD_PRELOAD=$preload FAKETIME=+$1d FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1" start "$2" l; } # day, node
has_posts() { ask "$1" group list --json | jq -e ".groups[0].posts == $2"; }

# enrol DAY NODE: a new device follows the recipe.
enrol() {
  new "$2" 127.0.0.1:0
  on_day "$1" "$2"
  ask "$2" join "$(ask hub invite)" >/dev/null
  ask "$2" group join "$(ask hub group invite config "$(ask "$2" id --json | jq -r .did_key)" --history)" >/dev/null
  ask "$2" group subscribe config settings --from last >/dev/null
}

# gets NODE TEXT: the node's subscription has this post and no other.
gets() {
  [ "$(ask "$1" recv --namespace settings --count 1 --timeout 40s)" = "$2" ] || fail "$1 did not get $2"
  ask "$1" group subscriptions --json | jq -e '.subscriptions[0] | .lag + .missed + .skipped == 0' >/dev/null ||
    fail "$1 has further, missed or unreadable posts"
}

new hub 127.0.0.1:22000
on_day 0 hub
ask hub group create config >/dev/null
ask hub group retention config --keep-latest --keep 90d >/dev/null
for seconds in 60 30 10; do ask hub group post config "interval=$seconds" >/dev/null; done
for node in first second; do
  enrol 0 $node
  gets $node interval=10
  ask hub group remove config "$(did $node)" >/dev/null
  stop $node
done
stop hub

# Posts age by running time, so both of the hub's clocks advance.
echo +0 >"$W/offset"
WRAP="env LD_PRELOAD=$preload FAKETIME_TIMESTAMP_FILE=$W/offset FAKETIME_NO_CACHE=1 NO_FAKE_STAT=1" start hub l
echo +400d >"$W/later" && mv "$W/later" "$W/offset"
await "the expiry of the replaced versions" has_posts hub 1
stop hub KILL

on_day 400 hub
enrol 400 late
gets late interval=10
ask hub group post config interval=5 >/dev/null
gets late interval=5
echo "on day 400, a new device gets the current configuration and then the next"
