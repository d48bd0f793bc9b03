"""The client, and the writes and reads of a cache. The nodes check all arguments."""

import asyncio
import json
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Coroutine, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, NotRequired, Self, TypedDict, Unpack, override

import nats.errors
from nats.aio.client import Client as Connection

from ._consumer import ConsumeOptions, Consumer, log
from ._service import (
    WRITE_MS,
    Fields,
    Json,
    MillpondError,
    Service,
    Value,
    check_name,
    encode,
    members_of,
)

type Ack = Literal["in-sync", "majority", "all", "durable", "buffered"] | int | Mapping[str, int]
type Element = str | int | float | bool
type Time = datetime | float


class Position(TypedDict):
    source: str
    partition: NotRequired[int]
    offset: int


class FieldPatch(TypedDict, total=False):
    value: Value
    at: Time
    sequence: int


class AckOptions(TypedDict, total=False):
    ack: Ack
    timeout_ms: float


class WriteOptions(AckOptions, total=False):
    at: Time
    if_forgotten: Literal["refuse", "take"]


class ReplaceOptions(WriteOptions, total=False):
    ttl_ms: float


class DeleteOptions(WriteOptions, total=False):
    position: Position


class PutOptions(ReplaceOptions, DeleteOptions):
    pass


class AddOptions(WriteOptions, total=False):
    id: str


class IncrementOptions(PutOptions, AddOptions):
    pass


@dataclass(frozen=True, slots=True)
class Record:
    key: str
    fields: Fields
    version: int


@dataclass(frozen=True, slots=True)
class Description:
    shards: int
    placement_groups: int
    max_message_bytes: int


class _Operations[R](ABC):
    """The writes, which a cache sends at once and `Writes` collects."""

    @abstractmethod
    def _add(self, op: str, members: Json) -> R: ...

    def _write(self, op: str, options: Mapping[str, object], **members: object) -> R:
        return self._add(op, members | members_of(options))

    def put(self, key: str, fields: Mapping[str, Value], **options: Unpack[PutOptions]) -> R:
        """Sets these fields, and keeps the others."""
        return self._write("put", options, key=key, fields=encode(fields))

    def replace(
        self, key: str, fields: Mapping[str, Value], **options: Unpack[ReplaceOptions]
    ) -> R:
        """Sets the whole record."""
        return self._write("replace", options, key=key, fields=encode(fields))

    def patch(
        self, key: str, fields: Mapping[str, FieldPatch], **options: Unpack[WriteOptions]
    ) -> R:
        """Gives each field its own time or sequence number. One without a value is unset."""
        encoded = {
            name: {**it, "value": encode(it["value"])} if "value" in it else dict(it)
            for name, it in fields.items()
        }
        return self._write("patch", options, key=key, fields=encoded)

    def unset(self, key: str, names: Iterable[str], **options: Unpack[DeleteOptions]) -> R:
        return self._write("unset", options, key=key, names=_listed(names))

    def delete(self, key: str, **options: Unpack[DeleteOptions]) -> R:
        return self._write("delete", options, key=key)

    def increment(
        self, key: str, field: str, by: float = 1, **options: Unpack[IncrementOptions]
    ) -> R:
        """Adds to a counter. With an `id` or a `position` it is safe to repeat."""
        return self._write("increment", options, key=key, field=field, by=by)

    def add_to_set(
        self, key: str, field: str, elements: Iterable[Element], **options: Unpack[AddOptions]
    ) -> R:
        return self._write("addToSet", options, key=key, field=field, elements=_listed(elements))

    def remove_from_set(
        self, key: str, field: str, elements: Iterable[Element], **options: Unpack[WriteOptions]
    ) -> R:
        listed = _listed(elements)
        return self._write("removeFromSet", options, key=key, field=field, elements=listed)

    def raise_to(self, key: str, field: str, value: float, **options: Unpack[WriteOptions]) -> R:
        return self._write("raiseTo", options, key=key, field=field, value=value)

    def lower_to(self, key: str, field: str, value: float, **options: Unpack[WriteOptions]) -> R:
        return self._write("lowerTo", options, key=key, field=field, value=value)

    def apply_update(
        self,
        key: str,
        field: str,
        update: bytes,
        generation: int | None = None,
        **options: Unpack[AckOptions],
    ) -> R:
        """Merges a Yjs update into a document."""
        given = {**options, "generation": generation}
        return self._write("applyUpdate", given, key=key, field=field, update=encode(update))


def _listed[T](items: Iterable[T]) -> list[T]:
    if isinstance(items, str | bytes):  # it would be taken for its characters
        raise TypeError(f"expected a list or set, got {items!r}")
    return list(items)


def _effect_of(writes: Sequence[Json]) -> Literal["idempotent", "write", "increment"]:
    """A repeated write without an identity or a time is a new one, and could undo a later write."""
    unnamed = [it for it in writes if "id" not in it and "position" not in it]
    if any(it["op"] == "increment" for it in unnamed):
        return "increment"
    return "idempotent" if all(map(_is_dated, unnamed)) else "write"


def _is_dated(write: Json) -> bool:
    if "at" in write or write["op"] == "applyUpdate":
        return True
    return write["op"] == "patch" and all(
        "at" in it or "sequence" in it for it in write["fields"].values()
    )


class Writes(_Operations[None]):
    """Collects writes for `Cache.write`. `ack` and `timeout_ms` belong to that call."""

    def __init__(self) -> None:
        self._items: list[Json] = []

    def __len__(self) -> int:
        return len(self._items)

    @override
    def _add(self, op: str, members: Json) -> None:
        self._items.append({"op": op, **members})


