/** The outcome of one round, whichever release the peer is of. */
import type { NodeLife } from '../membership/heartbeat.js'
import type { AskedVectors } from '../peers/packed-diffs.js'
import type { PeerAnswer } from '../peers/peer-protocol.js'
import type { GroupFacts } from '../sketch/round-bytes.js'

/** The committed cursors of its groups are merged already. */
export interface Comparison {
  /** The placement groups that were compared, and that the peer holds. */
  readonly facts: ReadonlyMap<number, GroupFacts>
  /** With the diffs of these shards, this node has all that the peer had of those groups. */
  readonly shards: readonly number[]
  /** All shards whose entries differ, on whichever side. Absent where the peer does not tell. */
  readonly unlike?: readonly number[]
  /** The diffs of all `shards`, where these came with the round. */
  readonly diffs?: PeerAnswer<'diffs'>
  /** The placement groups that are left for the next round. */
  readonly left: readonly number[]
}

/** The two trips of an exchange. Both throw as PeerClient.ask does, and StoreError. */
export interface Trips {
  /** Compares the first of these placement groups, one at least. */
  compare(peer: NodeLife, groups: readonly number[]): Promise<Comparison>
  diffs(peer: NodeLife, asked: AskedVectors): Promise<PeerAnswer<'diffs'>>
}
