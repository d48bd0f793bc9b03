"""The death of a node. This kills one, so it runs last."""

import asyncio
import os
import signal

from support import ClusterTest, batch_with_changes, read_until


class Failover(ClusterTest):
    async def test_consumers_survive_the_death_of_their_node(self) -> None:
        # NATS picks the node of each consumer, so it takes many to have one on the victim.
        consumers = [
            self.cache.consume(f"{self.key}{i}", filter={"prefix": self.key}) for i in range(24)
        ]
        await self.fill(10)
        batches = await asyncio.gather(*map(batch_with_changes, consumers))
        os.kill(int(os.environ["TEST_VICTIM_PID"]), signal.SIGKILL)
        self.assertIn(False, await asyncio.gather(*(batch.commit() for batch in batches)))
        expected = await self.fill(10, n=2)
        await asyncio.gather(*(read_until(consumer, expected) for consumer in consumers))
