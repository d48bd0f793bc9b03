/**
 * A consumer whose poll returns nothing must pause before it polls again (SPEC C12). Without the
 * pause it would keep a replica busy with back-to-back requests until there is a change to deliver.
 */
import { ShardReader, type ReadResult } from '../../pubsub/consumer/shard-reader.js'
import { patch, type Undo } from '../patch.js'

/** A request that follows an answer within this time counts as sent without a pause. */
const NO_PAUSE_MS = 5
/**
 * Some empty polls in a row are legitimate: one for each dirty shard at each of its replicas, while
 * more hints arrive.
 */
const MAX_EMPTY_POLLS = 200

interface PollHistory {
  emptyPolls: number
  answeredMs: number
}

/** Watches all consumers until it is undone. It changes nothing, not even the timing of a step. */
export function watchPolling (nowMs: () => number, fail: (detail: string) => void): Undo {
  const readers = new WeakMap<ShardReader, PollHistory>()
  return patch(
    ShardReader.prototype,
    'read',
    original =>
      function (this: ShardReader, limit: number): Promise<ReadResult> {
        const history = readers.get(this) ?? { emptyPolls: 0, answeredMs: -Infinity }
        readers.set(this, history)
        if (nowMs() - history.answeredMs > NO_PAUSE_MS) history.emptyPolls = 0
        const reading = original.call(this, limit)
        reading.then(({ changes, resets }) => {
          history.emptyPolls = changes.length + resets.length > 0 ? 0 : history.emptyPolls + 1
          history.answeredMs = nowMs()
          if (history.emptyPolls > MAX_EMPTY_POLLS) {
            fail(`${history.emptyPolls} polls in a row brought nothing, each at once after the last`)
          }
        }, () => {})
        return reading
      }
  )
}
