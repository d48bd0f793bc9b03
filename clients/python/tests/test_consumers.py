"""Consumer groups: commits, leases, options, and explicit placement groups."""

import asyncio
from datetime import UTC, datetime, timedelta

from support import CLUSTER, SERVER, ClusterTest, batch_with_changes, read_until

import millpond


class Consumers(ClusterTest):
    async def test_the_next_member_continues_at_the_commit(self) -> None:
        group = "any text. *>~é"
        # Without a leave, the next member would wait for this lease.
        options: millpond.ConsumeOptions = {"filter": {"prefix": self.key}, "lease_ms": 600_000}
        async with await millpond.connect(SERVER, cluster=CLUSTER) as client:
            consumer = client.cache("tests").consume(group, **options)
            await read_until(consumer, await self.fill(20))
            changed = await self.fill(3, n=2)
            await batch_with_changes(consumer)
        self.assertEqual([batch async for batch in consumer], [])
        async with self.cache.consume(group, **options) as consumer:
            await read_until(consumer, changed)

    async def test_a_lease_is_extended_or_lapses(self) -> None:
        options: millpond.ConsumeOptions = {"filter": {"prefix": self.key}, "lease_ms": 1500}
        async with self.cache.consume(self.key, **options) as consumer:
            await self.fill(1)
            batch = await batch_with_changes(consumer)
            for _ in range(8):
                await asyncio.sleep(0.25)
                await batch.extend()
            self.assertTrue(await batch.commit())
            changed = await self.fill(1, n=2)
            batch = await batch_with_changes(consumer)
            await asyncio.sleep(2.5)
            self.assertEqual((await self.failure(batch.extend())).code, "LEASE_LOST")
            self.assertFalse(await batch.commit())
            await read_until(consumer, changed)

    async def test_repeats_are_skipped_and_hot_keys_wait(self) -> None:
        hot, same = f"{self.key}hot", f"{self.key}same"
        async with self.cache.consume(
            self.key, filter={"prefix": self.key}, skip_unchanged=["n"], min_interval_ms=2000
        ) as consumer:
            for key in (hot, same):
                await self.cache.put(key, {"n": 0})
            await read_until(consumer, {hot: 0, same: 0})
            await self.cache.put(same, {"n": 0, "other": 1})
            for n in (1, 2):
                await self.cache.put(hot, {"n": n})
            await read_until(consumer, {hot: 2})

    async def test_partial_changes_and_deletes(self) -> None:
        wanted: millpond.Filter = {"keys": [self.key], "changed_only": True}
        async with self.cache.consume(self.key, filter=wanted) as consumer:
            await self.cache.put(self.key, {"n": 1, "raw": b"a"})
            await read_until(consumer, {self.key: 1})
            await self.cache.put(self.key, {"raw": b"b"})
            [change] = (await batch_with_changes(consumer)).changes
            self.assertEqual((change.fields, change.is_partial), ({"raw": b"b"}, True))
            await self.cache.delete(self.key)
            [deleted] = (await batch_with_changes(consumer)).changes
            self.assertTrue(deleted.deleted and deleted.token > change.token)

    async def test_start_and_pace(self) -> None:
        await self.fill(10)
        async with self.cache.consume(
            self.key,
            from_=datetime.now(UTC) - timedelta(minutes=1),
            filter={"prefix": self.key},
            batch_size=2,
            rate_per_second=1000,
            wait_ms=100,
            handles_resets=True,
        ) as consumer:
            self.assertLessEqual(len((await batch_with_changes(consumer)).changes), 2)

    async def test_a_wrong_option_ends_the_loop(self) -> None:
        async with self.cache.consume(self.key, min_interval_ms=-1) as consumer:
            self.assertEqual((await self.failure(anext(consumer))).code, "CONFIG_INVALID")

    async def test_close_ends_a_waiting_loop(self) -> None:
        consumer = self.cache.consume(self.key, filter={"prefix": self.key})

        async def read() -> None:
            async for batch in consumer:
                if batch.is_caught_up:
                    caught_up.set()

        caught_up = asyncio.Event()
        async with asyncio.timeout(30), asyncio.TaskGroup() as tasks:
            reading = tasks.create_task(read())
            await caught_up.wait()
            await consumer.close()
        self.assertIsNone(reading.exception())

    async def test_explicit_placement_groups_continue_at_their_cursors(self) -> None:
        groups = range((await self.cache.describe()).placement_groups)
        wanted: millpond.Filter = {"prefix": self.key}
        expected = await self.fill(20)
        cursors: dict[int, str] = {}
        keys: list[str] = []
        for group in groups:
            async with self.cache.consume(self.key, placement_groups=[group], filter=wanted) as it:
                async for batch in it:
                    keys += [change.key for change in batch.changes]
                    cursors |= batch.cursors
                    self.assertTrue(await batch.commit())
                    if batch.is_caught_up:
                        break
        self.assertEqual(sorted(keys), sorted(expected))
        async with self.cache.notifications() as notifications, asyncio.timeout(30):
            changed = await self.fill(1, n=2)
            self.assertLessEqual(set(await anext(notifications)), set(groups))
        async with self.cache.consume(
            f"{self.key}other", placement_groups=groups, cursors=cursors, filter=wanted
        ) as consumer:
            await read_until(consumer, changed)
