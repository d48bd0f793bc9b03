/** The state that the components of the scrub share. */
import type { ShardContents } from '../../storage/scrubbing/contents.js'
import type { ScrubThrottle } from '../../storage/scrubbing/pace.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { Roster } from '../roster/roster.js'
import type { LocalWrites } from '../writes/local-writes.js'
import type { CopySources } from './copy-sources.js'
import type { ScrubFindings } from './findings.js'

export interface ScrubParts {
  readonly shards: ShardSet
  readonly held: Pick<HeldGroups, 'phase' | 'has' | 'owners' | 'isGoing' | 'isParting'>
  readonly peers: CachePeers
  readonly roster: Pick<Roster, 'absent'>
  readonly client: Pick<PeerClient, 'ask'>
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
  readonly sources: CopySources
}

export interface ScrubContext extends CacheContext, ScrubParts {
  readonly contents: ShardContents
  readonly findings: Pick<ScrubFindings, 'opponentsOf'>
  readonly pace: ScrubThrottle
  /** Returns a request id that is unique for this node. */
  readonly nextId: () => string
}
