/** When a difference between the digests of two replicas is worth an exchange. */
import test from 'ava'
import type { HeldGroup } from '../../../replication/membership/heartbeat.js'
import { DigestWatch,
  ANY_DIFFERENCE_HEARTBEATS } from '../../../replication/repair/repair-scheduler.js'

const theirs = (root: string): HeldGroup => ({ sequence: 1, root, cursorRoot: '', phase: 'ready' })

/** Takes heartbeats that show this root, beside our own. @returns those that call for a repair */
function heartbeats (watch: DigestWatch, count: number, root = 'x', own = 'y'): number[] {
  const found = []
  for (let heartbeat = 1; heartbeat <= count; heartbeat++) {
    if (watch.differs('p', 0, theirs(root), own, '')) found.push(heartbeat)
  }
  return found
}

test('a difference that stands still for two heartbeats is repaired (SPEC R4)', t => {
  t.deepEqual(heartbeats(new DigestWatch(), 2), [2])
})

test('equal digests are no difference, and forget an earlier one', t => {
  const watch = new DigestWatch()
  t.deepEqual(heartbeats(watch, 1), [])
  t.deepEqual(heartbeats(watch, 1, 'x', 'x'), [])
  t.deepEqual(heartbeats(watch, 1), [])
})

test('a difference that a repair left as it was is repaired seldom', t => {
  const watch = new DigestWatch()
  const seldom = ANY_DIFFERENCE_HEARTBEATS
  t.deepEqual(heartbeats(watch, 2 + 2 * seldom), [2, 2 + seldom, 2 + 2 * seldom])
})

test('after a repair that failed the difference is repaired as before (SPEC R4)', t => {
  const watch = new DigestWatch()
  t.deepEqual(heartbeats(watch, 3), [2])
  watch.repairFailed('p')
  t.deepEqual(heartbeats(watch, 2).length, 1)
})

test('another difference is repaired within two heartbeats, whatever came before (SPEC R4)', t => {
  const watch = new DigestWatch()
  heartbeats(watch, 5)
  t.deepEqual(heartbeats(watch, 2, 'z'), [2])
})

test('a difference that keeps moving is repaired now and then', t => {
  const watch = new DigestWatch()
  const found = []
  for (let heartbeat = 1; heartbeat <= 2 * ANY_DIFFERENCE_HEARTBEATS; heartbeat++) {
    if (watch.differs('p', 0, theirs(`x${heartbeat}`), 'y', '')) found.push(heartbeat)
  }
  t.deepEqual(found, [ANY_DIFFERENCE_HEARTBEATS, 2 * ANY_DIFFERENCE_HEARTBEATS])
})

test('a peer that still has the last common root is left to ask itself (SPEC R4)', t => {
  const watch = new DigestWatch()
  heartbeats(watch, 1, 'x', 'x')
  t.deepEqual(heartbeats(watch, ANY_DIFFERENCE_HEARTBEATS), [ANY_DIFFERENCE_HEARTBEATS])
  heartbeats(watch, 1, 'x', 'x')
  watch.lost(0)
  t.deepEqual(heartbeats(watch, 2), [2], 'this node may have less than then')
})
