/**
 * The last fault of a world that scrubs: one bit of a value is flipped at one replica, in memory
 * and perhaps in its store (SPEC R38). It is injected when the world is at rest, because no other
 * check would tolerate a value that was never written.
 *
 * - With three or more replicas, the damaged one reports it and is repaired. It is then killed and
 *   restarted, to show that the repair is durable.
 * - With two replicas, both report it and neither changes. The bit is then flipped back.
 */
import { isDeepStrictEqual } from 'node:util'
import { decodeEntry, encodeEntry } from '../../engine/record/entry-codec.js'
import { cloneEntry, type Entry } from '../../engine/record/entry.js'
import { fieldsOf } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import type { Shard } from '../../engine/shard.js'
import type { Replicator } from '../../replication/replicator.js'
import { Violation } from './findings.js'
import { forgetContents, heldShard, heldShards } from './inspection.js'
import { patch } from './patch.js'
import type { Plan } from './plan.js'
import type { NodeMachine } from './world-machines.js'
import type { World } from './world.js'

/* Damage that neither a checksum nor a state vector reveals. */

/** The encoded values of an entry, with the last bit flipped. */
function flipped ({ shape, bytes }: Entry) {
  const last = String.fromCharCode(bytes.charCodeAt(bytes.length - 1) ^ 1)
  return { shape, bytes: bytes.slice(0, -1) + last }
}

/** Whether the entry has a value that still decodes with its last bit flipped. */
function mayFlip (entry: Entry, { limits }: Shard): boolean {
  if (entry.shape.set === 0 || (entry.extra?.expires ?? 0) > 0) return false
  const twin = cloneEntry(entry)
  twin.row = flipped(entry)
  return decodeEntry(encodeEntry(twin), entry.lineage, limits) !== null
}

/** Flips a bit of the last value of an entry in memory. A second call flips it back. */
export function flipValue (entry: Entry): void {
  entry.row = flipped(entry)
}

const REPAIRED = 'silent damage is reported, and is repaired from the majority alone'
/** A round takes longer than its period if answers are slow. */
const MAX_WAIT_MS = 60_000

interface DamagedValue {
  readonly machine: NodeMachine
  readonly cache: string
  readonly shard: number
  readonly key: string
  readonly isStored: boolean
}

function replicatorsOf (world: World, plan: Plan): Replicator[] {
  return plan.clusters.flatMap(({ name }) => world.nodesOf(name))
    .flatMap(({ inside }) => [...inside?.replicas.values() ?? []].map(it => it.replicator))
}

export function pauseScrubs (world: World, plan: Plan, isPaused: boolean): void {
  for (const { maintenance } of replicatorsOf(world, plan)) maintenance.scrub.isPaused = isPaused
}

/** Injects the damage and checks the scrub. The caller lets the world settle afterwards. */
export async function damageSilently (world: World, plan: Plan): Promise<void> {
  const all = replicatorsOf(world, plan)
  pauseScrubs(world, plan, false)
  await until(world, 'stores to be given up', () => all.every(it => it.roster.absent.length === 0))
  // A writer compaction would publish the damaged value, and no scrub can undo that (SPEC R38).
  const undos = all.map(({ shards }) => patch(shards, 'compactWriters', () => function* () {}))
  await rounds(world, all) // copies count as one vote until all replicas have agreed
  const damaged = pickValue(world, plan)
  if (damaged !== undefined) await damageAndCheck(world, all, damaged)
  for (const undo of undos) undo()
}

async function damageAndCheck (
  world: World,
  all: readonly Replicator[],
  damaged: DamagedValue
): Promise<void> {
  const { machine, cache, shard, key } = damaged
  const replicas = world.nodesOf(machine.cluster).flatMap(({ inside }) => {
    const replicator = inside?.replicas.get(cache)?.replicator
    return replicator?.held.has(replicator.topology.groupOf(shard)) === true ? [replicator] : []
  })
  const records = () =>
    replicas.map(({ shards }) => {
      forgetContents(shards, shard)
      const head = heldShard(shards, shard)?.index.get(key)
      return head && fieldsOf(head)
    })
  const right = records()
  world.hasSilentDamage = true
  await flip(world, damaged)
  const wrong = records()
  await rounds(world, all)
  const isRepaired = replicas.length > 2
  const expectedEvent = isRepaired ? 'scrub-repaired' : 'scrub-differs'
  const expected = isRepaired ? right : wrong
  const isReported = world.coverage.counts.has(expectedEvent)
  if (!isDeepStrictEqual(records(), expected) || (replicas.length > 1 && !isReported)) {
    const [now, wanted] = [records(), expected].map(each => JSON.stringify(each))
    throw new Violation(
      REPAIRED,
      `${key} was damaged on ${machine.name}; its replicas have ${now} instead of ${wanted} ` +
        `and have said ${expectedEvent}`
    )
  }
  world.coverage.hit(`silent damage ${isRepaired ? 'repaired' : 'kept'}`)
  if (isRepaired) {
    machine.crash()
    machine.start()
  } else {
    await flip(world, damaged)
    await rounds(world, all)
    for (const { shards } of replicas) forgetContents(shards, shard)
  }
  world.hasSilentDamage = false
}

function pickValue (world: World, plan: Plan): DamagedValue | undefined {
  const random = world.random.fork('silent damage')
  const isStored = random.chance(0.5) || plan.spilling !== undefined
  const values = plan.clusters.flatMap(({ name }) => world.nodesOf(name)).flatMap(machine =>
    [...machine.inside?.replicas ?? []].flatMap(([cache, { replicator }]) =>
      [...heldShards(replicator.shards)].flatMap(found =>
        [...found.index].filter(([, head]) => entriesOf(head).some(it => mayFlip(it, found)))
          .map(([key]) => ({ machine, cache, shard: found.shard, key, isStored }))
      )
    )
  )
  return values.length === 0 ? undefined : random.pick(values)
}

async function flip (world: World, damaged: DamagedValue): Promise<void> {
  const { machine, cache, shard, key, isStored } = damaged
  const shards = machine.inside?.replicas.get(cache)?.replicator.shards
  let isDone = false
  machine.process?.enter(() => {
    void shards?.during(shard, async () => {
      const found = shards.open(shard)
      const entry = entriesOf(found.objectsOf(key)).find(each => mayFlip(each, found))
      if (entry !== undefined) flipValue(entry)
      if (isStored) shards.compactions.now(found)
      await shards.context.persister.synced()
      isDone = true
    })
  })
  await until(world, `a bit of ${key} to turn`, () => isDone)
}

/** Waits until each node has completed one whole scrub round. */
function rounds (world: World, all: readonly Replicator[]): Promise<void> {
  const counts = () => all.map(({ maintenance }) => maintenance.scrub.status.rounds)
  const before = counts()
  return until(world, 'a round', () => counts().every((now, i) => now >= (before[i] ?? 0) + 2))
}

async function until (world: World, what: string, holds: () => boolean): Promise<void> {
  const { scheduler } = world
  const endMs = scheduler.nowMs + MAX_WAIT_MS
  await scheduler.run(() => holds() || scheduler.nowMs >= endMs)
  if (!holds()) throw new Violation(REPAIRED, `waited ${MAX_WAIT_MS} ms for ${what}`)
}
