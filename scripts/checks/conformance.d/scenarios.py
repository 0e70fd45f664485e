"""The consumer contract.

Every handler logs `begin BODY ATTEMPT`, acts on the body's first word, logs `end BODY ATTEMPT` and replies with the
body. Actions with a star apply only to the first attempt.

    ok        nothing                       hold   waits for the file `release`
    fail      fails seven times             fork*  leaves a child process behind, and holds
    refuse    answers with an error         call   holds, sends a request with a timeout of 1 s, and logs its error
    cancel*   is cancelled, or panics       hang*  never returns
    oversize  replies with 61 MB

The Python and Node.js handlers also know these:

    stall     hangs at every attempt        block         holds without yielding to the event loop
    delay*    asks for a retry after N s    forward       holds, and sends a message
    object    returns what is not a body    unprintable*  fails with an error that has no text

The blocking Python handler knows `loop`, which fails if it finds an event loop, runs its own, and logs its thread.
"""

import os
import signal
import time
from collections.abc import Callable

from stage import PATIENCE_SECONDS, Stage, until

Scenario = Callable[[Stage], None]
EVERY_CLIENT: list[Scenario] = []
DAEMON_LIBRARIES: list[Scenario] = []
every_client, daemon_libraries = EVERY_CLIENT.append, DAEMON_LIBRARIES.append
IN_A_TAB: list[Scenario] = []
A_FAILURE = ".*(failed|panicked)"


def also_in_a_tab(scenario: Scenario) -> Scenario:
    """Marks a scenario that needs neither a child process nor the worker's queue on the daemon."""
    IN_A_TAB.append(scenario)
    return scenario


@every_client
@also_in_a_tab
def handler_fails(stage: Stage) -> None:
    stage.send("fail", "ok")
    stage.worker()
    stage.expect("end ok 1")
    stage.check_alive()
    assert stage.count("begin fail") == 8 and stage.count(A_FAILURE)
    assert stage.log().index("end fail 8") < stage.log().index("begin ok")


@every_client
@also_in_a_tab
def handler_is_cancelled(stage: Stage) -> None:
    stage.send("cancel")
    stage.worker()
    stage.expect("end cancel 2")
    stage.expect(A_FAILURE)
    stage.check_alive()


@every_client
@also_in_a_tab
def handler_hangs(stage: Stage) -> None:
    stage.send("hang")
    worker = stage.worker(time_limit=1)
    stage.expect("end hang")
    stage.expect(".*time limit")
    worker.terminate()
    assert worker.wait(PATIENCE_SECONDS) == 0 and not stage.count("end hang 1")
    until(lambda: not stage.processes(), "the end of the handler's processes")


@every_client
def handler_forks(stage: Stage) -> None:
    stage.send("fork")
    worker = stage.worker()
    stage.expect("forked")
    worker.kill()
    worker.wait()
    assert stage.processes(), "the child must outlive the worker"
    stage.worker()
    stage.expect("begin fork 2")


@every_client
@also_in_a_tab
def handlers_run_concurrently(stage: Stage) -> None:
    stage.send("hold a", "hold b", "ok c", "ok d", "hold e", "ok f")
    stage.worker(concurrency=3)
    stage.expect("begin hold", 3)
    time.sleep(0.2)
    assert (stage.count("end ok"), stage.count("begin ok f")) == (2, 0)
    stage.release()
    stage.expect("end", 6)
    assert stage.count("begin") == 6


@every_client
@also_in_a_tab
def worker_gets_sigterm(stage: Stage) -> None:
    stage.send("hold a", "hold b", "ok later")
    worker = stage.worker(concurrency=2)
    stage.expect("begin hold", 2)
    stage.terminate(worker)
    stage.release()
    assert worker.wait(PATIENCE_SECONDS) == 0 and stage.count("end hold") == 2
    stage.ready_worker()
    assert (stage.count("begin hold"), stage.count("end ok later 1")) == (2, 1)


@every_client
@also_in_a_tab
def worker_gets_sigkill(stage: Stage) -> None:
    stage.send("ok before", "hold", "ok later")
    worker = stage.worker()
    stage.expect("begin hold 1")
    worker.kill()
    worker.wait()
    stage.release()
    stage.worker()
    stage.expect("end ok later")
    assert (stage.count("begin ok before"), stage.count("end hold 2")) == (1, 1)


