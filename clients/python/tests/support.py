"""The cluster that tests/clients/python.long.ts starts for these tests."""

import asyncio
import logging
import os
import unittest
from collections.abc import Awaitable
from typing import Any, override

import millpond

SERVER = os.environ["TEST_NATS"]
CLUSTER = "shop"

logging.getLogger("millpond").setLevel(logging.ERROR)


class ClusterTest(unittest.IsolatedAsyncioTestCase):
    """Tests share one cache, so each has its own prefix for keys, and its own consumer group."""

    @override
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(await millpond.connect(SERVER, cluster=CLUSTER))
        self.cache = self.client.cache("tests")
        self.key = f"{self._testMethodName}:"

    async def failure(self, call: Awaitable[object]) -> millpond.MillpondError:
        with self.assertRaises(millpond.MillpondError) as raised:
            await call
        return raised.exception

    async def fill(self, count: int, n: int = 1) -> dict[str, Any]:
        writes = millpond.Writes()
        keys = [f"{self.key}{i}" for i in range(count)]
        for key in keys:
            writes.put(key, {"n": n})
        await self.cache.write(writes)
        return dict.fromkeys(keys, n)


async def batch_with_changes(consumer: millpond.Consumer) -> millpond.Batch:
    async with asyncio.timeout(60):
        while not (batch := await anext(consumer)).changes:
            await batch.commit()
    return batch


async def read_until(consumer: millpond.Consumer, expected: dict[str, Any]) -> None:
    """Reads and commits until the field `n` of the delivered keys is as expected."""
    copy: dict[str, Any] = {}
    while copy != expected:
        batch = await batch_with_changes(consumer)
        copy |= {change.key: change.fields["n"] for change in batch.changes}
        await batch.commit()
