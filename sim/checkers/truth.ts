/**
 * Compares the records of nodes with the model: no acknowledged write is lost, no stale version
 * wins, deleted records stay deleted, and nothing crosses from one cache or cluster into another.
 */
import type { Fields } from '../../engine/base/values.js'
import { graveOf } from '../../engine/garbage/floor.js'
import { fieldsOf } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import { demandOf } from '../../replication/deltas/write-concern.js'
import { describe, type Model, type Op } from '../model.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { heldShard, heldShards } from './shard-contents.js'

/**
 * Judges every record that a node holds of a cache. `final` also asks whether records are missing.
 */
export function finalRecords (
  model: Model,
  place: string,
  machines: readonly NodeMachine[],
  cache: string
): Map<string, Fields> {
  const records = new Map<string, Fields>()
  const tombstones = new Set<string>()
  for (const { inside } of machines) {
    const replicator = inside?.replicas.get(cache)?.replicator
    for (const shard of heldShards(replicator?.shards)) {
      for (const [key, head] of shard.index) {
        const fields = fieldsOf(head)
        if (fields === undefined) tombstones.add(key)
        else records.set(key, fields)
      }
    }
  }
  for (const key of new Set([...model.keys(place), ...records.keys(), ...tombstones])) {
    const problem = model.judge(place, key, records.get(key), true)
    if (problem !== null) {
      throw new Violation('no acknowledged write is lost and no stale one wins', problem)
    }
  }
  return records
}

/**
 * At any time, every record that a node holds is made of writes to it.
 * @param right the states that need no further look, to which it adds
 */
export function checkOrigins (
  model: Model,
  place: string,
  machine: NodeMachine,
  cache: string,
  right: Set<string>
): void {
  for (const shard of heldShards(machine.inside?.replicas.get(cache)?.replicator.shards)) {
    // The digest knows nothing of what is pending.
    const state = shard.pendingEntries > 0 ? null : `${place} ${shard.shard} ${shard.digest}`
    if (state !== null && right.has(state)) continue
    for (const [key, head] of shard.index) {
      const problem = model.judge(place, key, fieldsOf(head), false)
      if (problem !== null) {
        throw new Violation('what is held was written there', `${machine.name}: ${problem}`)
      }
    }
    if (state !== null) right.add(state)
  }
}

/**
 * SPEC R8, K6: a write that is reported done is held by as many replicas as its write concern says,
 * and by their disks if it asks for them, or they had it and crashed since.
 */
export function checkAcknowledged (
  model: Model,
  op: Op,
  machines: readonly NodeMachine[],
  goneSince: (sinceMs: number) => ReadonlySet<string>
): void {
  const { isDurable } = demandOf(op.concern, op.needed)
  if (op.needed < 2 && !isDurable) return
  const holding = new Set(
    machines.filter(machine => holds(model, op, machine)).map(({ name }) => name)
  )
  for (const machine of goneSince(op.submittedMs)) holding.add(machine)
  if (holding.size < op.needed && !isDurable) {
    for (const name of beatenAt(op, machines)) holding.add(name)
  }
  if (holding.size < op.needed) {
    throw new Violation(
      'an acknowledged write is held by as many replicas as it says',
      `${describe(op)} of ${op.place} ${op.key} is held by ${
        [...holding].join(', ') || 'no node'
      }, ${op.needed} were promised`
    )
  }
}

/**
 * The machines that have merged a write which lost there. Its holder may have lacked an earlier
 * write that is dated later, and then the write lives only at that holder (SPEC T2).
 */
function beatenAt (op: Op, machines: readonly NodeMachine[]): string[] {
  const cache = op.place.split('/')[1] ?? ''
  const held = machines.flatMap(({ name, inside }) => {
    const replicator = inside?.replicas.get(cache)?.replicator
    const shard = replicator && heldShard(replicator.shards, replicator.topology.shardOf(op.key))
    return shard === undefined ? [] : [{ name, shard }]
  })
  const written = held.flatMap(({ shard }) => entriesOf(shard.index.get(op.key)))
    .find(({ fields, incarnation }) =>
      incarnation !== 0 && Object.values(fields).includes(op.value)
    )
  if (written === undefined) return []
  // Asking for the state vector flushes the shard; the run would end here otherwise.
  return held.filter(({ shard }) => (shard.known.get(written.incarnation) ?? 0) > written.clock)
    .map(({ name }) => name)
}

function holds (model: Model, op: Op, machine: NodeMachine): boolean {
  const cache = op.place.split('/')[1] ?? ''
  const replicator = machine.inside?.replicas.get(cache)?.replicator
  if (replicator === undefined) return false
  const at = replicator.topology.shardOf(op.key)
  const shard = heldShard(replicator.shards, at)
  const names = op.fields ?? [undefined]
  // A tombstone was dropped, so all replicas had it.
  if (shard !== undefined && names.every(name => graveOf(shard.floor, op.key, name) >= 0)) {
    return true
  }
  // In memory a node has nothing more durable.
  const asksDisk = demandOf(op.concern, op.needed).isDurable && !machine.isInMemory
  if (asksDisk && !machine.disk(cache).names(at, op.key)) return false
  const head = shard?.index.get(op.key)
  for (let entry = head ?? null; entry !== null; entry = entry.next) {
    // A delete does not tell which write it was; the final check finds out.
    if (entry.clears) return true
    for (const [field, value] of Object.entries(entry.fields)) {
      if (op.fields?.includes(field) === false) continue
      if ((model.opOf(value)?.order ?? -1) >= op.order) return true
    }
  }
  return false
}
