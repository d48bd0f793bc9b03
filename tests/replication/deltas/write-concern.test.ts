/** Write concerns: what each demands, and which cannot be. */
import test from 'ava'
import { checkConcern, needsDisk, replicasNeeded, describeConcern,
  type WriteConcern } from '../../../replication/deltas/write-concern.js'

test('each write concern needs its number of replicas, and some need disks', t => {
  const needs = (concerns: readonly WriteConcern[]) =>
    concerns.map(concern =>
      `${describeConcern(concern)}: ${replicasNeeded(concern, 3)}${
        needsDisk(concern) ? ' disks' : ''
      }`
    )
  t.deepEqual(needs(['in-sync', 'buffered', 'durable', 'majority', 'all', 1, 2, 3]), ['in-sync: 1',
    'buffered: 1', 'durable: 1 disks', 'majority: 2', 'all: 3', '1: 1', '2: 2', '3: 3'])
  t.deepEqual(
    needs([{ durable: 1 }, { durable: 3 }, { durable: 'majority' }, { durable: 'all' }]),
    ['durable 1: 1 disks', 'durable 3: 3 disks', 'durable majority: 2 disks',
      'durable all: 3 disks']
  )
  t.deepEqual([1, 2, 3, 4, 5].map(count => replicasNeeded('majority', count)), [1, 2, 2, 3, 3])
})

test('what cannot be reached, or is no write concern, is refused by name', t => {
  const odd: ReadonlyArray<readonly [concern: unknown, named: string]> = [[0, '0'], [4, '4'], [1.5,
    '1.5'], [NaN, 'NaN'], [-1, '-1'], ['most', 'most'], [null, 'null'], [undefined, 'undefined'], [{
    durable: 0
  }, 'durable 0'], [{ durable: 4 }, 'durable 4'], [{ durable: 'durable' }, 'durable "durable"'], [{
    durable: { durable: 2 }
  }, 'durable'], [{}, 'Object'], [{ durable: 2, sync: true }, 'durable'], [[2], ''], [2n,
    'bigint 2']]
  for (const [concern, named] of odd) {
    const error = t.throws(() => checkConcern(concern as WriteConcern, 3), {
      code: 'CONFIG_INVALID'
    })
    t.true(error?.message.includes(named), error?.message)
  }
})

test('the store of one replica is one demand, however it is written', t => {
  t.is(checkConcern({ durable: 1 }, 3), 'durable')
  t.is(checkConcern({ durable: 'majority' }, 1), 'durable')
  t.deepEqual(checkConcern({ durable: 'majority' }, 2), { durable: 'majority' })
})

test('a write concern is kept as it was when it was given', t => {
  const given = { durable: 2 }
  const kept = checkConcern(given, 3)
  given.durable = 9
  t.deepEqual(kept, { durable: 2 })
})
