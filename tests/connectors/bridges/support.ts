/** A node in this process with the caches `main` and `dead`, and bridges that run on it. */
import { isDeepStrictEqual } from 'node:util'
import type { ExecutionContext } from 'ava'
import { Bridge, type BridgeConfig } from '../../../connectors/index.js'
import { openNode, type Cache } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'

export async function recordsOf (cache: Cache) {
  const found = await Array.fromAsync(cache.scan(), ({ key, fields }) => [key, fields] as const)
  return Object.fromEntries(found)
}

/** Waits for the value, and shows the difference if it does not come. */
export async function becomes (
  t: ExecutionContext,
  read: () => unknown,
  expected: unknown,
  deadlineMs = 30_000
): Promise<void> {
  let last: unknown
  await waitFor(async () => isDeepStrictEqual(last = await read(), expected), '', deadlineMs)
    .catch((error: unknown) => t.log(error))
  t.deepEqual(last, expected)
}

export async function openBridgeNode (t: ExecutionContext) {
  const node = await openNode({
    cluster: 'shop',
    caches: { main: { shards: 4 }, dead: { shards: 1 } }
  })
  t.teardown(() => node.close())
  const start = (config: BridgeConfig) => {
    const [bridge, stopping] = [new Bridge(config), new AbortController()]
    bridge.on('retry', ({ error }: { error: Error }) => t.log(error.message))
      .on('warning', (text: string) => t.log(text))
    const ready = new Promise(resolve => bridge.once('ready', resolve))
    const ended = bridge.run(node, { signal: stopping.signal })
    ended.catch(() => {})
    const stop = (): Promise<void> => {
      stopping.abort()
      return ended
    }
    t.teardown(() => stop().catch(() => {}))
    return { bridge, ended, stop, ready: () => Promise.race([ready, ended]) }
  }
  const [main, dead] = [node.cache('main'), node.cache('dead')]
  const letters = async () => Object.values(await recordsOf(dead))
  return { main, dead, start, letters, records: () => recordsOf(main) }
}
