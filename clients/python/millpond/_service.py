"""Requests to the NATS service: their JSON, their errors, and when they are repeated."""

import asyncio
import base64
import json
import random
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

import nats.errors
from nats.aio.client import Client as Connection

type Value = bool | int | float | str | bytes | Sequence[Value] | Mapping[str, Value] | None
type Fields = dict[str, Any]
type Changed = Literal["no", "yes", "maybe"]
type Json = dict[str, Any]

# The node's own timeouts, in milliseconds. The client waits a little longer for its verdict.
READ_MS = 3000
WRITE_MS = 8000
MARGIN_MS = 2000

_LIKE_BYTES = re.compile(r"\$+bytes")


@dataclass(frozen=True, slots=True)
class Failure:
    """One failed write of `Cache.write`."""

    index: int
    code: str
    message: str
    changed: Changed
    retryable: bool


class MillpondError(Exception):
    """A failed call. Compare `code`, which is stable."""

    def __init__(
        self,
        code: str,
        message: str,
        changed: Changed = "no",
        retryable: bool = False,
        failures: Sequence[Failure] = (),
    ) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.changed = changed
        """Whether the call took effect."""
        self.retryable = retryable
        """Whether the same call may succeed later."""
        self.failures = failures
        """For `Cache.write`: the writes that failed."""

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


def encode(value: object) -> object:
    """Returns a value in the form that the service takes as JSON."""
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, bytes | bytearray):
        return {"$bytes": base64.b64encode(value).decode()}
    if isinstance(value, Sequence):
        return [encode(item) for item in value]
    if not isinstance(value, Mapping):
        raise MillpondError("VALUE_REFUSED", f"a {type(value).__name__} cannot be stored")
    for name in value:
        if not isinstance(name, str):  # json would silently convert it
            raise MillpondError("VALUE_REFUSED", f"a name must be a string, got {name!r}")
        if len(value) == 1 and _LIKE_BYTES.fullmatch(name):
            return {f"${name}": encode(value[name])}
    return {name: encode(item) for name, item in value.items()}


def _decode(members: Json) -> object:
    if len(members) == 1:
        [(name, value)] = members.items()
        if _LIKE_BYTES.fullmatch(name):
            return base64.b64decode(value) if name == "$bytes" else {name[1:]: value}
    return members


def _milliseconds(value: object) -> float:
    if not isinstance(value, datetime):
        raise TypeError(f"a {type(value).__name__} cannot be sent")
    if value.utcoffset() is None:
        raise ValueError("a datetime needs a time zone")
    return round(value.timestamp() * 1000, 3)


def members_of(options: Mapping[str, object]) -> Json:
    """Renames keyword arguments for a request: `ttl_ms` becomes `ttlMs`, and `from_` `from`."""
    return {
        re.sub(r"_(.?)", lambda match: match[1].upper(), name): value
        for name, value in options.items()
        if value is not None
    }


def check_name(what: str, name: str) -> str:
    """A name becomes part of a subject, in which other characters have a meaning."""
    if re.fullmatch(r"[\w-]+", name, re.ASCII) is None:
        message = f"the {what} name must be letters, digits, '-' and '_', got {name!r}"
        raise MillpondError("CONFIG_INVALID", message)
    return name


async def back_off(failures: int) -> None:
    await asyncio.sleep(0.1 * 2 ** min(failures - 1, 4) * random.uniform(1, 1.5))


@dataclass(frozen=True, slots=True)
class Service:
    """The subjects of one cache."""

    connection: Connection
    prefix: str
    attempts: int

    async def call(
        self,
        operation: str,
        request: Json,
        timeout_ms: float = READ_MS,
        *,
        effect: Literal["none", "idempotent", "write", "increment"] = "none",
        attempts: int | None = None,
    ) -> Json:
        """Sends a request. `effect` says whether it may be repeated if it may have been applied."""
        try:
            body = json.dumps(
                request,
                default=_milliseconds,
                allow_nan=False,
                ensure_ascii=False,
                separators=(",", ":"),
            ).encode()
        except (TypeError, ValueError) as error:
            raise MillpondError("VALUE_REFUSED", str(error)) from error
        changed: Changed = "no"
        failures = 0
        while True:
            try:
                return await self._send(operation, body, timeout_ms, effect)
            except MillpondError as error:
                failures += 1
                is_safe = error.changed == "no" or effect in ("none", "idempotent")
                if changed != "yes" and error.changed != "no":
                    changed = error.changed
                if not (error.retryable and is_safe) or failures >= (attempts or self.attempts):
                    error.changed = changed  # an earlier attempt may have been applied
                    raise
            await back_off(failures)

    async def _send(self, operation: str, body: bytes, timeout_ms: float, effect: str) -> Json:
        subject = f"{self.prefix}.{operation}"
        if self.connection.is_closed:
            raise MillpondError("CLOSED", "the connection to NATS is closed")
        # nats-py would buffer the request, and might send it after the call has failed.
        if not self.connection.is_connected:
            raise MillpondError("CONNECTION", "not connected to NATS", retryable=True)
        try:
            reply = await self.connection.request(subject, body, (timeout_ms + MARGIN_MS) / 1000)
        except nats.errors.NoRespondersError as error:
            message = f"no node serves {subject}. Check the names, and that the nodes are running"
            raise MillpondError("UNAVAILABLE", message, retryable=True) from error
        except nats.errors.MaxPayloadError as error:
            message = f"{len(body)} bytes do not fit into a NATS message. Send less at a time"
            raise MillpondError("LIMIT_EXCEEDED", message) from error
        except nats.errors.Error as error:
            message = f"{subject} got no answer ({error})"
            if effect == "increment":
                message += ". An increment counted once or not at all. With an id it is retried"
                raise MillpondError("OUTCOME_UNKNOWN", message, "maybe") from error
            changed: Changed = "no" if effect == "none" else "maybe"
            raise MillpondError("TIMEOUT", message, changed, retryable=True) from error
        answer: Json = json.loads(reply.data, object_hook=_decode)
        if "Nats-Service-Error-Code" not in (reply.headers or {}):
            return answer
        failures = [Failure(it["index"], *_verdict(it)) for it in answer.get("failures", ())]
        raise MillpondError(*_verdict(answer), failures)


def _verdict(error: Json) -> tuple[str, str, Changed, bool]:
    return error["code"], error["message"], error["changed"], error["retryable"]
