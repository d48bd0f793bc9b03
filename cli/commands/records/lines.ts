/** The line formats of records and changes, shared by all commands that print them. */
import { jsonFields } from '../../../connectors/files/json-fields.js'
import type { CacheRecord } from '../../../node/cache/cache-schema.js'
import type { WatchedBatch } from '../../../pubsub/views/watch.js'
import type { LineWriter } from '../../output.js'

export function lineOfRecord ({ key, fields, version }: CacheRecord): object {
  return { key, fields: jsonFields(fields), version }
}

/**
 * A reset is printed before the changes of its shard. Keys of that shard that do not appear again
 * are gone.
 * @returns false if the reader of standard output has exited
 */
export async function printChanges (batch: WatchedBatch, lines: LineWriter): Promise<boolean> {
  for (const shard of batch.resets) {
    if (!await lines.write({ reset: true, shard })) return false
  }
  for (const { key, deleted, fields, changed, version, shard, token } of batch.changes) {
    const line = { key, deleted, fields: jsonFields(fields), changed, version, shard, token }
    if (!await lines.write(line)) return false
  }
  return await lines.flush()
}
