/** Fetched placement groups, and replicas that went on meanwhile. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import type { MissingBatches } from '../../../replication/deltas/inbox.js'
import type { CachePeers } from '../../../replication/groups/cache-peers.js'
import type { Member } from '../../../replication/membership/heartbeat.js'
import { CatchUp } from '../../../replication/repair/repair-scheduler.js'

const NONE: MissingBatches = { state: 'none' }
const SOME: MissingBatches = { state: 'from', sequence: 4, batches: 1 }

/** Replicas a and b of groups 1 and 2, and the missing batches of each: `<peer> <group>`. */
function replicas () {
  const missing = new Map<string, MissingBatches>()
  const silent = new Set<string>()
  const resting = new Set<string>()
  const asked: string[] = []
  const peers = {
    all: () => ['a', 'b'].map(id => ({ id, incarnation: 1 }) as Member),
    groupAt: () => ({})
  } as unknown as CachePeers
  const catchUp = new CatchUp(
    { limits },
    {
      peers,
      inbox: { missing: (peer, _, group) => missing.get(`${peer} ${group}`) ?? NONE },
      rest: { isGroupInBackoff: (peer, group) => resting.has(`${peer} ${group}`) },
      repairs: {
        now: async (peer, groups) => {
          asked.push(`${peer} ${groups.join()}`)
          await Promise.resolve()
          if (silent.has(peer)) {
            throw new Error(`${peer} does not answer`)
          }
          for (const group of groups) missing.delete(`${peer} ${group}`)
        }
      }
    }
  )
  const failed: string[] = []
  const whole = async (
    extendsTimeout: (group: number) => boolean = () => true
  ): Promise<number[]> => [
    ...await catchUp.whole([1, 2], extendsTimeout, peer => failed.push(peer))
  ]
  return { missing, silent, resting, asked, failed, whole }
}

test('batches that are missing are fetched from each replica before a group is whole', async t => {
  const { missing, asked, whole } = replicas()
  t.deepEqual([await whole(), asked], [[1, 2], []])
  missing.set('a 1', SOME).set('b 2', { state: 'unknown' }).set('b 1', SOME)
  t.deepEqual([await whole(), asked], [[1, 2], ['a 1', 'b 1,2']])
})

test('a group waits for a replica that does not answer until its wait is over', async t => {
  const { missing, silent, failed, asked, whole } = replicas()
  missing.set('a 1', SOME)
  silent.add('a')
  t.deepEqual(await whole(), [2])
  t.deepEqual([failed, asked], [['a'], ['a 1']], 'it is asked once')
  t.deepEqual(await whole(group => group !== 1), [1, 2])
})

test('a replica whose batches are refused here holds nothing up', async t => {
  const { missing, resting, asked, whole } = replicas()
  missing.set('a 1', SOME)
  resting.add('a 1')
  t.deepEqual([await whole(), asked], [[1, 2], []])
})

test('a replica that always has more is asked a bounded number of times', async t => {
  const { missing, asked, whole } = replicas()
  missing.delete = () => false
  missing.set('a 1', SOME)
  t.deepEqual(await whole(), [2])
  t.is(asked.length, limits.maxCatchUpRounds)
})

test('no replica is asked only when another one has answered (SPEC R20)', async t => {
  const { missing, asked, whole } = replicas()
  missing.set('a 1', SOME).set('b 1', SOME)
  const caughtUp = whole()
  t.deepEqual(asked, ['a 1', 'b 1'])
  await caughtUp
})
