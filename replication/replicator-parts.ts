/** What the node that owns the store of a cache passes to its Replicator. */
import type { ShardSet } from '../storage/shard-set.js'
import type { ShardSetListener } from '../storage/shard-set-context.js'
import type { StoredSetting } from '../storage/store.js'
import type { Persister } from '../storage/write-behind/persister.js'
import type { CopySources } from './scrub/copy-sources.js'

export interface ReplicatorParts {
  /** Saves the roster for the next incarnation of this node. @throws StoreError */
  readonly saveRoster: (text: string) => void
  readonly persister: Persister
  /** Creates the shards. They notify the listener of deltas and of writes that wait for a flush. */
  readonly createShards: (listener: Omit<ShardSetListener, 'onChange'>) => ShardSet
  readonly sources: CopySources
  /** The BACKUP setting of the store. */
  readonly backupMark: StoredSetting
}
