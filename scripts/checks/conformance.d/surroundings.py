"""How the clients fit among service managers, pipes, proxies and frameworks."""

import os
import signal
import subprocess
import sys
import time

from scenarios import Scenario
from stage import HERE, PATIENCE_SECONDS, Stage, mock_server, until

SURROUNDINGS: list[Scenario] = []
BLOCKING_PYTHON: list[Scenario] = []
surroundings, blocking_python = SURROUNDINGS.append, BLOCKING_PYTHON.append
# A client that restarts a daemon wrongly has begun to do so by then.
RESTART_SECONDS = 2


def share_a_daemon(stage: Stage) -> tuple[subprocess.Popen[bytes], subprocess.Popen[bytes]]:
    """Returns the worker that has started the daemon, and another."""
    stage.site.kill_daemon()
    starter = stage.worker(start=True)
    stage.expect("ready")
    other = stage.worker(start=True)
    stage.expect("ready", 2)
    return starter, other


@surroundings
def starter_service_is_stopped(stage: Stage) -> None:
    starter, other = share_a_daemon(stage)
    # A service manager signals every process that the service has started.
    for pid in starter.pid, *stage.started_daemons():
        os.kill(pid, signal.SIGTERM)
    starter.wait(PATIENCE_SECONDS)
    stage.expect(".*restarted the daemon")
    stage.check_alive()
    other.terminate()
    assert other.wait(PATIENCE_SECONDS) == 0
    until(lambda: not stage.started_daemons(), "the daemon's exit")


@surroundings
def only_stop_keeps_a_daemon_down(stage: Stage) -> None:
    share_a_daemon(stage)
    os.kill(stage.started_daemons()[0], signal.SIGTERM)
    stage.expect(".*restarted the daemon")
    stage.check_alive()
    assert stage.site.cli(stage.site.home, "stop")["was_running"]
    time.sleep(RESTART_SECONDS)
    until(lambda: not stage.started_daemons(), "the daemon's exit")
    assert stage.count(".*restarted the daemon") == 1


@surroundings
def daemon_releases_the_output(stage: Stage) -> None:
    stage.site.kill_daemon()
    starter = stage.worker(start=True, output=subprocess.PIPE)
    assert starter.stderr and b"ready\n" in starter.stderr
    stage.worker(start=True)
    stage.expect("ready")
    daemons = stage.started_daemons()
    starter.terminate()
    starter.communicate(timeout=PATIENCE_SECONDS)
    stage.check_alive()
    assert stage.started_daemons() == daemons
    assert os.readlink(f"/proc/{daemons[0]}/fd/2") == str(stage.site.home / "overlane.log")


@surroundings
def token_bypasses_a_proxy(stage: Stage) -> None:
    token = (stage.site.home / "api.token").read_text().strip()
    with mock_server(lambda _: (502, {}, {})) as (proxy, requests):
        stage.variables |= dict.fromkeys(["HTTP_PROXY", "http_proxy", "ALL_PROXY"], proxy)
        stage.variables |= {"NODE_USE_ENV_PROXY": "1", "NO_PROXY": "", "no_proxy": "", "PROXY_FOR_AGENT": proxy}
        stage.send("ok")
        stage.worker(url=stage.site.api_url, token=token)
        until(lambda: requests or stage.count("end ok"), "a request")
        assert not requests


@blocking_python
def handler_sees_no_event_loop(stage: Stage) -> None:
    stage.send("loop", "ok", "loop")
    stage.worker(count=3).wait(PATIENCE_SECONDS)
    threads = [line for line in stage.log().splitlines() if line.startswith("thread")]
    assert stage.count("end loop 1") == 2 and threads[0] == threads[1] and threads[0].endswith(" overlane")
    stage.send("loop")
    assert stage.worker(count=1, time_limit=30).wait(PATIENCE_SECONDS) == 0 and stage.count("end loop 1") == 3


@blocking_python
def gevent_is_refused_with_a_remedy(stage: Stage) -> None:
    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "gevent.monkey", *arguments]
        return subprocess.run(command, env=stage.variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    for options in '{"start": true}', '{"start": false}':
        refused = run(str(HERE / "python_worker.py"), "Python", options)
        assert refused.returncode == 1 and "gevent has patched" in refused.stderr and "gthread" in refused.stderr
    remedy = stage.directory / "remedy.py"
    remedy.write_text(f"import overlane\noverlane.Node(start=False).send('self', 'hi', namespace='{stage.namespace}')")
    assert run(str(remedy)).returncode == 0
    assert stage.node.receive(namespace=stage.namespace)[0].text == "hi"
