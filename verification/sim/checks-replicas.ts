/**
 * Compares the contents of replicas with the model and with each other. No acknowledged write is
 * lost, no stale version wins, deleted records stay deleted, and nothing crosses from one cache or
 * cluster into another. The monitor calls these checks during a run, and the runner calls them at
 * its end.
 */
import { isDeepStrictEqual } from 'node:util'
import { meet } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import { Entry } from '../../engine/record/entry.js'
import { fieldsOf, hasExpired } from '../../engine/record/reading.js'
import { RecordTable } from '../../engine/record/record-table.js'
import { entriesOf } from '../../engine/record/record.js'
import { scrubResident } from '../../engine/scrub-pass.js'
import { bucketsFor, differingBuckets, ShardChecksums, type ChecksumParams,
  type Sums } from '../../engine/scrub.js'
import type { Shard } from '../../engine/shard.js'
import { shiftedId } from '../../engine/split.js'
import { finish } from '../../engine/time-slices.js'
import { NO_HORIZON, purgedVersionOf } from '../../engine/tombstones/horizon.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { CacheReplica } from '../../node/replica/cache-replica.js'
import { isInSync } from '../../replication/membership/phases.js'
import { notAtRest } from './checks-per-step.js'
import { Violation } from './findings.js'
import { heldShard, heldShardOf, heldShards, isEverywhere, replicasOf,
  type HeldRecord } from './inspection.js'
import { kindOfKey } from './oracle-fields.js'
import { describe, type Model, type Op } from './oracle-registers.js'
import { patch, undoAll, type Undo } from './patch.js'
import type { Environment, Host } from './world-interfaces.js'
import type { NodeMachine } from './world-machines.js'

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
    const problem = model.check(place, key, records.get(key), true)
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
      const problem = model.check(place, key, fieldsOf(head), false)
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
    if (holding.size < op.needed && holds(model, op, machine, hasSuperseded)) {
      holding.add(machine.name)
    }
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
  if ((op.fields ?? [undefined]).every(name => purgedVersionOf(shard.horizon, op.key, name) >= 0)) {
    return true
  }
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

/*
 * Replicas agree (SPEC E2). The owners of a placement group hold it in the phase `ready`, and no
 * other node holds it. All replicas have seen the same entries and have the same records. If none
 * has purged a tombstone, they also have the same canonical bytes. Once the world is healed, this
 * check is repeated until it passes or time is up.
 */

const NOTHING = new Uint8Array(0)

interface NamedReplica {
  readonly name: string
  readonly replica: CacheReplica
}

/** The reason why a cluster has not converged yet, or null. */
export function notConverged (machines: readonly NodeMachine[], cache: string): string | null {
  const replicas: NamedReplica[] = []
  for (const machine of machines) {
    const replica = machine.inside?.replicas.get(cache)
    if (!machine.up || replica === undefined) return `${machine.name} is not up`
    if (machine.inside?.membership.members.size !== machines.length - 1) {
      return `${machine.name} sees ${machine.inside?.membership.members.size} of ${
        machines.length - 1
      } other members`
    }
    const busy = notAtRest(machine.name, machine.inside)
    if (busy !== null) return busy
    replicas.push({ name: machine.nodeName, replica })
  }
  const [first] = replicas
  if (first === undefined) return null
  const { shape, topology } = first.replica.replicator
  for (const { name, replica: { replicator, splits } } of replicas) {
    if (replicator.shape.shards !== shape.shards) {
      return `${name} has other shards than ${first.name}`
    }
    const { parentsLeft } = splits.progress
    if (parentsLeft > 0) return `${name} has ${parentsLeft} parents left to split`
  }
  for (const group of topology.allGroups()) {
    const owners = first.replica.replicator.held.owners(group)
    if (owners.length !== Math.min(shape.replicas, replicas.length)) {
      return `${first.name} sees owners ${owners.join(', ')} of group ${group}`
    }
    for (const { name, replica: { replicator } } of replicas) {
      if (replicator.held.owners(group).join() !== owners.join()) {
        return `${name} sees other owners of group ${group} than ${first.name}`
      }
      if (replicator.shape.replicas !== shape.replicas) {
        return `${name} goes by another number of replicas than ${first.name}`
      }
      const phase = replicator.held.phase(group)
      if (phase !== (owners.includes(name) ? 'ready' : undefined)) {
        return `${name} has group ${group} as ${phase ?? 'not held'}, owners are ${
          owners.join(', ')
        }`
      }
    }
    const difference = differenceBetween(
      replicas.filter(({ name }) => owners.includes(name)),
      group
    )
    if (difference !== null) return difference
  }
  return null
}

