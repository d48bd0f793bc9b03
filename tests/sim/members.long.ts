/** Members whose handlers fail now and then, under simulated faults and with planted bugs. */
import test from 'ava'
import type { Change } from '../../engine/changes.js'
import { Coordinator, CoordinatedGroups } from '../../pubsub/server/coordinator.js'
import { KeyedWork, OpenBatches } from '../../pubsub/consumer/handle.js'
import { RequestServer } from '../../pubsub/server/request-server.js'
import type { RequestBody } from '../../pubsub/protocol/requests.js'
import { simulate, SimulationError, type SimulatedProcess } from '../../verification/sim/index.js'
import { patch, type Undo } from '../../verification/sim/patch.js'
import { CommittedCursors } from '../../storage/committed-cursors.js'

const SEEDS = Number(process.env['MILLPOND_SEEDS'] ?? 4)
const FROM = Number(process.env['MILLPOND_FIRST_SEED'] ?? 1)
/** After the faults, by when views and assignments have settled. */
const CALM_MS = 8000
const LAST_KEYS = 40

function underFaults (): Promise<void> {
  const fresh = () => ({
    /** By key, all numbers that a handler has taken. */
    handled: new Map<string, number[]>(),
    /** By key, what a target has that compares tokens. */
    rows: new Map<string, Change>(),
    disorder: undefined as string | undefined
  })
  let world = fresh()
  const undo = watchTerms(problem => world.disorder ??= problem)
  const member = async ({ cache, random, sleep }: SimulatedProcess): Promise<void> => {
    const running = new Set<string>()
    const options = { group: 'g', concurrency: 4, batchSize: 20, backoffMs: 50 }
    // It keeps no copy, and a crash of all nodes may lose a write that it was shown.
    await cache.handle(
      { ...options, attempts: 1000, onReset: () => {} },
      async (change, { attempt }) => {
        const key = change.key.valueOf() // a planted bug boxes it
        if (running.has(key)) world.disorder ??= `${key} was handled twice at once`
        running.add(key)
        await sleep(random.int(1, 40))
        running.delete(key)
        // A longer run of failures would outlast the wait for rest.
        if (random.chance(0.3) && attempt < 5) throw new Error('not now')
        if (change.token > (world.rows.get(key)?.token ?? '')) world.rows.set(key, change)
        world.handled.set(key, [...world.handled.get(key) ?? [], Number(change.fields['n'])])
      }
    ).ended
  }
  return simulate({
    seeds: SEEDS,
    from: FROM,
    begin: () => world = fresh(),
    programs: { writer, one: member, two: member, three: member },
    check: records => {
      const last = [...records.keys()].filter(key => key.startsWith('last'))
      const lost = [...records].find(([key, { n }]) => !world.handled.get(key)?.includes(Number(n)))
      const twice = last.find(key => world.handled.get(key)?.length !== 1)
      const stale = [...records].find(([key, { n }]) => world.rows.get(key)?.fields['n'] !== n)
      if (last.length < LAST_KEYS) return 'the writer did not come to its end'
      return world.disorder ?? (lost && `${lost[0]} is lost`) ?? (twice && `${twice} came twice`) ??
        (stale && `${stale[0]} is stale`)
    }
  }).finally(undo)
}

/** Reports a commit that a node takes, though a request has shown it a later term. */
function watchTerms (tell: (problem: string) => void): Undo {
  const latest = new WeakMap<RequestServer, Map<number, number>>()
  return patch(
    RequestServer.prototype,
    'answer',
    original =>
      function (this: RequestServer, value, isLocal) {
        const answer = original.call(this, value, isLocal)
        const { op, terms = [] } = value as Partial<RequestBody<'commit'>> & { readonly op: string }
        const seen = latest.get(this) ?? new Map<number, number>()
        latest.set(this, seen)
        const isStale = terms.some(([slice, term]) => term < (seen.get(slice) ?? 0))
        if (op === 'commit' && isStale && Array.isArray(answer) && answer.length === 0) {
          tell('a commit of a stale term was taken')
        }
        for (const [slice, term] of terms) seen.set(slice, Math.max(term, seen.get(slice) ?? 0))
        return answer
      }
  )
}

async function writer ({ cache, random, sleep, isOver }: SimulatedProcess): Promise<void> {
  while (!isOver()) {
    const again = random.chance(0.5) ? `hot${random.int(1, 3)}` : `warm${random.int(1, 100)}`
    const key = random.chance(0.7) ? again : `once${random.uint32()}`
    await cache.put(key, { n: random.uint32() })
    await sleep(15)
  }
  // It writes on, or the run would end.
  for (let leftMs = CALM_MS; leftMs > 0; leftMs -= 1000) {
    await cache.put('hot1', { n: leftMs })
    await sleep(1000)
  }
  await cache.putMany(Array.from({ length: LAST_KEYS }, (_, n) => [`last${n}`, { n }]))
}

test.serial('members handle all, and share it once the faults end (SPEC C24, C29)', async t => {
  await t.notThrowsAsync(underFaults())
})

const BUGS: Record<string, readonly [found: RegExp, plant: () => Undo]> = {
  'a shard that nobody reads': [/is lost/, () =>
    patch(
      Coordinator.prototype,
      'answer',
      original =>
        function (this: Coordinator, heartbeat, sentMs) {
          const answer = original.call(this, heartbeat, sentMs)
          return { ...answer, slices: answer.slices.filter(([slice]) => slice !== 3) }
        }
    )],
  'a commit past a handler that has failed': [/is lost/,
    () =>
      patch(OpenBatches.prototype, 'add', original =>
        function (this: OpenBatches, batch) {
          original.call(this, Object.assign(batch, { left: 1 }))
        })],
  'the order of a key lost': [/twice at once/,
    () =>
      patch(KeyedWork.prototype, 'add', original =>
        function (this: KeyedWork<unknown>, jobs) {
          const apart = (key: string): string => Object(key) as string // no two are the same
          original.call(
            this,
            jobs.map(job => ({ ...job, change: { ...job.change, key: apart(job.change.key) } }))
          )
        })],
  'a replica that takes any term': [/stale term/, () =>
    patch(
      CommittedCursors.prototype,
      'commit',
      original =>
        function (this: CommittedCursors, group, { latestTerm: _, ...cursor }) {
          return original.call(this, group, cursor)
        }
    )],
  'a coordinator for each member': [/came twice/, () =>
    patch(
      CoordinatedGroups.prototype,
      'answer',
      original =>
        function (this: CoordinatedGroups, group, heartbeat) {
          return original.call(this, `${group} ${heartbeat.name}`, heartbeat)
        }
    )]
}

for (const [name, [message, plant]] of Object.entries(BUGS)) {
  test.serial(`${name} is found`, async t => {
    t.teardown(plant())
    await t.throwsAsync(underFaults(), { instanceOf: SimulationError, message })
  })
}