@every_client
@also_in_a_tab
def daemon_restarts(stage: Stage) -> None:
    stage.send("hold")
    worker = stage.worker(concurrency=2)
    stage.expect("begin hold")
    stage.terminate(stage.site.daemon)
    stage.release()
    stage.site.daemon.wait(PATIENCE_SECONDS)
    # `recv` leaves its restart to a service manager.
    if stage.site.client == "recv":
        assert worker.wait(PATIENCE_SECONDS) == 5 and stage.count(".*cli/node_stopped")
    stage.site.start_daemon()
    if stage.site.client == "recv":
        stage.worker()
    stage.check_alive()
    stage.expect("end hold")
    assert stage.count("begin hold") == 1


@every_client
@also_in_a_tab
def job_outlasts_its_daemon(stage: Stage) -> None:
    stage.send("hold")
    stage.worker()
    stage.expect("begin hold")
    stage.site.kill_daemon()
    stage.site.start_daemon()
    # The Rust worker's leases are in its own node.
    if stage.site.client != "Rust":
        stage.ready_worker(concurrency=2)
    stage.release()
    stage.expect("end hold 1")
    stage.check_alive()
    assert stage.count("begin hold") == 1


@every_client
@also_in_a_tab
def daemon_is_killed(stage: Stage) -> None:
    stage.send("hold")
    worker = stage.worker(concurrency=2)
    stage.expect("begin hold")
    stage.site.kill_daemon()
    if stage.site.client == "recv":
        stage.release()
        assert worker.wait(PATIENCE_SECONDS) == 5 and stage.count(".*cli/node_stopped")
        stage.site.start_daemon()
        stage.ready_worker()
        return stage.expect("end hold 2")
    stage.site.start_daemon()
    stage.check_alive()
    stage.release()
    stage.expect("end hold 1")
    stage.check_alive()
    assert stage.count("begin hold") == 1


@every_client
@also_in_a_tab
def daemon_freezes(stage: Stage) -> None:
    stage.send(f"call {stage.node.did}")
    stage.worker()
    stage.expect("begin call")
    stage.site.freeze_daemon()
    stage.release()
    stage.expect("called request/(timed_out|offline)")
    stage.site.daemon.send_signal(signal.SIGCONT)
    stage.check_alive()
    assert stage.count("begin call") == 1


@every_client
@also_in_a_tab
def caller_gives_up(stage: Stage) -> None:
    stage.ready_worker()
    # On a busy machine, a request can expire before it reaches the handler.
    until(lambda: "[request/" in stage.request("hold", timeout=1) and stage.count("begin hold"), "a request to run")
    time.sleep(0.3)
    stage.release()
    stage.expect("end hold 1")
    assert stage.request("ok") == "ok" and not stage.count("begin hold 2")


@every_client
@also_in_a_tab
def request_gets_an_error_reply(stage: Stage) -> None:
    stage.ready_worker()
    assert stage.request("refuse").endswith("no such order [request/failed]")
    assert stage.request("ok") == "ok" and stage.count("begin refuse") == 1


@every_client
@also_in_a_tab
def request_fails_with_its_handler(stage: Stage) -> None:
    stage.ready_worker()
    for action in "cancel", "fail":
        error = stage.request(action)
        assert error.endswith("[request/failed]") and "boom" not in error and stage.count(f"begin {action}") == 1


@every_client
@also_in_a_tab
def reply_is_too_large(stage: Stage) -> None:
    stage.ready_worker()
    assert stage.request("oversize").endswith("61000000 bytes and the limit is 60000000 [request/failed]")
    assert stage.request("ok") == "ok" and stage.count("begin oversize") == 1


@daemon_libraries
@also_in_a_tab
def request_is_retried_after_a_delay(stage: Stage) -> None:
    stage.ready_worker()
    assert stage.request("delay 0.1") == "delay 0.1" and stage.count("begin delay") == 2


@daemon_libraries
def stop_returns_prefetched_messages(stage: Stage) -> None:
    stage.send("hold a", "hold b", *["ok"] * 6)
    worker = stage.worker(concurrency=2, prefetch=8)
    stage.expect("begin hold", 2)
    stage.terminate(worker)
    stage.release()
    assert worker.wait(PATIENCE_SECONDS) == 0
    left = stage.node.receive(namespace=stage.namespace, limit=8)
    assert [(message.text, message.attempt, message.failures) for message in left] == [("ok", 1, 0)] * 6


@daemon_libraries
def handler_always_hangs(stage: Stage) -> None:
    stage.send("stall")
    stage.ready_worker(time_limit=0.2, unordered=True)
    until(lambda: stage.node.queue(parked=True, namespace=stage.namespace), "the fifth failure")
    parked = stage.node.queue(parked=True, namespace=stage.namespace)[0]
    assert parked.body == b"stall" and "time limit" in str(parked.reason)