function differenceBetween (replicas: readonly NamedReplica[], group: number): string | null {
  const [first, ...others] = replicas
  if (first === undefined) return null
  const { shards } = first.replica.replicator
  for (const { name, replica: { replicator } } of others) {
    for (const shard of shards.topology.shardsOf(group)) {
      if (shards.digest(shard) !== replicator.shards.digest(shard)) {
        return `shard ${shard} differs between ${first.name} and ${name}`
      }
      // Compare the contents too: digests that leave something out would still be equal.
      if (!sameContents(heldShard(shards, shard), heldShard(replicator.shards, shard))) {
        return `shard ${shard} has different contents on ${first.name} and ${name}`
      }
    }
    if (shards.cursorRoot(group) !== replicator.shards.cursorRoot(group)) {
      return `committed cursors of group ${group} differ between ${first.name} and ${name}`
    }
  }
  return null
}

/** A shard that nothing was written to is the same as none. */
function bytesOf (shard: Shard | undefined): Uint8Array {
  return shard === undefined || shard.stateVector.size === 0 ? NOTHING : shard.encode()
}

/**
 * Replicas that have purged nothing must hold the same bytes. Others may differ in tombstones, but
 * must agree on every record.
 */
function sameContents (a: Shard | undefined, b: Shard | undefined): boolean {
  if (Buffer.compare(bytesOf(a), bytesOf(b)) === 0) return true
  if (a === undefined || b === undefined || a.horizon.below.size + b.horizon.below.size === 0) {
    return false
  }
  const keys = new Set([...a.index.keys(), ...b.index.keys()])
  return [...keys].every(key => isDeepStrictEqual(recordAt(a, key), recordAt(b, key)))
}

/**
 * Expired fields count as present until they are unset, because whether they read as absent depends
 * on the clock of the machine.
 */
function recordAt (shard: Shard, key: string): Fields | undefined {
  const head = shard.index.get(key)
  return head === undefined ? undefined : fieldsOf(head)
}

function describeDifference (a: Shard, b: Shard): string {
  for (const key of new Set([...a.index.keys(), ...b.index.keys()])) {
    const [mine, theirs] = [entriesAt(a, key), entriesAt(b, key)]
    if (mine !== theirs && !isDeepStrictEqual(recordAt(a, key), recordAt(b, key))) {
      return `${key} is ${mine} on one and ${theirs} on the other; horizons ` +
        `${a.horizon.newest} and ` +
        `${b.horizon.newest}`
    }
  }
  return 'the same records in other bytes'
}

function entriesAt (shard: Shard, key: string): string {
  const head = shard.index.get(key)
  if (head === undefined) return 'nothing'
  return entriesOf(head).map(entry =>
    `${entry.incarnation}:${entry.clock} of ${entry.version}/${entry.stamp}${
      entry.clears ? ' clears' : ''
    } ${JSON.stringify(entry.fields)}${
      entry.extra === null ? '' : ` ${JSON.stringify(entry.extra)}`
    }`
  ).join(' + ')
}

/**
 * Checks that equal digests mean equal state, at any time and between any two nodes that have
 * joined. A node that is still loading is skipped: it may be between two blocks of a snapshot, but
 * it serves nothing and announces no digest.
 * @param passed the pairs that have passed already; this call adds to it
 */
export function checkEqualDigests (
  machines: readonly NodeMachine[],
  place: string,
  cache: string,
  passed: Set<string>
): void {
  const seen = new Map<string, { readonly name: string, readonly shard: Shard }>()
  for (const { name, inside, node } of machines) {
    if (node === undefined) continue
    for (const shard of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      // Asking for its digest would flush the shard, and a checker must change nothing.
      if (shard.pendingEntries > 0) continue
      const id = `${shard.shard} ${shard.digest}`
      const other = seen.get(id)
      if (other === undefined) {
        seen.set(id, { name, shard })
        continue
      }
      const pair = `${place} ${id} ${other.name} ${name}`
      if (passed.has(pair)) continue
      if (!sameContents(other.shard, shard)) {
        throw new Violation(
          'equal digests mean equal state',
          `shard ${shard.shard} of ${cache} has one digest and different contents on ` +
            `${other.name} and ${name}: ${describeDifference(other.shard, shard)}`
        )
      }
      passed.add(pair)
    }
  }
}

