# shellcheck shell=bash
# Runs a tutorial as printed. It builds on lib.sh and team.sh.

router r
space server
wire server 203.0.113.7/24 r 203.0.113.1/24
gateway server 203.0.113.1
mkdir "$W/bin"
ln -s "$OVERLANE" "$W/bin/overlane"

# tutorial PAGE: the first line of each block names its machine, and a text block after it is the expected output.
tutorial() {
  local block machine expected ticket=''
  awk -v to="$W/block" '/^```sh/ { file = to (100 + ++blocks) ".sh"; next } /^```text/ { sub(/sh$/, "txt", last); file = last; next }
    /^```/ { last = file; file = "" } file { print >file }' "$1"
  for block in "$W"/block*.sh; do
    machine=$(sed -E '1!d; s/^# On (the )?(till of )?([A-Za-z0-9]+).*/\L\3/' "$block")
    mkdir -p "$W/$machine"
    at "$machine" env -i -C "$W/$machine" HOME="$W/$machine" PATH="$W/bin:$PATH" \
      timeout --foreground 60 bash -ec "$(sed "s/TICKET/$ticket/" "$block")" >"$W/block.log" || fail "on $machine: $(cat "$block")"
    # A ticket is the last thing that these commands print.
    if grep -qE 'overlane (invite|share|member replace)' "$block"; then ticket=$(tail -n 1 "$W/block.log"); fi
    [ -f "${block%sh}txt" ] || continue
    expected=$(<"${block%sh}txt")
    # shellcheck disable=SC2053 # the right side is a pattern
    [[ $(<"$W/block.log") == ${expected//…/*} ]] || fail "on $machine, expected: $expected"
  done
}
