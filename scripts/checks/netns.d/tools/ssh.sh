# shellcheck shell=bash
# An ssh server with keys of its own, for the user who runs the case. It builds on lib.sh.

# ssh_server SPACE ADDRESS: listens on port 22. `-F $W/ssh_config` lets a client in.
ssh_server() {
  ssh-keygen -q -t ed25519 -N "" -f "$W/host_key"
  ssh-keygen -q -t ed25519 -N "" -f "$W/user_key"
  printf '%s\n' "IdentityFile $W/user_key" "UserKnownHostsFile $W/known_hosts" "StrictHostKeyChecking accept-new" \
    "BatchMode yes" "LogLevel ERROR" >"$W/ssh_config"
  mkdir -p /run/sshd
  at "$1" /usr/sbin/sshd -D -e -f /dev/null -h "$W/host_key" -o "ListenAddress $2" -o "AuthorizedKeysFile $W/user_key.pub" \
    -o "StrictModes no" -o "UsePAM yes" -o "PasswordAuthentication no" -o "PidFile none" -o "Subsystem sftp internal-sftp" \
    2>"$W/sshd.log" &
  await "the ssh server" bound "$1" 22
}