/*
 * Expired fields read as absent on every replica at any time, judged by the cluster time of the
 * replica's node (SPEC E23, T3). Once the world is healed they are also unset, so that consumers
 * learn of the expiry (C10).
 */

/** Fields that expire later than this are not waited for. */
const SOON_UNITS = 60_000_000

export function checkExpired (
  model: Model,
  place: string,
  { inside, name }: NodeMachine,
  cache: string
): void {
  const shards = inside?.replicas.get(cache)?.replicator.shards
  if (inside === undefined || shards === undefined) return
  const now = inside.membership.time.nowMs()
  for (const key of model.fields.keys(place)) {
    if (kindOfKey(key) !== 'dated') continue
    const ops = model.fields.of<'dated'>(place, key)
    if (!ops.some(({ body }) => body.expiresMs !== undefined && body.expiresMs <= now)) continue
    const fields = heldShardOf(shards, key)?.get(key) ?? {}
    for (const [field, value] of Object.entries(fields)) {
      const source = ops.find(({ body }) => body.sets[field] === value)
      // In the millisecond in which a field expires, it may read as present or as absent.
      if (source?.body.expiresMs !== undefined && source.body.expiresMs <= now - 1) {
        throw new Violation(
          'what has expired reads as absent',
          `${name}: ${key}.${field} ended ${
            (now - source.body.expiresMs).toFixed(1)
          } ms ago and reads as ${JSON.stringify(value)}`
        )
      }
    }
  }
}

/**
 * Describes a record with fields that have expired, or soon will, and are not unset yet. Returns
 * null if there is none.
 */
export function notYetUnset (machines: readonly NodeMachine[], cache: string): string | null {
  for (const { inside, name } of machines) {
    for (const shard of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      for (const [key, head] of shard.index) {
        const entry = entriesOf(head).find(each =>
          each.shape.set > 0 && hasExpired(each, shard.now + SOON_UNITS)
        )
        if (entry !== undefined) {
          return `${key} on ${name}: ${
            entry.shape.names.join(', ')
          } ends at ${entry.extra?.expires}, it is ${shard.now}`
        }
      }
    }
  }
  return null
}

/*
 * A node that reports ready has all data of each placement group that it should hold (SPEC R24). It
 * has finished fetching, and has each record that was on every replica and was never deleted.
 */

const READY_INVARIANT = 'a node that is ready has all that it should hold'

export function checkReady (world: Environment, machine: NodeMachine): void {
  const { inside, nodeName, cluster, name } = machine
  for (const [cache, { replicator }] of inside?.replicas ?? []) {
    const { held, shards, topology } = replicator
    for (const group of held.all) {
      if (!held.owners(group).includes(nodeName) || isInSync(held.phase(group))) continue
      world.fail(
        READY_INVARIANT,
        `${name} said so while group ${group} is ${held.phase(group) ?? 'dropped'}`
      )
    }
    for (const op of world.model.kept(`${cluster}/${cache}`)) {
      const shard = topology.shardOf(op.key)
      const isOwner = held.owners(topology.groupOf(shard)).includes(nodeName)
      if (!isOwner || heldShardOf(shards, op.key)?.get(op.key) !== undefined) continue
      if (!world.model.isGuaranteed(op) || world.mayHaveStartedEmpty(cluster, cache, op)) continue
      world.fail(
        READY_INVARIANT,
        `${name} said so and lacks ${op.key}: ${describe(op)}`
      )
    }
  }
}

/**
 * Checks a node that has just fetched a placement group. It must have what all other replicas have
 * known for a while (SPEC R20): the permanent records, and the deletes that ended an epoch.
 * @returns a description of the first record that it lacks
 */
