/**
 * A cluster of three installed nodes that is restarted one by one, and a
 * program that writes and consumes all the while.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import type { ExecutionContext } from 'ava'
import type * as Millpond from '../../index.js'
import { groupsThatDiffer } from '../../pubsub/protocol/status.js'
import { waitFor } from '../../verification/testing/support.js'
import { startInstalledNode, type InstalledNode } from './programs.js'
import { commandIn } from './tarball.js'

export const NAMES = ['a', 'b', 'c']
const KEYS = 200
/** Far above what a hand-over takes on a busy machine. */
const TIMEOUT_MS = 60_000

export class RollingCluster {
  readonly #t: ExecutionContext
  readonly #url: string
  readonly #folder: string
  readonly #installed: string
  readonly #running = new Map<string, InstalledNode>()
  /** Every process there has been. */
  readonly processes: InstalledNode[] = []

  /** @param installed the directory of an installation */
  constructor (t: ExecutionContext, url: string, folder: string, installed: string) {
    this.#t = t
    this.#url = url
    this.#folder = folder
    this.#installed = installed
  }

  async start (name: string): Promise<void> {
    const command = [...commandIn(this.#installed), 'node', '--nats', this.#url, '--cluster',
      'rolling', '--cache', 'offers', '--shards', '16', '--replicas', '2', '--name', name, '--data',
      name]
    const node = await startInstalledNode(this.#t, command, this.#folder)
    this.#running.set(name, node)
    this.processes.push(node)
  }

  async stop (name: string): Promise<void> {
    const node = this.#running.get(name)
    this.#t.is(await node?.end('SIGTERM'), 0, node?.log)
  }

  /** Yjs warns of its second copy in this process. No object of one copy meets the other. */
  async connect (): Promise<Millpond.MillpondClient> {
    const entry = pathToFileURL(join(this.#installed, 'node_modules/millpond/dist/index.js'))
    const { connect } = await import(entry.href) as typeof Millpond
    const client = await connect({ cluster: 'rolling', nats: { servers: this.#url } })
    this.#t.teardown(() => client.close())
    return client
  }
}

/** Waits until each placement group is ready at two nodes, and their roots are the same. */
export async function untilIdentical (client: Millpond.MillpondClient): Promise<void> {
  await waitFor(
    async () => {
      await sleep(100)
      const statuses = await Promise.all(NAMES.map(name => client.statusOf(name)))
      const caches = statuses.flatMap(({ caches: { offers } }) => offers ?? [])
      const phases = caches.flatMap(({ held }) => held.map(({ phase }) => phase))
      return phases.length === 32 && phases.every(phase => phase === 'ready') &&
        groupsThatDiffer(caches).length === 0
    },
    'identical replicas',
    TIMEOUT_MS
  )
}

/** Puts, deletes, counts and adds, and keeps what must be there and what a consumer was given. */
export class RollingLoad {
  readonly written = new Map<string, Millpond.Fields>()
  readonly consumed = new Map<string, Millpond.Fields>()
  /** Keys that the consumer was given in an older state than before. */
  readonly wentBack: string[] = []
  rounds = 0

  /** Runs beside `work`, and until the consumer has the last write. No call may fail. */
  async during (cache: Millpond.Cache, work: () => Promise<void>): Promise<void> {
    const [writing, reading] = [new AbortController(), new AbortController()]
    const consuming = this.#consume(cache, reading.signal)
    const written = Promise.all([work().finally(() => writing.abort()),
      this.#write(cache, writing.signal)])
    const heard = written.then(() =>
      waitFor(() => this.#isConsumed(), 'the consumer to have all writes', TIMEOUT_MS)
    ).finally(() => reading.abort())
    await Promise.all([heard, consuming])
  }

  /** So that writes meet the cluster as it is now. */
  async someRounds (): Promise<void> {
    const until = this.rounds + 20
    await waitFor(() => this.rounds >= until, 'further writes', TIMEOUT_MS)
  }

  #isConsumed (): boolean {
    return this.consumed.size === this.written.size &&
      [...this.written].every(([key, fields]) => isDeepStrictEqual(this.consumed.get(key), fields))
  }

  async #write (cache: Millpond.Cache, signal: AbortSignal): Promise<void> {
    const options = { ack: 'durable', timeoutMs: TIMEOUT_MS } as const
    while (!signal.aborted) {
      const round = this.rounds + 1
      const key = `k${round % KEYS}`
      const count = Number(this.written.get(key)?.['count'] ?? 0) + 1
      await Promise.all([
        cache.put(key, { round }, options),
        cache.increment(key, 'count', 1, { ...options, id: `round ${round}` }),
        cache.addToSet(key, 'tags', 'seen', options),
        // Each of these is written once, so no later write makes up for its loss.
        cache.put(`once${round}`, { round }, options),
        round % 3 === 0 && cache.delete(`once${round - 1}`, options)
      ])
      this.written.set(key, { round, count, tags: ['seen'] }).set(`once${round}`, { round })
      if (round % 3 === 0) this.written.delete(`once${round - 1}`)
      this.rounds = round
    }
  }

  async #consume (cache: Millpond.Cache, signal: AbortSignal): Promise<void> {
    for await (const batch of cache.consume({ group: 'rolling', signal })) {
      for (const { key, deleted, fields } of batch.changes) {
        if (Number(fields['round']) < Number(this.consumed.get(key)?.['round'])) {
          this.wentBack.push(key)
        }
        if (deleted) this.consumed.delete(key)
        else this.consumed.set(key, fields)
      }
      await batch.commit({ timeoutMs: TIMEOUT_MS })
    }
  }
}
