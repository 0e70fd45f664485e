# shellcheck shell=bash
# needs: python3:python3
# Three machines on a LAN work without their inviter, and find it by its host name after all addresses have changed.
# They restart with the command of the systemd user unit.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"

boot() { # node
  local unit=packaging/user/overlane.service user=$W/user-$1 command
  mkdir -p "$user/.local/bin" "$user/.local/share"
  ln -sfn "$OVERLANE" "$user/.local/bin/overlane"
  ln -sfn "$W/$1" "$user/.local/share/overlane"
  read -ra command < <(sed -n 's/^ExecStart=//p' $unit)
  ip netns exec "$1" env -i HOME="$user" "$(sed -n "s|%h|$user|g; s/^Environment=\"\(.*\)\"/\1/p" $unit)" \
    "${command[@]}" >>"$W/$1.log" 2>&1 &
  # shellcheck disable=SC2034 # read by lib.sh
  PID[$1]=$!
  await "the start of $1" ask "$1" status
}

declare -A numbers=([ann]=2 [ben]=3 [cleo]=4)
router r
site 0
echo "192.168.0.2 ann-laptop.local" >"$W/hosts"
mount --bind "$W/hosts" /etc/hosts
for name in ann ben cleo; do
  laptop $name 0 "${numbers[$name]}"
  echo $name >"$W/$name.space"
  joining=--private
  [ $name = ann ] || joining=$(ask ann invite $name --url http://ann-laptop.local:7420 --json | jq -r .ticket)
  ask $name start --name $name --listen 0.0.0.0:7420 "$joining" >/dev/null
done
await "a link between the members" linked ben cleo
ask ann stop >/dev/null
printf 'without the inviter: '
all_pairs ben cleo

for name in ben cleo; do ask $name stop >/dev/null; done
echo "192.168.0.12 ann-laptop.local" >"$W/hosts"
for name in ann ben cleo; do
  ip -n $name addr flush dev eth0
  addr $name eth0 "192.168.0.1${numbers[$name]}/24"
  gateway $name 192.168.0.1
  boot $name
done
printf 'at new addresses: '
all_pairs ann ben cleo
