"""One process's connection to a daemon, which it starts and keeps running if its options allow that."""

import asyncio
import atexit
import json
import os
import time
from collections import defaultdict
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import closing, suppress
from dataclasses import replace
from typing import TypedDict
from weakref import WeakSet

from ._api import DAEMON_GONE, GRACE_SECONDS, RECONNECT_SECONDS, Api, first_line, log
from ._home import Home
from ._http import Address
from ._live import LiveMessages
from ._records import OverlaneError
from ._sends import Sends
from ._threads import green_library, require_threads, run_on_thread

HOME_IN_USE_WAIT_SECONDS = 30
FAILED_START_RETRY_SECONDS = 5
# A signal that ends a daemon is often meant for its starter's whole service, so the other clients restart it first.
STARTER_RESTART_DELAY_SECONDS = 1
HOME_IN_USE = ("home/in_use", "home/already_initialised")
ABSENT = ("api/not_running", "api/stopping", "api/broken")
# Linux gives its first PID namespace this fixed number.
FIRST_PID_NAMESPACE = "pid:[4026531836]"


class NodeOptions(TypedDict, total=False):
    """The keyword arguments of `Node` and `AsyncNode`."""

    start: bool
    """Whether to start a daemon if the home has none, which is the default."""
    listen: str
    """`HOST:PORT` of a started daemon. A new home gets a free loopback port by default."""
    open: bool
    """Lets anyone who knows the node's URL join it and send to it. Otherwise a new home founds a team."""
    private: bool
    """The same as `team`."""
    team: bool
    """Makes the home the owner of a team. A started daemon's home saves it, like `--team`."""
    settings: Mapping[str, str]
    """Configuration keys of a started daemon, as for `overlane run --set`. A running daemon keeps its own."""
    program: str | os.PathLike[str]
    """Another `overlane` than the wheel's."""
    url: str
    """The daemon's `api.listen` as `http://HOST:PORT`, in place of a home. It needs `token`."""
    token: str
    """The daemon's or an application's API token."""
    response_timeout: float
    """How long the daemon may take beyond a call's own `wait`: by default 5 s, or 30 s for a call that has none."""


