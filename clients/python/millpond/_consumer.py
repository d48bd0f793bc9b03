"""Members of consumer groups. A node runs the consumer, and this side keeps only its token."""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal, Self, TypedDict
from urllib.parse import quote

from ._service import Fields, Json, MillpondError, Service, Value, back_off, members_of

log = logging.getLogger("millpond")

# A poll that is lost with its node is noticed only after its wait, so the wait is short.
WAIT_MS = 1000
# The time that a node gives a commit, and that it allows for passing a request to another node.
COMMIT_MS = 5000
FORWARD_MS = 2000


class Filter(TypedDict, total=False):
    prefix: str
    keys: Sequence[str]
    sample: float
    where: Mapping[str, Value]
    unmatched: Literal["skip", "deleted"]
    fields: Sequence[str]
    changed_only: bool


class ConsumeOptions(TypedDict, total=False):
    from_: Literal["earliest", "latest"] | datetime | float
    filter: Filter
    batch_size: int
    rate_per_second: float
    skip_unchanged: bool | Sequence[str]
    min_interval_ms: float
    handles_resets: bool
    lease_ms: int
    wait_ms: int


@dataclass(frozen=True, slots=True)
class Change:
    key: str
    fields: Fields
    deleted: bool
    changed: list[str]
    version: int
    shard: int
    token: str
    """A fencing token: a later delivery of the key has a greater one."""
    is_partial: bool


@dataclass(frozen=True, slots=True)
class Batch:
    changes: list[Change]
    resets: list[int]
    """Shards that are read again from the start. See the option `handles_resets`."""
    caught_up: list[int]
    """Shards that this batch has read to their end."""
    is_caught_up: bool
    least_shard: int
    """A lower shard number was stored before a split or merge."""
    cursors: dict[int, str]
    """With `placement_groups`: the cursors that have advanced."""
    _commit: Callable[[], Awaitable[bool]] = field(repr=False)
    _extend: Callable[[], Awaitable[object]] = field(repr=False)

    async def commit(self) -> bool:
        """Commits this batch and all earlier ones.

        Returns False if the lease is lost or no node answers. Just continue then: a later commit
        covers the batch, or it is delivered again.
        """
        return await self._commit()

    async def extend(self) -> None:
        """Renews the lease. Raises LEASE_LOST if another member may have the batch by now."""
        await self._extend()


class Consumer:
    """An endless iterator of batches. Use it in `async with`, so that it leaves its group."""

    def __init__(
        self,
        service: Service,
        running: set[Consumer],
        group: str,
        options: ConsumeOptions,
        placement_groups: Sequence[int] | None,
        cursors: Mapping[int, str] | None,
    ) -> None:
        if not group:
            raise MillpondError("CONFIG_INVALID", "the name of the consumer group is empty")
        self._service = service
        self._running = running
        self._group = quote(group, safe="").replace(".", "%2E").replace("~", "%7E")
        self._request: Json = {"waitMs": WAIT_MS, **members_of(options)}
        if "filter" in self._request:
            self._request["filter"] = members_of(options["filter"])
        if placement_groups is not None:
            self._request["placementGroups"] = list(placement_groups)
        if placement_groups is not None or cursors is not None:
            self._request["cursors"] = dict(cursors or {})
        self._is_closed = False
        self._is_polling = False
        running.add(self)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Batch:
        """Waits through an outage. A batch is empty if nothing has changed for `wait_ms`."""
        if self._is_polling:
            raise RuntimeError("another task is already waiting for this consumer")
        self._is_polling = True
        try:
            reply = await self._poll()
        finally:
            self._is_polling = False
        if reply is not None:
            self._request["token"] = reply["token"]
        if reply is None or self._is_closed:
            await self._leave()  # the poll may have joined again after `close`
            raise StopAsyncIteration
        return self._batch_of(reply)

    async def _poll(self) -> Json | None:
        failures = 0
        while not self._is_closed:
            try:
                # If the member's node is silent, another one waits for it, and then polls itself.
                return await self._call("poll", self._request, 2 * self._request["waitMs"])
            except MillpondError as error:
                if self._is_closed:
                    break
                _raise_unless_temporary(error, "poll")
            failures += 1
            await back_off(failures)
        return None

    def _batch_of(self, reply: Json) -> Batch:
        lease = position = {"token": reply["token"]}
        cursors = {int(group): cursor for group, cursor in reply.get("cursors", {}).items()}
        if "cursors" in self._request:
            self._request["cursors"] = self._request["cursors"] | cursors
            position = {"cursors": self._request["cursors"]}
        return Batch(
            [
                Change(
                    it["key"],
                    it["fields"],
                    it["deleted"],
                    it["changed"],
                    it["version"],
                    it["shard"],
                    it["token"],
                    it.get("isPartial", False),
                )
                for it in reply["changes"]
            ],
            reply["resets"],
            reply["caughtUp"],
            reply["isCaughtUp"],
            reply["leastShard"],
            cursors,
            lambda: self._commit(position),
            lambda: self._service.call(f"extend.{self._group}", lease, FORWARD_MS),
        )

    async def _commit(self, position: Json) -> bool:
        try:
            await self._call("commit", position, COMMIT_MS)
        except MillpondError as error:
            _raise_unless_temporary(error, "commit")
            return False
        return True

    async def close(self) -> None:
        """Leaves the group without a commit, so that other members take over at once."""
        self._is_closed = True
        self._running.discard(self)
        await self._leave()

    async def _leave(self) -> None:
        token = self._request.pop("token", None)
        if token is not None:
            with suppress(MillpondError):  # the lease then lapses by itself
                await self._call("leave", {"token": token}, 0)

    async def _call(self, operation: str, request: Json, timeout_ms: float) -> Json:
        return await self._service.call(
            f"{operation}.{self._group}", request, timeout_ms + FORWARD_MS, attempts=1
        )


def _raise_unless_temporary(error: MillpondError, operation: str) -> None:
    if not error.retryable and error.code != "LEASE_LOST":
        raise error
    log.warning("a %s failed, and the consumer continues: %s", operation, error)
