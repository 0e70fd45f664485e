"""The owner's side of remote objects: which methods can be called, and how they get their arguments."""

import inspect
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, ClassVar

from ._values import ByReference


class Parameters:
    """`f(1, 2)` and `f([1, 2])` have the same body, so the number of parameters decides how it is read."""

    def __init__(self, function: Any) -> None:
        parameters = list(inspect.signature(function).parameters.values())[1:]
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

    def bind(self, value: Any) -> tuple[list[Any], dict[str, Any]]:
        if self._count == 1:
            return [value], {}
        if self._count and isinstance(value, list) and len(value) == self._count:
            return value, {}
        if value is not None and not isinstance(value, dict):
            raise TypeError(f"it takes {self._count} positional arguments")
        self._signature.bind(**value or {})
        return [], value or {}


class Object(ByReference):
    """The base of objects that other programs can call. Passing one in a call or a result gives access to it.

    Callers reach only the plain methods that subclasses of `Object` define without a leading underscore.
    Define `__released__(self)` to learn when nobody holds the object any more, or it is revoked or lost.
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
