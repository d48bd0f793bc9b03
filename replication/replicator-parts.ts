/** All that a Replicator is given by the node that holds the store of its cache. */
import type { ShardSet } from '../storage/shard-set.js'
import type { ShardSetListener } from '../storage/shard-set-context.js'
import type { KeptText } from '../storage/store.js'
import type { Persister } from '../storage/write-behind/persister.js'
import type { CopySources } from './scrub/copy-sources.js'

export interface ReplicatorParts {
  /** Writes the roster down, for the next life of this node. @throws StoreError */
  readonly saveRoster: (text: string) => void
  readonly persister: Persister
  /** Makes the shards, which tell the replicator of deltas and of writes that wait for a flush. */
  readonly createShards: (listener: Omit<ShardSetListener, 'onChange'>) => ShardSet
  readonly sources: CopySources
  /** The setting BACKUP of the store. */
  readonly backupMark: KeptText
}
