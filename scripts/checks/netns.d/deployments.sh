# shellcheck shell=bash
# Runs the commands of the Compose file, the Kubernetes manifest and the launchd agent. No engine is involved: the
# case imitates the image's user and each engine's mounts, with the container's paths below /mnt/NAME.
# needs: yq:yq curl:curl python3:python3

router r
host compose 1
host pod 2
exec {program}<"$OVERLANE"
mount -t tmpfs -o mode=755 containers /mnt
install -D "/dev/fd/$program" /mnt/bin/overlane
install packaging/start /mnt/bin/overlane-start

# inside NAME COMMAND…: runs a command as the image's user, with the image's and the container's variables.
inside() {
  local variables
  mapfile -t variables < <(sed -n 's/^ENV //p' packaging/Containerfile | tr ' ' '\n' | cat - "$W/$1.env")
  at "$1" setpriv --reuid 7420 --regid 7420 --clear-groups \
    env -i -C / PATH=/mnt/bin:/usr/bin:/bin "${variables[@]/=\//=/mnt/$1/}" "${@:2}"
}
boot() { # name
  local arguments
  mapfile -t arguments <"$W/$1.args"
  inside "$1" overlane-start "${arguments[@]}" >>"$W/$1.log" 2>&1 &
  await "the start of $1" inside "$1" overlane health
}
restart() { inside "$1" overlane stop >/dev/null && boot "$1"; }
http_status() { at r curl -s -o /dev/null -w '%{http_code}' -H 'Host: overlane:9464' "http://$1"; }

service() { yq -r ".services.overlane | $1" packaging/compose/compose.yaml; }
service '.environment | to_entries[] | "\(.key)=\(.value)"' >"$W/compose.env"
service '.command[]' >"$W/compose.args"
install -d -m 700 -o 7420 "/mnt/compose$(service '.volumes[0] | split(":")[1]')"
config=/mnt/compose$(service '.volumes[1] | split(":")[1]')
install -m 644 packaging/compose/config.toml /mnt/config.toml
touch "$config"
mount --bind -o ro /mnt/config.toml "$config"
boot compose
ticket=$(inside compose overlane invite --url http://10.0.1.2:7420 --json | jq -r .ticket)
restart compose
inside compose overlane config show | grep 'advertise.*10.0.1.2' >/dev/null || fail "the advertised host is forgotten"
echo "Compose: the owner runs with a mounted configuration, and keeps its changes"

# The application has no network, its own processes, and a read-only home.
home=${config%/*}
mapfile -t shout < <(yq -r '.services.shout.command[]' packaging/compose/compose.yaml)
install -d /mnt/shout
mount --bind -o ro "$home" /mnt/shout
unshare --net --pid --kill-child setpriv --reuid 7420 --regid 7420 --clear-groups \
  env -i -C / PATH=/mnt/bin:/usr/bin:/bin OVERLANE_HOME=/mnt/shout overlane-start "${shout[@]}" >"$W/shout.log" 2>&1 &
is_polled() { inside compose overlane queue list --namespace shout --json | jq -e 'any(.consumers[]; .waiting)'; }
await "the application's first poll" is_polled
[ "$(inside compose overlane request self hello --namespace shout)" = HELLO ] || fail "the application does not answer"
echo "Compose: an application in a second container answers a request"

pod() { yq -r "select(.kind == \"StatefulSet\").spec.template.spec | $1" packaging/kubernetes.yaml; }
pod '.containers[0].env[] | "\(.name)=\(.value)"' >"$W/pod.env"
printf '%s\n' OVERLANE_PORT=tcp://10.0.2.2:7420 OVERLANE_SERVICE_HOST=10.0.2.2 >>"$W/pod.env"
pod '.containers[0].args[]' >"$W/pod.args"
install -d -m 2777 -g 7420 "/mnt/pod$(pod '.containers[0].volumeMounts[0].mountPath')"
secret=/mnt/pod$(pod '.containers[0].volumeMounts[1].mountPath')
secret_mode=$(printf %o "$(pod '.volumes[0].secret.defaultMode')")
add_secret() { # name; the contents come from standard input
  install -D -m "$secret_mode" -g 7420 /dev/stdin "$secret/..data/$1"
  ln -sf "..data/$1" "$secret/$1"
}
new_identity() { # name
  new "$1" 127.0.0.1:0
  ask "$1" key export "$W/$1.key" --passphrase-file "$secret/passphrase" >/dev/null
  add_secret identity <"$W/$1.key"
}
add_secret ticket <<<"$ticket"
add_secret passphrase <<<"a long passphrase"
new_identity first
boot pod
await "the pod's link" inside pod overlane health --links 1
inside pod overlane config check >/dev/null
inside compose overlane send "$(did first)" hello >/dev/null
[ "$(inside pod overlane recv --count 1 --timeout 30)" = hello ] || fail "the pod received nothing"
new_identity second
restart pod
[ "$(inside pod overlane id --json | jq -r .did)" = "$(did first)" ] || fail "the account was replaced"
grep -q "ignores OVERLANE_IDENTITY_FILE" "$W/pod.log" || fail "no warning of the other account"
echo "Kubernetes: the member takes its account from a Secret, and keeps it when the Secret changes"

for address in 10.0.1.2 10.0.2.2; do
  [ "$(http_status $address:9464/metrics) $(http_status $address:9464/v1/status)" = "200 404" ] ||
    fail "$address does not serve exactly the metrics"
done
echo "metrics: another machine scrapes both, and reaches nothing else"

backups=/mnt/compose$(service '.volumes[2] | split(":")[1]')
install -d -m 700 -o 7420 "$backups"
inside compose overlane send self kept >/dev/null
inside compose overlane backup "$backups/monday" >/dev/null
inside compose overlane stop >/dev/null
find "$home" -mindepth 1 ! -path "$config" -delete
inside compose overlane-start restore "$backups/monday" >/dev/null
inside compose overlane-start restore --confirm >/dev/null
boot compose
[ "$(inside compose overlane-start --json recv --count 1 | jq -r .text)" = kept ] || fail "the restore lost a message"
inside compose overlane config show | grep 'advertise.*10.0.1.2' >/dev/null || fail "the restore lost a setting"
echo "Compose: the entry point restores a backup into a new volume"

mkdir -p "$W/mac/Library/Logs" "$W/mac/.cargo/bin"
ln -s /mnt/bin/overlane "$W/mac/.cargo/bin"
launch='import os, plistlib, sys
command = plistlib.load(open("packaging/overlane.plist", "rb"))["ProgramArguments"]
os.execve(command[0], command, {"HOME": sys.argv[1], "PATH": "/usr/bin:/bin"})'
python3 -c "$launch" "$W/mac" &
agent=$!
await "the start of the agent" env -i HOME="$W/mac" /mnt/bin/overlane health
kill "$agent"
wait "$agent"
echo "launchd: the agent's command starts a node, and exits with 0 on SIGTERM"

echo "no setting" >>"$W/mac/.local/share/overlane/config.toml"
truncate -s 9M "$W/mac/Library/Logs/overlane.log"
python3 -c "$launch" "$W/mac" || fail "launchd would restart a node with a bad configuration"
[ -s "$W/mac/Library/Logs/overlane.log.1" ] || fail "the log is not rotated"
echo "launchd: a bad configuration ends the agent, and a large log is rotated"
