/**
 * What documents cost. Sizes are measured on three nodes in this process, where every message can
 * be counted. Times are measured through a client, NATS and two nodes with data directories.
 */
import * as Y from 'yjs'
import { MillpondProvider } from '../../connectors/yjs/index.js'
import { encodeEntry } from '../../engine/record/entry-codec.js'
import { entriesOf } from '../../engine/record/record.js'
import { createNetwork, openNode, type Cache } from '../../index.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/internals.js'
import type { Network } from '../../node/system.js'
import { readEntries } from '../../pubsub/client/key-reads.js'
import { inPlace, startCluster } from '../cluster.js'
import { atMost, median, short, table, targetsTable, type Target } from '../measure.js'
import { mix } from '../versus/workloads.js'

export interface DocumentsReport {
  readonly pass: boolean
  readonly targets: readonly Target[]
  readonly figures: { readonly [name: string]: number }
}

const FIELD = 'page'
const LARGE = 1_000_000

export async function runDocuments (quick: boolean): Promise<DocumentsReport> {
  const figures: Record<string, number> = {}
  const targets = await sizes(quick ? 600 : 100_000, figures)
  await times(quick ? 5 : 300, figures)
  return { pass: targets.every(({ pass }) => pass), targets, figures }
}

export function documentsTable ({ targets, figures }: DocumentsReport): string {
  const rows = Object.entries(figures).map(([name, value]) => [name, short(value)])
  return `${table(rows)}\n\n${targetsTable(targets)}`
}

/** Inserts a character at a random place, or deletes one in one of four edits. */
function type (doc: Y.Doc, n: number, within = Infinity): void {
  const text = doc.getText('text')
  const at = mix(n) % (Math.min(text.length, within) + 1)
  if (n % 4 === 3 && at < text.length) text.delete(at, 1)
  else text.insert(at, 'x')
}

const fill = (cache: Cache, key: string, length: number): Promise<unknown> =>
  cache.edit(key, FIELD, doc => doc.getText('text').insert(0, 'a'.repeat(length)))

async function sizes (edits: number, figures: Record<string, number>): Promise<Target[]> {
  const inner = createNetwork()
  /** The sizes of the messages with deltas from one replica to another. */
  const deltas: number[] = []
  const network: Network = {
    connect: (name, options) => {
      const transport = inner.connect(name, options)
      const publish = transport.publish.bind(transport)
      transport.publish = (subject, bytes, ...rest) => {
        if (subject.endsWith('.d.a.b')) deltas.push(bytes.length)
        return publish(subject, bytes, ...rest)
      }
      return transport
    }
  }
  const config = { cluster: 'bench', caches: { pages: { replicas: 3 } } }
  const nodes = await Promise.all(
    ['a', 'b', 'c'].map(name => openNode({ ...config, name }, { network }))
  )
  try {
    await Promise.all(nodes.map(node => node.whenReady()))
    const caches = nodes.map(node => node.cache('pages'))
    const first = caches[0] as Cache
    await fill(first, 'large', LARGE)
    deltas.length = 0
    const count = edits / 5
    for (let n = 0; n < count; n++) await first.edit('large', FIELD, doc => type(doc, n))
    const usual = median(deltas)
    figures['bytes replicated for an edit in 1 MB, mean with merges'] =
      deltas.reduce((sum, bytes) => sum + bytes) / count

    let [done, worst] = [0, 0]
    await Promise.all(caches.map(async cache => {
      while (done < edits) {
        const n = ++done
        // Yjs walks from the start to the place, which would take most of the run in a long text.
        await cache.edit('typed', FIELD, doc => type(doc, n, 1000))
        if (n % (edits / 20) === 0) worst = Math.max(worst, await storedShare(cache, 'typed'))
      }
    }))
    figures['stored / encodeStateAsUpdate, the worst of 20 samples'] = worst
    return [
      atMost('bytes replicated for an edit in 1 MB, median', usual, 200),
      atMost(
        `stored / encodeStateAsUpdate after ${edits} edits`,
        await storedShare(first, 'typed'),
        1.5
      )
    ]
  } finally {
    await Promise.all(nodes.map(node => node.close()))
  }
}

/** The entries of a record, as a store has them before compression. */
async function storedShare (cache: Cache, key: string): Promise<number> {
  const { readers } = consumerPartsOf.get(cache) as ConsumerParts
  const [head, loaded] = await Promise.all([readEntries(readers, key, {}),
    cache.getDocument(key, FIELD)])
  const stored = entriesOf(head).reduce((sum, entry) => sum + encodeEntry(entry).length, 0)
  return stored / Y.encodeStateAsUpdate(loaded?.doc as Y.Doc).length
}

function times (calls: number, figures: Record<string, number>): Promise<void> {
  return inPlace(async place => {
    const { cache } = await startCluster(place, [])
    const time = async (name: string, call: (n: number) => Promise<unknown>): Promise<void> => {
      const tookMs: number[] = []
      for (let n = 0; n < calls; n++) {
        const beganMs = performance.now()
        await call(n)
        tookMs.push(performance.now() - beganMs)
      }
      figures[`${name}, median ms`] = median(tookMs)
    }
    await time('put', n => cache.put('plain', { n }, { timeoutMs: 30_000 }))
    for (const [key, length] of [['1 kB', 1000], ['1 MB', LARGE]] as const) {
      await fill(cache, key, length)
      await time(`edit in ${key}`, n => cache.edit(key, FIELD, doc => type(doc, n)))
      await time(`get of ${key}`, () => cache.get(key))
      await time(`getDocument of ${key}`, () => cache.getDocument(key, FIELD))
      const [from, to] = [new Y.Doc(), new Y.Doc()]
      const providers = [from, to].map(doc => new MillpondProvider(cache, key, FIELD, doc))
      await Promise.all(providers.map(({ whenSynced }) => whenSynced))
      await time(`provider to provider in ${key}`, n => {
        type(from, n)
        return new Promise(resolve => to.once('update', resolve))
      })
      for (const provider of providers) provider.destroy()
    }
  })
}
