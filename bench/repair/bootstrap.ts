/**
 * An empty node joins one that has all records, and fetches them: as fast as it can beside a
 * writer, and over a narrow link. The time runs from the call of `openNode` until it is ready.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { atLeast, atMost, quantile } from '../measure.js'
import { untilInSync, withProxiedCluster, type Proxied } from './proxied-cluster.js'
import type { RepairRun } from './repair-run.js'

const LINK_BYTES_PER_SECOND = 1_000_000

export async function bootstrap ({ quick, figures, targets }: RepairRun): Promise<void> {
  const records = quick ? 5_000 : 1_000_000
  await withProxiedCluster({ shards: quick ? 64 : 256, replicas: 2 }, async cluster => {
    const [replica, joiner, writer] = await Promise.all([
      cluster.add('holder'),
      cluster.add('joiner'),
      cluster.add('writer')
    ])
    await replica.open()
    const plainBytes = await replica.ask('fill', records)
    await writer.connect()
    const traffic = joiner.proxy.watch()
    await writer.ask('startWriting')
    const seconds = await secondsToJoin(joiner, records)
    const busyMs = await writer.ask('stopWriting')
    const answerBytes = traffic.bytes({ way: 'received', kind: 'answers' })
    await untilInSync([replica, joiner])
    await writer.ask('startWriting')
    await sleep(quick ? 500 : 10_000)
    const quietMs = await writer.ask('stopWriting')
    figures['bootstrap: records/s'] = records / seconds
    figures['bootstrap: bytes of answers / bytes of keys and values'] = answerBytes / plainBytes
    figures['bootstrap: p99 of a put meanwhile, ms'] = quantile(busyMs, 0.99)
    figures['bootstrap: p99 of a put afterwards, ms'] = quantile(quietMs, 0.99)
    const failed = [...busyMs, ...quietMs].filter(ms => ms === Infinity)
    targets.push(atMost('bootstrap: puts that failed', failed.length, 0))
  })
}

/** Only keys and values count as useful: versions, framing and all that comes twice do not. */
export async function narrowBootstrap ({ quick, figures, targets }: RepairRun): Promise<void> {
  const records = quick ? 5_000 : 250_000
  await withProxiedCluster({ replicas: 2 }, async cluster => {
    const [replica, joiner] = await Promise.all([cluster.add('holder'), cluster.add('joiner')])
    await replica.open()
    const plainBytes = await replica.ask('fill', records)
    joiner.proxy.link.slow({ latencyMs: 0, bytesPerSecond: LINK_BYTES_PER_SECOND })
    const traffic = joiner.proxy.watch()
    const seconds = await secondsToJoin(joiner, records)
    const linkBytes = seconds * LINK_BYTES_PER_SECOND
    figures['at 1 MB/s: seconds'] = seconds
    figures['at 1 MB/s: all bytes / the link'] = traffic.bytes({ way: 'received' }) / linkBytes
    targets.push(atLeast('at 1 MB/s: keys and values / the link', plainBytes / linkBytes, 0.8))
  })
}

/** @throws Error where the node is ready without all records */
async function secondsToJoin (joiner: Proxied, records: number): Promise<number> {
  const fromMs = performance.now()
  await joiner.open()
  const seconds = (performance.now() - fromMs) / 1000
  const { records: held } = await joiner.status()
  if (held < records) throw new Error(`the node is ready with ${held} of ${records} records`)
  return seconds
}