class Session:
    """It belongs to one event loop, but any thread may call `connect` and `gone_for_good`."""

    def __init__(self, home: Home, options: NodeOptions) -> None:
        self.home, self._options, self.process = home, options, os.getpid()
        self._may_start = options.get("start", True) and "url" not in options
        if self._may_start:
            require_threads("start a daemon")
        # Whether clients have started the daemon, and nobody has stopped it on purpose.
        self._on_demand = False
        self._start_failed = False
        self._attachment: str | None = None
        self._supervisor: Future[None] | None = None
        self._closing: Future[None] = Future()
        # A running future ignores the cancellation of those that wait for it.
        self._closing.set_running_or_notify_cancel()
        _sessions.add(self)
        self.api = self.connect()
        self.sends = Sends(self.api)
        self.live = LiveMessages(self)
        # Posts to one group take turns, since separate connections could overtake each other.
        self.post_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    def _address(self) -> Address:
        url, token = self._options.get("url"), self._options.get("token")
        if url:
            return Address(url, None, url.rstrip("/"), token)
        return Address(str(self.home.path), self.home.socket(), "http://overlane", token)

    def connect(self) -> Api:
        """Returns a new pool of connections for the running event loop."""
        return Api(self._address(), self._options.get("response_timeout"), self._restarts)

    def _connect_control(self) -> Api:
        # The daemon's lifetime is the business of the home's user, whichever application's token the calls have.
        return Api(replace(self._address(), token=None), self._options.get("response_timeout"))

    def _restarts(self) -> bool:
        return self._on_demand and not self._start_failed

    def gone_for_good(self) -> bool:
        """Whether the daemon that this session started has exited, and nothing will restart it."""
        return not self._on_demand and self.home.daemon_exited()

    def for_child(self) -> "Session":
        """Returns the session of a forked process, which attaches in the background."""
        options = self._options.copy()
        # A child that gevent has patched since the fork relies on its parent to keep the daemon running.
        if green_library():
            options["start"] = False
        child = Session(Home(self.home.path, options.get("program")), options)
        child._on_demand = self._on_demand
        if self._supervisor and child._may_start:
            child._supervisor = run_on_thread(child._supervise(None))
        return child

    async def open(self) -> str | OverlaneError:
        """Returns the node's DID, or the error that an application's token gets for it."""
        deadline = time.monotonic() + HOME_IN_USE_WAIT_SECONDS
        while True:
            try:
                did = await self._identify()
                if self._may_start and (not self._supervisor or self._supervisor.done()):
                    attached: Future[None] = Future()
                    self._supervisor = run_on_thread(self._supervise(attached))
                    try:
                        await asyncio.shield(asyncio.wrap_future(attached))
                    except OverlaneError:
                        self._supervisor = None
                        raise
                return did
            except OverlaneError as error:
                if error.code not in ABSENT or not self._may_start or isinstance(error.__cause__, TimeoutError):
                    raise
                if time.monotonic() > deadline + HOME_IN_USE_WAIT_SECONDS:
                    raise
            try:
                await asyncio.to_thread(self._create)
                await asyncio.to_thread(self._start)
            except OverlaneError as error:
                # Another process has the home, such as a daemon that is starting or stopping.
                if error.code not in HOME_IN_USE or time.monotonic() > deadline:
                    raise
                await asyncio.sleep(RECONNECT_SECONDS)
            # A deep home has an address only once it exists.
            await self.api.close()
            self.api = self.connect()
            self.sends = Sends(self.api)

    async def _identify(self) -> str | OverlaneError:
        try:
            status = await self.api.call("GET", "/v1/status")
        except OverlaneError as error:
            if error.code != "app/forbidden":
                raise
            return error
        self._check_access(status["open"])
        return str(status["did"])

    def _check_access(self, is_open: bool) -> None:
        """Refuses the options that a running daemon contradicts."""
        options, remedy = self._options, "stop it, or leave out the option"
        if is_open and (options.get("private") or options.get("team")):
            raise OverlaneError("overlay/not_private", "usage", f"the running daemon is open, not private; {remedy}")
        if not is_open and options.get("open"):
            raise OverlaneError("overlay/closed", "usage", f"the running daemon is not open; {remedy}")

    def _create(self) -> None:
        options = self._options
        flags = [f"--{name}" for name in ("open", "private", "team") if options.get(name)]
        self.home.create(options.get("listen"), flags)

    def _start(self) -> None:
        options = self._options
        access = {"open": "true"} if options.get("open") else {}
        self.home.start(options.get("listen"), {**options.get("settings", {}), **access})

    async def _supervise(self, attached: Future[None] | None) -> None:
        """Runs on its own thread, so that the daemon stays when the application cancels its tasks."""
        control = self._connect_control()
        task = asyncio.create_task(self._stay_attached(control, attached))
        closed = asyncio.wrap_future(self._closing)
        await asyncio.wait([task, closed], return_when=asyncio.FIRST_COMPLETED)
        task.cancel()
        closed.cancel()
        await control.close()

    async def _stay_attached(self, control: Api, attached: Future[None] | None) -> None:
        """Stays attached to the home's daemon, and restarts an on-demand one unless `overlane stop` has ended it."""
        marked = yields_turn = False
        while True:
            try:
                async with control.stream("POST", "/v1/attach") as response:
                    report = json.loads(await first_line(response))
                    self._attachment, self._on_demand = report["attachment"], report["on_demand"]
                    self._start_failed, marked, yields_turn = False, self.home.has_restart_marker(), False
                    self.home.forget_exited_daemon()
                    if attached and not attached.done():
                        attached.set_result(None)
                    await response.read()
                    # A daemon that has crashed does not complete the response.
                    self._on_demand &= marked and self.home.has_restart_marker()
                    yields_turn = self.home.started_daemon()
            except OverlaneError as error:
                if attached and not attached.done():
                    if error.code in ABSENT:
                        return attached.set_exception(error)
                    attached.set_result(None)
                if error.code not in DAEMON_GONE:
                    self._on_demand = False
                    return
                if marked and not self.home.has_restart_marker():
                    self._on_demand = False
                if self._on_demand and error.code == "api/not_running":
                    await (asyncio.sleep(STARTER_RESTART_DELAY_SECONDS) if yields_turn else self._restart())
                    yields_turn = False
            self._attachment = None
            await asyncio.sleep(RECONNECT_SECONDS)

    async def _restart(self) -> None:
        try:
            self._start()
            log.warning("restarted the daemon on %s", self.home.path)
        except (OverlaneError, OSError) as error:
            if not (isinstance(error, OverlaneError) and error.code in HOME_IN_USE):
                log.error("cannot restart the daemon on %s: %s", self.home.path, error)
                self._start_failed = True
                await asyncio.sleep(FAILED_START_RETRY_SECONDS)

    def close_at_exit(self) -> None:
        """Lets the daemon hand over its messages, although the program has not called `close`."""
        if self.process == os.getpid() and self._on_demand and self._attachment:
            # The connections of `api` belong to another event loop, which may have ended.
            # Unlike `asyncio.run`, this starts no thread, which an exiting interpreter may refuse.
            with closing(asyncio.new_event_loop()) as loop:
                loop.run_until_complete(self._close(None))

    async def close(self) -> None:
        """Detaches, and waits for the daemon's exit if this was its last client."""
        await self._close(self.api)

    async def _close(self, api: Api | None) -> None:
        self._on_demand, stopping, control = False, False, self._connect_control()
        try:
            self.home.end_transfers()
            if api:
                await api.close()
            if self._attachment:
                query, self._attachment = {"attachment": self._attachment}, None
                with suppress(OverlaneError):
                    stopping = (await control.call("POST", "/v1/detach", query, limit=GRACE_SECONDS))["stopping"]
        finally:
            if not self._closing.done():
                self._closing.set_result(None)
            await control.close()
            if self._supervisor:
                await asyncio.shield(asyncio.wrap_future(self._supervisor))
            try:
                await asyncio.to_thread(self.home.close, stopping)
            except RuntimeError:
                # Executors have shut down by the time that `atexit` handlers run.
                self.home.close(stopping)


_sessions: WeakSet[Session] = WeakSet()


def _is_in_container() -> bool:
    try:
        return os.readlink("/proc/self/ns/pid") != FIRST_PID_NAMESPACE
    except OSError:
        return False


# It is registered at the import, so that the program's own handlers run first.
@atexit.register
def _close_at_exit() -> None:
    """A container's end kills the daemon at once. Elsewhere, it outlives this process and stops by itself."""
    if _is_in_container():
        for session in list(_sessions):
            session.close_at_exit()
