"""A member of a consumer group that keeps a copy of a cache in a SQLite file, which members share."""

import asyncio
import json
import sqlite3
import sys

import millpond

# A member that has lost its lease may still write. The token keeps its older state out.
STORE = """INSERT INTO records VALUES (?, ?, ?, ?) ON CONFLICT (key) DO UPDATE
    SET fields = excluded.fields, token = excluded.token, member = excluded.member
    WHERE excluded.token > records.token"""


async def main(server: str, file: str, name: str) -> None:
    copy = sqlite3.connect(file, timeout=60)
    copy.execute("PRAGMA synchronous = OFF")
    async with (
        await millpond.connect(server, cluster="shop", connect_timeout_ms=60_000) as client,
        client.cache("sales").consume("copy", lease_ms=4000, rate_per_second=2000) as consumer,
    ):
        async for batch in consumer:
            rows = [
                (it.key, None if it.deleted else json.dumps(it.fields), it.token, name)
                for it in batch.changes
            ]
            with copy:
                copy.executemany(STORE, rows)
            await batch.commit()


asyncio.run(main(*sys.argv[1:]))
