"""The owner's side of remote objects: which methods can be called, and how they get their arguments."""

import inspect
import sys
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar

from ._values import ByReference, is_spread

if sys.version_info >= (3, 14):
    from annotationlib import Format

    # An annotation may name a class that is not defined yet.
    _signature = partial(inspect.signature, annotation_format=Format.FORWARDREF)
else:
    _signature = inspect.signature


class Parameters:
    """Turns the one value of a call into a method's arguments."""

    def __init__(self, function: Any) -> None:
        parameters = list(_signature(function).parameters.values())[1:]
        positional = [parameter for parameter in parameters if parameter.kind < parameter.KEYWORD_ONLY]
        self._signature, self._count = inspect.Signature(parameters), len(positional)
        if 0 < len(positional) < len(parameters) or any(
            parameter.kind is parameter.VAR_POSITIONAL or parameter.default is not parameter.empty
            for parameter in positional
        ):
            raise TypeError(
                f"{function.__qualname__} can be called remotely, so its parameters must be all required and "
                "positional, or all keyword-only as in (self, *, name, limit=10); or start its name with an underscore"
            )

    def bind(self, value: Any, body: bytes) -> tuple[list[Any], dict[str, Any]]:
        """Binds as a local call does."""
        # Rust and JavaScript have no keywords, so their map fills keyword-only parameters.
        if isinstance(value, dict) and (is_spread(body) or not self._count):
            self._signature.bind(**value)
            return [], value
        if isinstance(value, list) and is_spread(body):
            values = value
        else:
            # A call without arguments also carries None.
            values = [] if value is None and self._count != 1 else [value]
        if not values or len(values) != self._count:
            self._signature.bind(*values)
        return values, {}


class Object(ByReference):
    """The base of objects that other programs can call. Passing one in a call or a result gives access to it.

    Callers reach only the plain methods that subclasses of `Object` define without a leading underscore.
    Define `__released__(self)` to learn when nobody holds the object any more, or it is revoked or lost.
    It runs once, after the object's running calls have ended.
    """

    _overlane_methods: ClassVar[Mapping[str, Parameters]] = {}
    _overlane_revoked: str | None = None

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        definers = {name: base for base in reversed(cls.__mro__) for name in vars(base)}
        cls._overlane_methods = {
            name: Parameters(vars(base)[name])
            for name, base in definers.items()
            if not name.startswith("_") and issubclass(base, Object) and inspect.isfunction(vars(base)[name])
        }


def find_method(target: Object, name: str) -> Callable[..., object]:
    """A function on the instance overrides a method, but data of the same name does not."""
    method: object = getattr(target, name)
    return method if callable(method) else partial(getattr(type(target), name), target)


@dataclass(slots=True)
class Call:
    """The remote call that a method is answering."""

    caller: str | None
    """The DID of the node that sent or forwarded it, or None for a program on this node."""
    key: str
    """It is unique, and the same each time that this call runs."""
    is_repeat: bool
    """Whether the call may already have run before a restart."""
    is_abandoned: bool = False
    """It becomes true once nobody waits for the answer. The method is not cancelled."""

    @staticmethod
    def current() -> "Call":
        """The call of the running method. Elsewhere it raises `LookupError`."""
        return current_call.get()


current_call: ContextVar[Call] = ContextVar("overlane.Call")
