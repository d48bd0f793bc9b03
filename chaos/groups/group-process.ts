/**
 * A consumer of a group (groups.ts) or a member of one (members.ts), in a process that may be
 * killed at any time. It writes down each change before it commits, so that its successors and the
 * verdict know what the group was shown.
 */
import { mkdir, open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Change } from '../../engine/changes.js'
import { MillpondError } from '../../engine/errors.js'
import { connect, type MillpondClient } from '../../node/client.js'
import type { ClientConfig } from '../../node/config.js'
import type { ConsumerEvent } from '../../pubsub/events.js'
import { goneBack, type Shown } from '../../sim/judges/going-back.js'
import { isOfCrew } from '../crew/chapter.js'
import { endWithSuite } from '../end-with-suite.js'
import { line, lineOf } from '../work/shown.js'
import type { NatsAccess } from '../network/logins.js'

export interface GroupOrders {
  readonly name: string
  readonly group: string
  readonly cluster: string
  readonly cache: string
  readonly servers: readonly string[]
  readonly access: NatsAccess
  /** The changes that the group was shown, a line each. */
  readonly file: string
  readonly ratePerSecond: number
}

export interface MemberOrders extends Omit<GroupOrders, 'ratePerSecond'> {
  /** So long it works on a batch before it writes that down, as a MemberBatch on a line. */
  readonly workMs: number
}

export interface MemberBatch {
  /** By the wall clock of this machine. */
  readonly writtenMs: number
  readonly resets: readonly number[]
  readonly changes: readonly Change[]
}

/** A message of the consumer to the suite. */
export interface GroupNews {
  /** Mistakes, in words. */
  readonly problems?: readonly string[]
  /** Shards that may have changes for the group. */
  readonly behind?: number
  /** The name that a member has at its coordinator. */
  readonly seatedAs?: string
}

const TOLD_MS = 500

function tell (news: GroupNews, then: () => void = () => {}): void {
  process.send?.(news, then)
}

async function consume (orders: GroupOrders): Promise<void> {
  const { name, group, cluster, cache, servers, access, file, ratePerSecond } = orders
  const client = await connected({ cluster, name, nats: { servers: [...servers], ...access } })
  await mkdir(dirname(file), { recursive: true })
  const out = await open(file, 'a')
  // The last consumer may have been killed within a line.
  await out.write(`\n${line(`begin ${name}`)}`)
  const look = watchOrder()
  setInterval(() => tell({ behind: client.consumers[0]?.dirtyShards ?? 0 }), TOLD_MS)
  for await (const batch of client.cache(cache).consume({ group, ratePerSecond })) {
    const changes = batch.changes.filter(({ key }) => isOfCrew(key))
    const problems = look(changes, batch.resets)
    if (problems.length > 0) tell({ problems })
    await out.write(
      [
        ...batch.resets.map(shard => line(`reset ${shard}`)),
        ...changes.map(lineOf),
        line('committing')
      ].join('')
    )
    try {
      await batch.commit()
      await out.write(line('commit'))
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error // shown again to the next one
    }
  }
}

async function share (orders: MemberOrders): Promise<void> {
  const { name, group, cluster, cache, servers, access, file, workMs } = orders
  const look = watchOrder()
  const client = await connected(
    { cluster, name, nats: { servers: [...servers], ...access } },
    event => {
      // A shard that comes back is read from the group's cursor: it may show older states then.
      look([], event.lost.shards)
      tell({ seatedAs: event.member })
    }
  )
  const out = await open(file, 'a')
  for await (const batch of client.cache(cache).consume({ group })) {
    const changes = batch.changes.filter(({ key }) => isOfCrew(key))
    const problems = look(changes, batch.resets)
    if (problems.length > 0) tell({ problems })
    await sleep(workMs)
    const done: MemberBatch = { writtenMs: Date.now(), resets: batch.resets, changes }
    await out.appendFile(`${JSON.stringify(done)}\n`)
    await batch.commit().catch((error: unknown) => {
      if (!(error instanceof MillpondError)) throw error // the next commit covers it
    })
  }
}

/** All nodes may be away just now. */
async function connected (
  config: ClientConfig,
  onAssigned?: (event: Extract<ConsumerEvent, { type: 'consumer-assigned' }>) => void
): Promise<MillpondClient> {
  for (;;) {
    try {
      return await connect(config, {
        onEvent (event) {
          if (event.type === 'consumer-assigned') onAssigned?.(event)
          if (event.type !== 'handler-failed') return
          tell({ problems: [`a handler of a consumer threw: ${String(event.error)}`] })
        }
      })
    } catch (error) {
      if (!(error instanceof MillpondError && error.retryable)) throw error
    }
  }
}

/** Finds records that go back: within one life a key is never shown in an older version. */
function watchOrder (): (changes: readonly Change[], resets: readonly number[]) => string[] {
  const shown = new Map<string, Shown & { readonly shard: number }>()
  return (changes, resets) => {
    for (const shard of resets) {
      for (const [key, known] of shown) if (known.shard === shard) shown.delete(key)
    }
    return changes.flatMap(change => {
      const { key, shard, version, fields } = change
      const before = shown.get(key)
      shown.set(key, { shard, version, fields })
      const back = before === undefined ? null : goneBack(key, before, change)
      return back === null ? [] : [`a consumer received ${key} in ${back}`]
    })
  }
}

endWithSuite()
const given = JSON.parse(process.argv[2] ?? '') as GroupOrders | MemberOrders
await ('workMs' in given ? share(given) : consume(given)).catch((error: unknown) => {
  // Another one goes on from what was committed. Any other status than 0 is a crash.
  if (error instanceof MillpondError && error.retryable) process.exit(0)
  tell({ problems: [`a consumer ended: ${String(error)}`] }, () => process.exit(0))
})
