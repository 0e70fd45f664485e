# shellcheck shell=bash
# The tutorial "A team for a chain of shops", as printed. Only the server has a public address, and shop2's router randomises ports.
# needs: sshd:openssh-server ssh:openssh-client curl:curl

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
# shellcheck source=scripts/checks/netns.d/tools/tutorial.sh
. "$TOOLS/tutorial.sh"
for number in 0 1 3 6; do site $number; done
laptop laptop 0 2
laptop office 3 2
laptop shop1 6 2
laptop new 6 3
laptop shop2 1 2

# The till's own programs, and the operator's ssh key for it.
ssh-keygen -qt ed25519 -N '' -f "$W/key"
mkdir -p /run/sshd "$W/page"
echo "the till's page" >"$W/page/index.html"
at shop2 "$(command -v sshd)" -f /dev/null -h "$W/key" -o ListenAddress=127.0.0.1 -o AuthorizedKeysFile="$W/key.pub" \
  -o StrictModes=no -o PidFile=none -o UsePAM=yes
at shop2 python3 -m http.server --bind 127.0.0.1 --directory "$W/page" 8080 2>/dev/null >&2 &
printf '#!/bin/sh\nexec %s -F /dev/null -i %s -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=error "$@"\n' \
  "$(command -v ssh)" "$W/key" >"$W/bin/ssh"
chmod +x "$W/bin/ssh"

tutorial docs/tutorial/team.md
echo "a laptop founds a team, adds a server, an office and two shops, reaches a till, and replaces another"
