/**
 * The last fault of a world that scrubs: a bit of a value turns at one replica, in memory and
 * perhaps in its store (SPEC R38). It comes when all is at rest, because no other checker would
 * bear a value that nobody has written.
 *
 *   three replicas or more   the damaged one tells of it, and is repaired for good: it is killed then
 *   two                     both tell of it, and neither changes; the bit is turned back
 */
import { isDeepStrictEqual } from 'node:util'
import { fieldsOf } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import type { Replicator } from '../../replication/replicator.js'
import { forgetContents, heldShard, heldShards } from '../checkers/shard-contents.js'
import { patch } from '../patch.js'
import type { Plan } from '../plan/plan.js'
import { Violation } from '../violation.js'
import { flipValue, mayFlip } from './flip-value.js'
import type { NodeMachine } from '../world/node-machine.js'
import type { World } from '../world/world.js'

const REPAIRED = 'silent damage is told, and is mended from the majority alone'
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
  const undos = all.map(({ shards }) => patch(shards, 'takeOver', () => function* () {}))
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
      `${key} was damaged on ${machine.name}; its holders have ${now}, and should have ${wanted} ` +
        `and have said ${expectedEvent}`
    )
  }
  world.coverage.hit(`silent damage ${isRepaired ? 'mended' : 'kept'}`)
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
