import { limits } from '../../../engine/limits.js'
import test from 'ava'
import { Entry } from '../../../engine/record/entry.js'
import { AS_OBJECT, ShardLog } from '../../../engine/log/log.js'
import { entriesIn, runsOf, type Run } from '../../../engine/log/update.js'
import { rowOf } from '../../../engine/row/row.js'
import { RecordTable } from '../../../engine/record/record-table.js'

function entriesAt (incarnation: number, ...clocks: number[]): Entry[] {
  return clocks.map(clock =>
    new Entry(`k${clock}`, clock, clock, rowOf({ a: 1 }), false, incarnation, clock)
  )
}

const newLog = () => new ShardLog(limits, new RecordTable(limits, 0))

function add (log: ShardLog, runs: Run[]): void {
  log.append(runs)
  for (const entry of entriesIn(runs)) log.push(entry, AS_OBJECT)
}

const range = (start: number, end: number): number[] =>
  Array.from({ length: end - start }, (_, i) => start + i)

test('runs are appended where their incarnation ends, and nowhere else', t => {
  const log = newLog()
  add(log, runsOf(7, 0, 3, entriesAt(7, 0, 1)))
  t.is(log.end(7), 3)
  t.is(log.end(8), 0)
  for (const clock of [0, 2, 4]) {
    t.throws(() => log.append(runsOf(7, clock, clock + 1, [])), { message: /which ends at 3/ })
  }
  t.is(log.end(7), 3)
})

test('the live entries of an incarnation come in order, from any clock on', t => {
  const log = newLog()
  const live = entriesAt(7, 1, 2, 5)
  add(log, runsOf(7, 0, 4, live.slice(0, 2)))
  add(log, runsOf(7, 4, 8, live.slice(2)))
  add(log, runsOf(9, 0, 1, entriesAt(9, 0)))
  for (let from = 0; from < 10; from++) {
    t.deepEqual(
      log.live(7, from),
      live.filter(entry => entry.clock >= from),
      `from ${from}`
    )
  }
  t.is(log.live(9, 0).length, 1)
  t.deepEqual(log.live(1, 0), [])
})

test('a superseded entry leaves a hole that is passed over', t => {
  const log = newLog()
  const live = entriesAt(7, 0, 1, 2)
  add(log, runsOf(7, 0, 3, live))
  log.supersede(7, 1)
  t.deepEqual(log.live(7, 0).map(entry => entry.clock), [0, 2])
})

test('a walk stops when it is told to', t => {
  const log = newLog()
  add(log, runsOf(7, 0, 100, entriesAt(7, ...range(0, 100))))
  const visited: number[] = []
  log.eachLive(7, 10, entry => visited.push(entry.clock) < 3)
  t.deepEqual(visited, [10, 11, 12])
})

test('an entry can be put back at any clock that has none', t => {
  const log = newLog()
  add(log, runsOf(7, 0, 20, entriesAt(7, 3, 4, 8, 9, 12)))
  log.supersede(7, 8)
  for (const entry of entriesAt(7, 8, 1, 19, 5)) log.insert(entry)
  t.deepEqual(log.live(7, 0).map(({ clock }) => clock), [1, 3, 4, 5, 8, 9, 12, 19])
  t.is(log.holes, 0)
})

test('a forgotten incarnation leaves the state vector, and the others stay', t => {
  const log = newLog()
  add(log, [...runsOf(7, 0, 3, []), ...runsOf(9, 0, 2, entriesAt(9, 1))])
  log.forget(7)
  t.deepEqual([...log.stateVector], [[9, 2]])
  t.deepEqual([log.hasLive(7), log.hasLive(9)], [false, true])
})
