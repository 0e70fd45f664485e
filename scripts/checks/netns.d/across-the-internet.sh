# shellcheck shell=bash
# The tutorial "Across the internet", as printed. The first line of each block names its machine.

# shellcheck source=scripts/checks/netns.d/tools/team.sh
. "$TOOLS/team.sh"
router r
space server
wire server 203.0.113.7/24 r 203.0.113.1/24
gateway server 203.0.113.1
site 0
site 3
laptop ann 0 2
laptop ben 3 2
mkdir "$W"/{bin,server,ann,ben}
ln -s "$OVERLANE" "$W/bin/overlane"

awk -v to="$W/block" '/^```sh/ { file = to (100 + ++blocks) ".sh"; next } /^```text/ { sub(/sh$/, "txt", last); file = last; next }
  /^```/ { last = file; file = "" } file { print >file }' docs/tutorial/internet.md

ticket=''
for block in "$W"/block*.sh; do
  machine=$(sed -E '1!d; s/^# On (the )?([A-Za-z]+).*/\L\2/' "$block")
  at "$machine" env -i -C "$W/$machine" HOME="$W/$machine" PATH="$W/bin:$PATH" \
    timeout 60 bash -ec "$(sed "s/TICKET/$ticket/" "$block")" >"$W/block.log" || fail "on $machine: $(cat "$block")"
  # A ticket is the last thing that these commands print.
  if grep -qE 'overlane (invite|share)' "$block"; then ticket=$(tail -n 1 "$W/block.log"); fi
  [ -f "${block%sh}txt" ] || continue
  expected=$(<"${block%sh}txt")
  # shellcheck disable=SC2053 # the right side is a pattern
  [[ $(<"$W/block.log") == ${expected//…/*} ]] || fail "on $machine, expected: $expected"
done
cmp "$W/ann/report.txt" "$W/ben/report.txt"
echo "two laptops behind routers exchange messages, posts, mail and a file"
