#!/bin/sh
# The handler of `recv --exec`. scenarios.py describes what it does.
body=$(cat)
hold() { until [ -e release ]; do sleep 0.05; done; }

echo "begin $body $OVERLANE_ATTEMPT" >&2
case ${body%% *}:$OVERLANE_ATTEMPT in
  fail:[1-7]) exit 1 ;;
  refuse:*) printf 'no such order' && exit 65 ;;
  oversize:*) exec head -c 61000000 /dev/zero ;;
  cancel:1) kill -KILL $$ ;;
  hang:1) sleep 600 ;;
  hold:*) hold ;;
  fork:1)
    sleep 600 &
    echo forked >&2
    hold
    ;;
  call:*)
    hold
    report=$("$PROGRAM" --json request "${body#* }" ping --namespace nobody --timeout 1s)
    code=${report#*'"error":"'}
    echo "called ${code%%'"'*}" >&2
    ;;
esac
echo "end $body $OVERLANE_ATTEMPT" >&2
printf %s "$body"