@daemon_libraries
@also_in_a_tab
def retry_delay_is_out_of_range(stage: Stage) -> None:
    stage.send("delay 1e30", "delay -5", "delay NaN")
    stage.ready_worker(unordered=True)
    stage.expect("end delay (-5|NaN) 2", 2)
    assert stage.count("begin delay 1e30") == 1


@daemon_libraries
@also_in_a_tab
def error_has_no_text(stage: Stage) -> None:
    stage.send("unprintable")
    stage.ready_worker()
    assert stage.count("end unprintable 2") and stage.count(A_FAILURE)


@daemon_libraries
@also_in_a_tab
def reply_is_not_a_body(stage: Stage) -> None:
    stage.ready_worker()
    assert stage.request("object").endswith("[request/failed]")
    assert stage.count("begin object") == 1 and stage.count(".*a body must be") and stage.request("ok") == "ok"


@daemon_libraries
def daemon_dies_during_a_stop(stage: Stage) -> None:
    stage.send("hold")
    worker = stage.worker()
    stage.expect("begin hold")
    stage.terminate(worker)
    stage.site.kill_daemon()
    stage.release()
    worker.wait(PATIENCE_SECONDS)
    assert stage.count("end hold") and stage.count(".*may be delivered again")


@daemon_libraries
def daemon_is_frozen_during_a_stop(stage: Stage) -> None:
    worker = stage.ready_worker(response_timeout=3)
    # Between two polls, a worker can stop without any answer.
    until(stage.is_polled, "the next poll")
    stage.site.freeze_daemon()
    worker.terminate()
    worker.wait(PATIENCE_SECONDS)
    assert stage.count(".*has not answered")


@daemon_libraries
@also_in_a_tab
def process_has_many_consumers(stage: Stage) -> None:
    worker = stage.worker(consumers=20, concurrency=15)
    stage.expect("ready")
    stage.send(*["ok"] * 60)
    stage.expect("end ok 1", 60)
    worker.terminate()
    assert worker.wait(PATIENCE_SECONDS) == 0 and len(stage.log().splitlines()) == 121


@daemon_libraries
def handler_blocks_its_event_loop(stage: Stage) -> None:
    stage.send("block")
    worker = stage.worker(response_timeout=3, count=1)
    stage.expect("begin block")
    assert stage.node.receive(namespace=stage.namespace, wait=3.5) == []
    stage.release()
    assert worker.wait(PATIENCE_SECONDS) == 0 and stage.node.queue(namespace=stage.namespace) == []


@daemon_libraries
def handler_sends_during_a_stop(stage: Stage) -> None:
    stage.send("forward")
    worker = stage.worker()
    stage.expect("begin forward")
    stage.terminate(worker)
    stage.release()
    assert worker.wait(PATIENCE_SECONDS) == 0
    assert [message.text for message in stage.node.receive(namespace=stage.namespace, limit=2)] == ["forwarded"]


@daemon_libraries
@also_in_a_tab
def count_and_idle_timeout(stage: Stage) -> None:
    stage.send("ok", "ok", "ok", "delay 0.5")
    assert stage.worker(count=2, concurrency=5, name="first").wait(PATIENCE_SECONDS) == 0 and stage.count("begin") == 2
    assert stage.worker(idle_timeout=0, concurrency=5).wait(PATIENCE_SECONDS) == 0
    assert (stage.count("end ok 1"), stage.count("end delay")) == (3, 1)


@daemon_libraries
def started_daemon_outlives_its_starter(stage: Stage) -> None:
    stage.site.kill_daemon()
    first = stage.worker(start=True)
    stage.expect("ready")
    second, third, daemons = stage.worker(start=True), stage.worker(start=True), stage.started_daemons()
    stage.expect("ready", 3)
    first.terminate()
    second.kill()
    assert first.wait(PATIENCE_SECONDS) == 0
    stage.check_alive()
    assert stage.started_daemons() == daemons
    third.terminate()
    assert third.wait(PATIENCE_SECONDS) == 0
    until(lambda: not stage.started_daemons(), "the daemon's exit")


@daemon_libraries
def started_daemon_crashes(stage: Stage) -> None:
    stage.send("forward")
    stage.site.kill_daemon()
    worker = stage.worker(start=True)
    stage.expect("begin forward")
    os.kill(stage.started_daemons()[0], signal.SIGKILL)
    stage.expect(".*restarted the daemon")
    stage.release()
    stage.expect("end forwarded")
    stage.send("fork")
    stage.expect("forked")
    worker.kill()
    until(lambda: not stage.started_daemons(), "the daemon's exit, which the child must not prevent")
