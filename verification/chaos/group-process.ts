/**
 * A consumer of a paced group or a member of the shared group (load-generator.ts), in a
 * process that may be killed at any time. It logs each change to a file before it commits, so that
 * its successors and the final check know what the group received.
 */
import { mkdir, open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Change } from '../../engine/changes.js'
import { MillpondError } from '../../engine/errors.js'
import { connect, type MillpondClient } from '../../node/client.js'
import type { ClientConfig } from '../../node/config.js'
import type { ConsumerEvent } from '../../pubsub/events.js'
import { regressionOf, type DeliveredState } from '../sim/oracle-fields.js'
import { isOfLoadGenerator } from './load-workloads.js'
import { endWithSuite } from './suite-process.js'
import { line, lineOf } from './oracle-deliveries.js'
import type { NatsAccess } from './network-nats.js'

export interface GroupConfig {
  readonly name: string
  readonly group: string
  readonly cluster: string
  readonly cache: string
  readonly servers: readonly string[]
  readonly access: NatsAccess
  /** The delivery log of the group, with one change per line. */
  readonly file: string
  readonly ratePerSecond: number
}

export interface MemberConfig extends Omit<GroupConfig, 'ratePerSecond'> {
  /** How long it works on a batch before logging it as a MemberBatch line. */
  readonly workMs: number
}

export interface MemberBatch {
  /** By the wall clock of this machine. */
  readonly writtenMs: number
  readonly resets: readonly number[]
  readonly changes: readonly Change[]
}

/** A message of the consumer to the suite. */
export interface GroupMessage {
  /** A message for each violation. */
  readonly problems?: readonly string[]
  /** Shards that may have changes for the group. */
  readonly behind?: number
  /** The member's name at its coordinator. */
  readonly seatedAs?: string
}

const REPORT_MS = 500

function send (message: GroupMessage, then: () => void = () => {}): void {
  process.send?.(message, then)
}

async function consume (config: GroupConfig): Promise<void> {
  const { name, group, cluster, cache, servers, access, file, ratePerSecond } = config
  const client = await connected({ cluster, name, nats: { servers: [...servers], ...access } })
  await mkdir(dirname(file), { recursive: true })
  const out = await open(file, 'a')
  // The previous consumer may have been killed in the middle of a line.
  await out.write(`\n${line(`begin ${name}`)}`)
  const checkOrder = watchOrder()
  setInterval(() => send({ behind: client.consumers[0]?.dirtyShards ?? 0 }), REPORT_MS)
  for await (const batch of client.cache(cache).consume({ group, ratePerSecond })) {
    const changes = batch.changes.filter(({ key }) => isOfLoadGenerator(key))
    const problems = checkOrder(changes, batch.resets)
    if (problems.length > 0) send({ problems })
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
      // the next consumer receives the batch again
      if (!(error instanceof MillpondError)) throw error
    }
  }
}

async function share (config: MemberConfig): Promise<void> {
  const { name, group, cluster, cache, servers, access, file, workMs } = config
  const checkOrder = watchOrder()
  const client = await connected(
    { cluster, name, nats: { servers: [...servers], ...access } },
    event => {
      // A shard that is assigned again is read from the group's cursor, and may then deliver older
      // states.
      checkOrder([], event.lost.shards)
      send({ seatedAs: event.member })
    }
  )
  const out = await open(file, 'a')
  for await (const batch of client.cache(cache).consume({ group })) {
    const changes = batch.changes.filter(({ key }) => isOfLoadGenerator(key))
    const problems = checkOrder(changes, batch.resets)
    if (problems.length > 0) send({ problems })
    await sleep(workMs)
    const done: MemberBatch = { writtenMs: Date.now(), resets: batch.resets, changes }
    await out.appendFile(`${JSON.stringify(done)}\n`)
    await batch.commit().catch((error: unknown) => {
      if (!(error instanceof MillpondError)) throw error // the next commit covers it
    })
  }
}

/** Retries the connection, because all nodes may be down right now. */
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
          send({ problems: [`a handler of a consumer threw: ${String(event.error)}`] })
        }
      })
    } catch (error) {
      if (!(error instanceof MillpondError && error.retryable)) throw error
    }
  }
}

/**
 * Detects records that go back in time. One consumer must never receive an older version of a key.
 */
function watchOrder (): (changes: readonly Change[], resets: readonly number[]) => string[] {
  const shown = new Map<string, DeliveredState & { readonly shard: number }>()
  return (changes, resets) => {
    for (const shard of resets) {
      for (const [key, known] of shown) if (known.shard === shard) shown.delete(key)
    }
    return changes.flatMap(change => {
      const { key, shard, version, fields } = change
      const before = shown.get(key)
      shown.set(key, { shard, version, fields })
      const back = before === undefined ? null : regressionOf(key, before, change)
      return back === null ? [] : [`a consumer received ${key} in ${back}`]
    })
  }
}

endWithSuite()
const given = JSON.parse(process.argv[2] ?? '') as GroupConfig | MemberConfig
await ('workMs' in given ? share(given) : consume(given)).catch((error: unknown) => {
  // Another consumer resumes from the last commit. Any status other than 0 counts as a crash.
  if (error instanceof MillpondError && error.retryable) process.exit(0)
  send({ problems: [`a consumer ended: ${String(error)}`] }, () => process.exit(0))
})
