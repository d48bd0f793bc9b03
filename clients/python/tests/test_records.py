"""Writes, reads and their errors."""

import asyncio
import base64
import socket
from datetime import UTC, datetime, timedelta
from typing import Any

import nats
from nats.aio.msg import Msg
from support import CLUSTER, SERVER, ClusterTest

import millpond

# A Yjs update that sets `a` to 1 in the map `m`.
UPDATE = base64.b64decode("AQEBACgBAW0BYQF9AQA=")


class Records(ClusterTest):
    async def test_positions_order_removals(self) -> None:
        cache, key = self.cache, self.key
        await cache.put(key, {"a": 1, "b": 2}, at=1000, position={"source": "log", "offset": 2})
        await cache.delete(key, at=1000, position={"source": "log", "offset": 1})
        await cache.unset(key, ["b"], at=1000, position={"source": "log", "offset": 3})
        self.assertEqual(await cache.get(key), {"a": 1})

    async def test_each_write(self) -> None:
        cache, key = self.cache, self.key
        await cache.put(key, {"dropped": 1})
        await cache.replace(key, {"a": 1, "b": 2, "c": 3}, ack="all")
        await cache.unset(key, ["b"])
        await cache.patch(key, {"c": {}, "d": {"value": b"\xff", "sequence": 2}})
        await cache.patch(key, {"d": {"value": "late", "sequence": 1}})
        for _ in range(2):
            await cache.increment(key, "count", 5, id="once")
            await cache.increment(key, "count", position={"source": "log", "offset": 7})
        await cache.add_to_set(key, "tags", {"x", "y"})
        await cache.remove_from_set(key, "tags", ["x"])
        for value in (3, 9, 5):
            await cache.raise_to(key, "most", value)
            await cache.lower_to(key, "least", value)
        await cache.apply_update(key, "doc", UPDATE)
        expected = {"a": 1, "d": b"\xff", "count": 6, "tags": ["y"], "most": 9, "least": 3}
        self.assertEqual(await cache.get(key), expected | {"doc": {"m": {"a": 1}}})
        await cache.delete(key)
        self.assertIsNone(await cache.get(key))

    async def test_values_come_back_unchanged(self) -> None:
        records: list[dict[str, Any]] = [
            {"text": "é\x00😀", "none": None, "large": 1e300, "most": 2**53 - 1},
            {"nested": [{"raw": b"\x00\xff"}, b""], "alike": {"$bytes": "AA=="}},
            {"$bytes": {"$$bytes": b"x"}},
        ]
        keys = [f"{self.key} *.>{i}" for i in range(len(records))]
        for key, fields in zip(keys, records, strict=True):
            await self.cache.put(key, fields)
        self.assertEqual(await self.cache.get_many([*keys, "absent"]), [*records, None])

    async def test_a_late_event_loses(self) -> None:
        now = datetime.now(UTC)
        await self.cache.put(self.key, {"n": 2}, at=now)
        await self.cache.put(self.key, {"n": 1}, at=now - timedelta(seconds=1))
        self.assertEqual(await self.cache.get(self.key), {"n": 2})

    async def test_pages(self) -> None:
        keys = sorted(await self.fill(25, n=-7))
        found = [it.key async for it in self.cache.query({"n": {"lt": 0}}, page_size=4)]
        self.assertEqual(sorted(found), keys)
        scanned = [it.key async for it in self.cache.scan(page_size=10)]
        self.assertEqual(sorted(key for key in scanned if key.startswith(self.key)), keys)
        self.assertEqual((await self.cache.describe()).shards, 4)
        self.assertEqual(set(await self.cache.shards_of(keys)), {0, 1, 2, 3})

    async def test_a_batch_names_its_failures(self) -> None:
        writes = millpond.Writes()
        writes.increment(self.key, "count")
        writes.put("", {"n": 1})
        error = await self.failure(self.cache.write(writes))
        self.assertEqual([(it.index, it.code) for it in error.failures], [(1, "VALUE_REFUSED")])
        self.assertEqual(await self.cache.get(self.key), {"count": 1})

    async def test_bad_input_changes_nothing(self) -> None:
        async def put(value: Any, **options: Any) -> None:
            await self.cache.put(self.key, {"n": value}, **options)

        for code, call in [
            ("BAD_REQUEST", put(2**53 + 1)),
            ("BAD_REQUEST", put(1, unknown=1)),
            ("VALUE_REFUSED", put(float("nan"))),
            ("VALUE_REFUSED", put({1: 2})),
            ("VALUE_REFUSED", put({1})),
            ("VALUE_REFUSED", put("\ud800")),
            ("VALUE_REFUSED", put(1, at=datetime(2020, 1, 1))),
            ("LIMIT_EXCEEDED", put("x" * 10_000_000)),
        ]:
            error = await self.failure(call)
            self.assertEqual((error.code, error.changed, error.retryable), (code, "no", False))
        self.assertIsNone(await self.cache.get(self.key))
        self.assertRaises(TypeError, self.cache.add_to_set, self.key, "tags", "new")
        self.assertRaises(millpond.MillpondError, self.client.cache, "tests.put x")

    async def test_nobody_to_ask(self) -> None:
        async with await millpond.connect(SERVER, cluster=CLUSTER, attempts=2) as client:
            error = await self.failure(client.cache("absent").increment("k", "n"))
        self.assertEqual((error.code, error.changed, error.retryable), ("UNAVAILABLE", "no", True))
        self.assertEqual((await self.failure(client.cache("tests").get("k"))).code, "CLOSED")
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            server = f"127.0.0.1:{unused.getsockname()[1]}"
            error = await self.failure(millpond.connect(server, connect_timeout_ms=200))
        self.assertEqual(error.code, "CONNECTION")

    async def test_only_safe_writes_are_repeated_if_the_reply_is_lost(self) -> None:
        relay = await nats.connect(f"nats://{SERVER.removeprefix('nats://')}")
        self.addAsyncCleanup(relay.close)
        requests: list[bytes] = []
        inboxes: set[str] = set()

        async def lose_first_reply(message: Msg) -> None:
            subject = message.subject.replace(".lossy.", f".{CLUSTER}.")
            reply = message.reply if message.data in requests else relay.new_inbox()
            requests.append(message.data)
            inboxes.add(message.reply.rsplit(".", 2)[0])
            await relay.publish(subject, message.data, reply)

        await relay.subscribe("millpond.lossy.>", cb=lose_first_reply)
        await relay.flush()
        client = await millpond.connect(SERVER, cluster="lossy", name="shop-1")
        self.addAsyncCleanup(client.close)
        cache, key = client.cache("tests"), self.key
        increment, put, *_ = await asyncio.gather(
            self.failure(cache.increment(key, "unnamed", timeout_ms=2000)),
            self.failure(cache.put(key, {"undated": 1}, timeout_ms=2000)),
            cache.increment(key, "named", id="a", timeout_ms=2000),
            cache.put(key, {"dated": 1}, at=datetime.now(UTC), timeout_ms=2000),
        )
        self.assertEqual(
            [(it.code, it.changed, it.retryable) for it in (increment, put)],
            [("OUTCOME_UNKNOWN", "maybe", False), ("TIMEOUT", "maybe", True)],
        )
        self.assertEqual([sum(b'"un' in it for it in requests), len(set(requests))], [2, 4])
        self.assertEqual(inboxes, {"_INBOX_mp.lossy.shop-1"})
        fields = dict.fromkeys(["unnamed", "undated", "named", "dated"], 1)
        self.assertEqual(await self.cache.get(key), fields)
