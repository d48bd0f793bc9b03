/**
 * Decides when a difference between two replicas is worth an exchange. Under load their digests
 * nearly always differ, because deltas are in flight.
 *
 *   the difference           what it means                      heartbeats until repair
 *   does not change          no delta will fix it               intervals.stillBeats
 *   keeps changing           deltas may fix it                  intervals.movingBeats
 *   survived a repair        the peer lacks something, or       intervals.movingBeats
 *                            this node rejects its data
 *   is only on this side     the peer has the last common       intervals.movingBeats
 *                            root, and will ask by itself
 */
import { intervals } from '../../engine/timing.js'
import type { HeldGroup } from '../membership/heartbeat.js'

interface DifferenceState {
  readonly difference: string
  readonly still: number
  readonly moving: number
  /**
   * The difference that the last repair should have fixed. Null if there was none, or it failed.
   */
  readonly repaired: string | null
}

export class DigestWatch {
  readonly #seen = new Map<string, Map<number, DifferenceState>>()
  /** By peer and placement group, the last root that both had. This node has lost nothing since. */
  readonly #agreed = new Map<string, Map<number, string>>()

  /** Handles one group of a peer's heartbeat. @returns whether to repair the difference now */
  differs (
    peer: string,
    group: number,
    theirs: HeldGroup,
    root: string,
    cursorRoot: string
  ): boolean {
    let groups = this.#seen.get(peer)
    if (groups === undefined) this.#seen.set(peer, groups = new Map<number, DifferenceState>())
    const agreed = this.#agreed.get(peer) ?? new Map<number, string>()
    if (theirs.root === root) this.#agreed.set(peer, agreed.set(group, root))
    if (theirs.root === root && theirs.cursorRoot === cursorRoot) {
      groups.delete(group)
      return false
    }
    const before = groups.get(group)
    const difference = `${theirs.root} ${theirs.cursorRoot} ${root} ${cursorRoot}`
    const repaired = before?.repaired === difference ? difference : null
    const still = before?.difference === difference ? before.still + 1 : 1
    const moving = (before?.moving ?? 0) + 1
    const isBehind = theirs.cursorRoot === cursorRoot && theirs.root === agreed.get(group)
    const isStill = repaired === null && !isBehind && still >= intervals.stillBeats
    if (!isStill && moving < intervals.movingBeats) {
      groups.set(group, { difference, still, moving, repaired })
      return false
    }
    groups.set(group, { difference, still: 0, moving: 0, repaired: difference })
    return true
  }

  /**
   * After a failed repair, the differences with the peer are treated as if it had not been tried.
   */
  repairFailed (peer: string): void {
    const groups = this.#seen.get(peer) ?? new Map<number, DifferenceState>()
    for (const [group, seen] of groups) groups.set(group, { ...seen, repaired: null })
  }

  /** Call it if this node has lost some or all of a placement group. */
  lost (group: number): void {
    for (const agreed of this.#agreed.values()) agreed.delete(group)
  }

  forgetPeer (peer: string): void {
    this.#agreed.delete(peer)
    this.#seen.delete(peer)
  }
}
