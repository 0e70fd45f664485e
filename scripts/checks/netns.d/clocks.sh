# shellcheck shell=bash
# Clocks exactly five minutes apart work in both directions. Beyond that, both sides report the offset.
# needs: faketime:faketime

space l
preload=$(faketime -m -f +0 printenv LD_PRELOAD)
skewed() { WRAP="env LD_PRELOAD=$preload FAKETIME=$2 FAKETIME_DONT_FAKE_MONOTONIC=1" start "$1" l; } # node, seconds
has_post() { ask "$1" group log "$2" | grep -F "$3"; }
takes_mail() { ask "$1" inbox list --fetch && ask "$1" recv --count 1 --timeout 0 | grep -F "$2"; }
# reports NODE DIRECTION: doctor fails with an offset of about 400 s.
reports() {
  ! ask "$1" doctor >"$W/$1.doctor" && grep -E "^bad +clocks.* is (39|40)[0-9] s $2 this clock" "$W/$1.doctor"
}

port=22000
for offset in +300 -300; do
  a=a$((++port)) b=b$port
  new "$a" "127.0.0.1:$port"
  new "$b" 127.0.0.1:0
  start "$a" l
  skewed "$b" "$offset"
  ask "$b" join "$(ask "$a" invite)" >/dev/null
  await "the link at $a" linked "$a" "$b" ""
  delivers "$a" "$b" 100000
  delivers "$b" "$a" 100000

  ask "$b" group create plans >/dev/null
  ask "$a" group join "$(ask "$b" group invite plans "$(ask "$a" id --json | jq -r .did_key)")" >/dev/null
  for node in "$a" "$b"; do ask "$node" group post plans "from $node" >/dev/null; done
  await "b's post" has_post "$a" plans "from $b"
  await "a's post" has_post "$b" plans "from $a"
  for node in "$a" "$b"; do ask "$node" doctor >"$W/doctor.log" || fail "doctor of $node fails"; done

  stop "$b"
  ask "$a" send "$(did "$b")" "held for b" >/dev/null
  skewed "$b" "$offset"
  await "b's mail" takes_mail "$b" "held for b"
  echo "$offset s: messages, posts and mail arrive"

  stop "$b"
  skewed "$b" "${offset/300/400}"
  if [ "$offset" = +300 ]; then seen=("ahead of" behind); else seen=(behind "ahead of"); fi
  await "the offset at the dialled node" reports "$a" "${seen[0]}"
  await "the offset at the dialling node" reports "$b" "${seen[1]}"
  grep -h '^bad' "$W/$a.doctor" "$W/$b.doctor"
  stop "$a"
  stop "$b"
done
