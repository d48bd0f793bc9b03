/**
 * Compares the records of nodes with the model: no acknowledged write is lost, no stale version
 * wins, deleted records stay deleted, and nothing crosses from one cache or cluster into another.
 */
import type { Fields } from '../../engine/base/values.js'
import { purgedVersionOf } from '../../engine/garbage/floor.js'
import { Entry } from '../../engine/record/entry.js'
import { fieldsOf } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import type { Shard } from '../../engine/shard.js'
import { RecordTable } from '../../engine/table/record-table.js'
import { describe, type Model, type Op } from '../model.js'
import { undoAll } from '../mutants/mutant.js'
import { patch, type Undo } from '../patch.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { heldShardOf, heldShards } from './shard-contents.js'
import { shiftedId } from '../../engine/split/shifting.js'
import type { Topology } from '../../engine/topology/topology.js'

/**
 * Checks the final records of a cache against the model, including those that are missing, and
 * returns them.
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
 * Checks that every record on a node consists of writes to that record. This holds at any time.
 * @param passed the shard states that have passed already; this call adds to it
 */
export function checkOrigins (
  model: Model,
  place: string,
  machine: NodeMachine,
  cache: string,
  passed: Set<string>
): void {
  for (const shard of heldShards(machine.inside?.replicas.get(cache)?.replicator.shards)) {
    // The digest does not cover pending entries.
    const state = shard.pendingEntries > 0 ? null : `${place} ${shard.shard} ${shard.digest}`
    if (state !== null && passed.has(state)) continue
    for (const [key, head] of shard.index) {
      const problem = model.judge(place, key, fieldsOf(head), false)
      if (problem !== null) {
        throw new Violation('what is held was written there', `${machine.name}: ${problem}`)
      }
    }
    if (state !== null) passed.add(state)
  }
}

/**
 * Checks an acknowledged write (SPEC R8, K6). As many replicas as its write concern requires must
 * have it, on disk if it asks for that. A machine that has lost its data since the write was
 * submitted counts as well.
 */
export function checkAcknowledged (
  model: Model,
  op: Op,
  machines: readonly NodeMachine[],
  goneSince: (sinceMs: number) => ReadonlySet<string>
): void {
  if (op.concern === 'buffered') return
  const holding = new Set(
    machines.filter(machine => holds(model, op, machine, shows)).map(({ name }) => name)
  )
  for (const machine of goneSince(op.submittedMs)) holding.add(machine)
  // This comes last, because reading a state vector flushes the shard. It is only reached if the
  // run would otherwise fail.
  for (const machine of machines) {
    if (holding.size < op.needed && holds(model, op, machine, hasSuperseded)) holding.add(machine.name)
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

/** A field of a write as its replica logged it. */
interface Logged extends Pick<Entry, 'incarnation' | 'clock' | 'version' | 'stamp'> {
  readonly field: string
}

const LOGGED = new WeakMap<Op, Logged[]>()

/**
 * Records the dots of all fields that are live at their replica when they are logged, until it is
 * undone. An entry that has lost everywhere leaves no trace except its dot in the state vectors.
 */
export function watchLogging (model: Model): Undo {
  const note = ({ key, incarnation, clock, version, stamp, fields }: Entry): void => {
    for (const [field, value] of Object.entries(fields)) {
      const op = model.opOf(value)
      if (op?.key !== key) continue
      LOGGED.set(op, [...LOGGED.get(op) ?? [], { field, incarnation, clock, version, stamp }])
    }
  }
  return undoAll(
    patch(
      Entry.prototype,
      'setDot',
      original =>
        function (this: Entry, incarnation: number, clock: number): void {
          original.call(this, incarnation, clock)
          if (this.live) note(this)
        }
    ),
    patch(
      RecordTable.prototype,
      'assignDots',
      original =>
        function (this: RecordTable, id, incarnation, firstClock, logged): void {
          const { length } = logged
          original.call(this, id, incarnation, firstClock, logged)
          logged.slice(length).forEach(note)
        }
    )
  )
}

function holds (model: Model, op: Op, machine: NodeMachine, has: typeof shows): boolean {
  const cache = op.place.split('/')[1] ?? ''
  const replicator = machine.inside?.replicas.get(cache)?.replicator
  if (replicator === undefined) return false
  const at = replicator.topology.shardOf(op.key)
  const shard = heldShardOf(replicator.shards, op.key)
  if (shard === undefined) return false
  // The tombstone was purged, so all replicas had it.
  if ((op.fields ?? [undefined]).every(name => purgedVersionOf(shard.horizon, op.key, name) >= 0)) return true
  // A node that runs in memory has no disk to check.
  const asksDisk = op.concern !== 'buffered' && !machine.isInMemory
  const isOnDisk = asksDisk && [at, ...replicator.topology.ancestorsOf(at)]
    .some(number => machine.disk(cache).names(number, op.key))
  return (!asksDisk || isOnDisk) && has(model, op, shard, replicator.topology)
}

/** Whether the shard shows the write, or a later one. */
function shows (model: Model, op: Op, shard: Shard, _: Topology): boolean {
  for (const entry of entriesOf(shard.index.get(op.key))) {
    // A tombstone does not identify its write. The final check covers this case.
    if (entry.clears) return true
    for (const [field, value] of Object.entries(entry.fields)) {
      if (op.fields?.includes(field) === false) continue
      if ((model.opOf(value)?.order ?? -1) >= op.order) return true
    }
  }
  return false
}

/**
 * Whether the shard has merged the write, and it lost there to an entry with an equal or later
 * timestamp. A later write that may have been sent in its place counts too (SPEC K12). This happens
 * if the replica that took the write lacked that entry (SPEC T2, R27). The final check decides
 * whether the write was allowed to lose.
 */
function hasSuperseded (
  model: Model,
  op: Op,
  shard: Shard,
  { history, generations }: Topology
): boolean {
  // Shard merges shift incarnation ids, and the dot may have been recorded before any of them.
  const shifts = [0, ...history.split('').map((_, age) => {
    const since = (from: number) =>
      generations.shiftOf(generations.shardAfter(from, op.key), op.key)
    return since(age) - generations.shiftOf(shard.shard, op.key)
  })].filter(shift => shift >= 0)
  const entries = entriesOf(shard.index.get(op.key))
  return model.of(op.place, op.key)
    .flatMap(other => other.order >= op.order ? LOGGED.get(other) ?? [] : [])
    .flatMap(it => shifts.map(shift => ({ ...it, incarnation: shiftedId(it.incarnation, shift) })))
    .some(logged =>
      op.fields?.includes(logged.field) === true &&
      entries.some(entry => winsOver(entry, logged)) &&
      (shard.known.get(logged.incarnation) ?? 0) > logged.clock
    )
}

/** Compares the timestamps itself, because the comparisons of Entry may have a planted bug. */
function winsOver (entry: Entry, { field, incarnation, clock, version, stamp }: Logged): boolean {
  if (entry.incarnation === incarnation && entry.clock === clock) return false
  return entry.shape.has(field) && (entry.version - version || entry.stamp - stamp) >= 0
}
