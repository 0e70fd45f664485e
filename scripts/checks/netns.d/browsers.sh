# shellcheck shell=bash
# Unmodified offers of aiortc, Chromium and Firefox link, and a message from each is admitted.
# needs: chromium:chromium firefox-esr:firefox-esr python3:python3
# setup: install-client

router r
host a 1
host b 2
new a 0.0.0.0:7420
start a a
for stack in aiortc chromium firefox; do
  mkdir "$W/$stack"
  # Its own PID namespace, so that the browser's processes end with it.
  HOME=$W/$stack TMPDIR=$W/$stack ip netns exec b unshare --pid --mount-proc --kill-child \
    "$CACHE/client/bin/python" "$TOOLS/client.py" "$stack" http://10.0.1.2:7420 "$(did a)" >"$W/$stack.log" 2>&1 &
  client=$!
  text=$(LIMIT=150 ask a recv --count 1 --json | jq -r .text) || fail "no message from $stack"
  [ "$text" = "hello from $stack" ] || fail "received \"$text\" from $stack"
  { kill -KILL "$client" && wait "$client"; } 2>/dev/null || true
  echo "$stack: admitted; its offer had $(grep -c ^a=candidate "$W/$stack.log") candidates" \
    "and $(grep -c ^a=fingerprint "$W/$stack.log") fingerprints"
done
