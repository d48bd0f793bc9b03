/** A program with a node inside, which makes the calls that its test asks for (programs.ts). */
import { CHAOS_CACHE } from '../../../verification/chaos/cluster.js'
import { endWithSuite } from '../../../verification/chaos/suite-process.js'
import { openNode, WritesFailedError, type MillpondEvent, type NodeConfig,
  type WriteOptions } from '../../../index.js'
import { outcomeOf, type Outcome } from './outcome.js'

export interface ProgramOrders {
  readonly config: NodeConfig
  /** Whether it gives `onEvent`. */
  readonly listens: boolean
}

endWithSuite()
const { config, listens } = JSON.parse(process.argv[2] ?? '') as ProgramOrders
const events: MillpondEvent[] = []
const node = await openNode(config, listens ? { onEvent: event => void events.push(event) } : {})
const cache = node.cache(CHAOS_CACHE)

function each (
  keys: readonly string[],
  call: (key: string) => Promise<unknown>
): Promise<Outcome[]> {
  return Promise.all(keys.map(key => outcomeOf(call(key))))
}

const calls = {
  status: () => node.status(),
  events: () => events,
  get: (keys: readonly string[], timeoutMs: number) =>
    each(keys, key => cache.get(key, { timeoutMs })),
  increment: (keys: readonly string[], options: WriteOptions) =>
    each(keys, key => cache.increment(key, 'n', 1, options)),
  remove: (keys: readonly string[], tag: string, options: WriteOptions) =>
    each(keys, key => cache.removeFromSet(key, 'tags', tag, options)),
  delete: (keys: readonly string[], options: WriteOptions) =>
    each(keys, key => cache.delete(key, options)),
  /** A record that is not found begins at 0, as in most programs. */
  raisePrice: (keys: readonly string[], options: WriteOptions) =>
    each(
      keys,
      key => cache.update(key, old => ({ price: Number(old?.['price'] ?? 0) + 1 }), options)
    ),
  putUnawaited: (keys: readonly string[], options: WriteOptions) => {
    for (const key of keys) void cache.put(key, { price: 1 }, options)
  },
  /** @returns the failures that flush tells of; undefined where it resolves */
  flush: () =>
    cache.flush().then(() => undefined, (error: unknown) => {
      if (!(error instanceof WritesFailedError)) throw error
      return { failed: error.failed, codes: error.codes, keys: error.writes.map(({ key }) => key) }
    })
}
export type ProgramCalls = typeof calls

async function answer (id: number, name: keyof ProgramCalls, args: unknown[]): Promise<void> {
  process.send?.([id, await (calls[name] as (...args: unknown[]) => unknown)(...args)])
}

process.on('message', asked => void answer(...asked as Parameters<typeof answer>))
await node.whenReady()
process.send?.([0])
