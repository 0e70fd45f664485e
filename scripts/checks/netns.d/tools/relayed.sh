# shellcheck shell=bash
# Transfers between two members over a slow line. It builds on lib.sh and team.sh.

# pair N [fully-random]: a private overlay of the server hubN, and fromN and toN behind routers. If the router of toN
# randomises ports, the server relays. $SENDER and $RECEIVER may name other programs for the two members.
pair() {
  local ticket
  host "hub$1" "$1"
  natted "from$1" $((2 * $1))
  natted "to$1" $((2 * $1 + 1)) "${2:-}"
  start "hub$1" "hub$1" --enrol --private --listen 0.0.0.0:7420
  ticket=$(ask "hub$1" invite --uses 2 --json | jq -r .ticket)
  OVERLANE=${SENDER:-$OVERLANE} start "from$1" "from$1" --enrol "$ticket"
  OVERLANE=${RECEIVER:-$OVERLANE} start "to$1" "to$1" --enrol "$ticket"
  await "a route" reaches "from$1" "to$1"
}

# narrow NODE KBITS: limits the line of a member's router in both directions.
narrow() {
  local limit=(root tbf rate "$2kbit" burst 8k latency 200ms)
  at "nat-$1" tc qdisc replace dev to-r "${limit[@]}"
  at r tc qdisc replace dev "to-nat-$1" "${limit[@]}"
}

# carry N END KBITS KIND BYTES: moves random text from fromN to toN, while the line at END (from or to) is slow. KIND is
# fetch, message, request or posts. Prints the milliseconds, and the bytes on that line in percent of the payload.
carry() {
  local from=from$1 to=to$1 file=$W/file$1 copy=$W/copy$1 ticket before began
  head -c $(($5 * 3 / 4)) /dev/urandom | base64 -w 20000 >"$file"
  case $4 in
    fetch) ticket=$(ask "$from" share "$file" --json | jq -r .ticket) ;;
    posts)
      ask "$from" group create room
      ask "$to" group join "$(ask "$from" group invite room "$(did "$to")" --json | jq -r .ticket)"
      ;;
  esac >/dev/null
  narrow "$2$1" "$3"
  before=$(traffic "nat-$2$1") began=$(date +%s%3N)
  case $4 in
    fetch) ask "$to" fetch "$ticket" -o "$copy" ;;
    message)
      ask "$from" send "$(did "$to")" --file "$file" --wait 0 --json
      ask "$to" recv --count 1 >"$copy"
      ;;
    request)
      ask "$to" recv --count 1 --reply --exec "cat >'$copy'" &
      ask "$from" request "$(did "$to")" --file "$file" --timeout 1h
      ;;
    posts)
      ask "$from" group post room --lines --file "$file" --json
      ask "$to" group log room --follow --count "$(wc -l <"$file")" --json | jq -r .text >"$copy"
      ;;
  esac >/dev/null
  cmp "$file" "$copy" >&2
  echo $(($(date +%s%3N) - began)) $((($(traffic "nat-$2$1") - before) * 100 / $5))
}