class Cache(_Operations[Coroutine[Any, Any, None]]):
    """A named set of records. Get it from `Client.cache`."""

    def __init__(self, service: Service, consumers: set[Consumer]) -> None:
        self._service = service
        self._consumers = consumers

    @override
    async def _add(self, op: str, members: Json) -> None:
        await self._send(op, members, [{"op": op, **members}])

    async def write(self, writes: Writes, **options: Unpack[AckOptions]) -> None:
        """Sends up to 4,096 writes in one request. If some fail, the error has `failures`."""
        await self._send("write", {"writes": writes._items, **members_of(options)}, writes._items)

    async def _send(self, operation: str, request: Json, writes: Sequence[Json]) -> None:
        timeout_ms = request.get("timeoutMs", WRITE_MS)
        await self._service.call(operation, request, timeout_ms, effect=_effect_of(writes))

    async def get(self, key: str) -> Fields | None:
        fields: Fields | None = (await self._service.call("get", {"key": key}))["fields"]
        return fields

    async def get_many(self, keys: Iterable[str]) -> list[Fields | None]:
        """Returns the records in the order of the keys. They must fit into one message."""
        return list((await self._service.call("getMany", {"keys": _listed(keys)}))["records"])

    def scan(self, *, page_size: int | None = None) -> AsyncIterator[Record]:
        """Iterates over all records. It is not a snapshot."""
        return self._pages("scan", members_of({"limit": page_size}))

    def query(
        self, where: Mapping[str, Value], *, page_size: int | None = None
    ) -> AsyncIterator[Record]:
        """Iterates over the records that meet all conditions. One of them needs an index."""
        return self._pages("query", members_of({"where": where, "limit": page_size}))

    async def _pages(self, operation: str, request: Json) -> AsyncIterator[Record]:
        while True:
            page = await self._service.call(operation, request)
            for it in page["records"]:
                yield Record(it["key"], it["fields"], it["version"])
            if page["next"] is None:
                return
            request["after"] = page["next"]

    async def shards_of(self, keys: Iterable[str]) -> list[int]:
        return list((await self._service.call("shardOf", {"keys": _listed(keys)}))["shards"])

    async def describe(self) -> Description:
        reply = await self._service.call("describe", {})
        return Description(reply["shards"], reply["placementGroups"], reply["maxMessageBytes"])

    def consume(
        self,
        group: str,
        *,
        placement_groups: Sequence[int] | None = None,
        cursors: Mapping[int, str] | None = None,
        **options: Unpack[ConsumeOptions],
    ) -> Consumer:
        """Joins a consumer group. With `placement_groups` it reads just those, from `cursors`."""
        return Consumer(self._service, self._consumers, group, options, placement_groups, cursors)

    @asynccontextmanager
    async def notifications(self) -> AsyncIterator[AsyncIterator[list[int]]]:
        """Gives an iterator of the placement groups that have changed. Some may be missed."""
        connection = self._service.connection
        subscription = await connection.subscribe(f"{self._service.prefix}.changed")
        try:
            await connection.flush()
            yield (json.loads(it.data)["placementGroups"] async for it in subscription.messages)
        finally:
            if not connection.is_closed:
                await subscription.unsubscribe()


class Client:
    """A client on a NATS connection, which it closes when it is closed."""

    def __init__(
        self, connection: Connection, cluster: str = "millpond", *, attempts: int = 6
    ) -> None:
        self._connection = connection
        self._cluster = check_name("cluster", cluster)
        self._attempts = attempts
        self._consumers: set[Consumer] = set()

    def cache(self, name: str = "default") -> Cache:
        prefix = f"millpond.{self._cluster}.v1.{check_name('cache', name)}"
        return Cache(Service(self._connection, prefix, self._attempts), self._consumers)

    async def close(self) -> None:
        """Makes all consumers leave their groups, and closes the connection."""
        try:
            await asyncio.gather(*[consumer.close() for consumer in self._consumers])
        finally:
            await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


async def connect(
    servers: str | Sequence[str] = "127.0.0.1:4222",
    *,
    cluster: str = "millpond",
    name: str | None = None,
    attempts: int = 6,
    connect_timeout_ms: float = 3000,
    **nats_options: Any,
) -> Client:
    """Connects to NATS, and reconnects for as long as the client is open.

    `name` is the name that NATS permissions were generated for. `attempts` bounds each call that
    is safe to repeat. Other options, such as `user_credentials` or `tls`, go to `nats.connect`.
    """
    connection = Connection()
    client = Client(connection, cluster, attempts=attempts)
    problem: object = "no answer"

    async def report(error: Exception) -> None:
        nonlocal problem
        problem = error
        log.warning("the connection to NATS has a problem: %s", error)

    options: Json = {"max_reconnect_attempts": -1, "error_cb": report}
    if name is not None:
        inbox = f"_INBOX_mp.{cluster}.{check_name('client', name)}"
        options |= {"name": name, "inbox_prefix": inbox}
    listed = [servers] if isinstance(servers, str) else servers
    urls = [it if "://" in it else f"nats://{it}" for it in listed]
    try:
        async with asyncio.timeout(connect_timeout_ms / 1000):
            await connection.connect(urls, **options | nats_options)
    except (OSError, nats.errors.Error) as error:
        await connection.close()
        message = f"cannot connect to NATS: {str(error) or problem}"
        raise MillpondError("CONNECTION", message, retryable=True) from error
    return client