export function missingAfterFetch (
  world: Environment,
  host: Host,
  cache: string,
  group: number
): string | undefined {
  const { inside, cluster, name } = host
  const replicator = inside?.replicas.get(cache)?.replicator
  if (replicator === undefined) return undefined
  const { topology, shards } = replicator
  const place = `${cluster}/${cache}`
  const others = world.hostsOf(cluster).filter(other => other !== host)
  const isKnown = (replica: HeldRecord): boolean => replica.isKnown
  // A node that started a new cluster knows nothing of the old one until that returns and the two
  // merge.
  const { newClusterSinceMs = 0 } = host
  const kept = world.model.kept(place).filter(({ ackedMs = 0 }) => ackedMs >= newClusterSinceMs)
  const keys = [...kept.map(({ key }) => key),
    ...newClusterSinceMs > 0 ? [] : world.model.fields.ended(place)]
  for (const key of keys) {
    const shard = topology.shardOf(key)
    // A tombstone that was purged here may still exist elsewhere, and that is not missing data.
    if (topology.groupOf(shard) !== group || shards.horizon(shard) !== NO_HORIZON) continue
    if (replicasOf([host], cache, key).every(isKnown)) continue
    if (!isEverywhere(replicasOf(others, cache, key), isKnown)) continue
    return `${name} fetched group ${group} of ${place} without ${key}`
  }
  return undefined
}

/**
 * Checks a completed fetch by batch numbers, in a world where every message arrives and is
 * answered: the node lacks no batch that it knows another replica to have published.
 * @param wasLeaving whether the group was in sync all along, in which case batches may be waiting
 *   for a cold shard
 */
export function checkPublishedBatches (
  world: Environment,
  { inside, cluster, name }: Host,
  cache: string,
  group: number,
  wasLeaving = false
): void {
  const replicator = inside?.replicas.get(cache)?.replicator
  for (const { id, incarnation, caches } of inside?.membership.members.values() ?? []) {
    if (replicator === undefined || caches[cache]?.held.has(group) !== true) continue
    const { state } = replicator.inbox.missing(id, incarnation, group)
    if (state === 'none') continue
    if (wasLeaving && replicator.inbox.applied(id, incarnation, group) !== undefined) continue
    world.fail(
      'a placement group is ready once it has all',
      `${name} may lack what ${id} published of group ${group} of ${cluster}/${cache}`
    )
  }
}

/*
 * The scrub raises no false alarm (SPEC R37). In every world, even if its nodes do not scrub, pairs
 * of replicas are checksummed as the scrub does it, at the cut that both share. They may have seen
 * different writes and purged different tombstones.
 */

export const NO_FALSE_ALARM = 'replicas that are not damaged have the same sums'

/** @param passed the pairs that have passed already; this call adds to it */
export function checkSums (
  machines: readonly NodeMachine[],
  place: string,
  cache: string,
  passed: Set<string>
): void {
  const last = new Map<number, { readonly name: string, readonly found: Shard }>()
  for (const { name, inside, node } of machines) {
    if (node === undefined) continue
    for (const found of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      // A pass would flush the shard, and a checker must change nothing.
      if (found.pendingEntries > 0) continue
      const other = last.get(found.shard)
      last.set(found.shard, { name, found })
      if (other === undefined) continue
      const pair = `sums ${place} ${found.shard} ${other.name} ${name} ${other.found.digest} ` +
        found.digest
      if (!passed.has(pair) && sumsDiffer(other.found, found)) {
        throw new Violation(
          NO_FALSE_ALARM,
          `shard ${found.shard} of ${cache} on ${other.name} and ${name}`
        )
      }
      passed.add(pair)
    }
  }
}

export function sumsDiffer (a: Shard, b: Shard): boolean {
  const buckets = bucketsFor(a.liveEntries, a.limits)
  const terms = { cut: meet(a.known, b.known), buckets, leftOut: new Set<number>() }
  const [ofA, ofB] = [sumsOf(a, terms), sumsOf(b, terms)]
  return ofA !== null && ofB !== null && differingBuckets(ofA, ofB).length > 0
}

function sumsOf (found: Shard, terms: ChecksumParams): Sums | null {
  const tally = new ShardChecksums(terms, found.limits)
  return finish(scrubResident(found, terms.cut, tally.take)) ? tally.sums : null
}
