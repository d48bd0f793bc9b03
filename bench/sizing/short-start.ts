/**
 * Makes the start of a simulated cluster affordable. At each change of its view, a node goes
 * through all nodes and all copies of placement groups, which takes milliseconds. Where 200 nodes
 * start together, each pair of them causes several changes, and one process has them all.
 *
 * So during the start a node does that work once for all changes of a short time. The nodes are
 * as they were before anything is measured.
 */
import { GroupMoves } from '../../replication/rebalance/group-moves.js'
import { MemberWatch } from '../../replication/rebalance/member-watch.js'
import { RosterWatch } from '../../replication/rebalance/roster-watch.js'
import { patch } from '../../verification/sim/patch.js'
import type { Scheduler } from '../../verification/sim/world-time.js'

/** Longer than the nodes take to begin one after the other. */
const GATHER_MS = 600

/** The first call of each object is put off, and stands for those that come meanwhile. */
function gathered<A extends unknown[]> (scheduler: Scheduler, method: (...args: A) => void) {
  const waiting = new Set<unknown>()
  return function (this: unknown, ...args: A): void {
    if (waiting.has(this)) return
    waiting.add(this)
    scheduler.after(GATHER_MS, 'gathered', () => {
      waiting.delete(this)
      method.apply(this, args)
    })
  }
}

export async function withShortStart<T> (
  scheduler: Scheduler,
  start: () => Promise<T>
): Promise<T> {
  const undo = [
    patch(RosterWatch.prototype, 'update', method => gathered(scheduler, method)),
    patch(RosterWatch.prototype, 'onHeartbeat', method => gathered(scheduler, method)),
    patch(MemberWatch.prototype, 'placeGroups', method => gathered(scheduler, method)),
    patch(GroupMoves.prototype, 'step', method => gathered(scheduler, method))
  ]
  try {
    return await start()
  } finally {
    for (const each of undo) each()
  }
}
