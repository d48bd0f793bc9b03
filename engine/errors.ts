/**
 * The errors that a caller can get. Each has a stable `code`, and answers two questions: did
 * anything change, and is the same call worth retrying?
 *
 * A mistake in the calling program, such as a wrong type or a missing argument, is a TypeError and
 * is not listed here.
 */

/**
 * Whether a failed call changed anything. 'no': it did not. 'yes': it took effect. 'maybe': it may
 * have taken effect, and a retry is harmless if the error is retryable.
 */
export type Changed = 'no' | 'yes' | 'maybe'

export interface ErrorFacts {
  readonly changed: Changed
  readonly retryable: boolean
  readonly cause?: unknown
}

export class MillpondError extends Error {
  readonly code: string
  /** Whether the operation changed anything before it failed. */
  readonly changed: Changed
  /** Whether the same call may succeed later without a change to its arguments. */
  readonly retryable: boolean

  constructor (code: string, message: string, facts: ErrorFacts) {
    super(message, facts.cause === undefined ? undefined : { cause: facts.cause })
    this.name = new.target.name
    this.code = code
    this.changed = facts.changed
    this.retryable = facts.retryable
  }
}

const REFUSED: ErrorFacts = { changed: 'no', retryable: false }

/** An option, flag or stored setting that cannot be used. */
export class ConfigError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('CONFIG_INVALID', message, { ...REFUSED, cause })
  }
}

/** This node's settings contradict those of the cluster or of its own data directory. */
export class ConfigConflictError extends MillpondError {
  constructor (message: string) {
    super('CONFIG_CONFLICT', message, REFUSED)
  }
}

/**
 * A newer process took the name of this node, so this node has closed. If `cause` is set, something
 * failed while it closed, and it may not have stored everything.
 */
export class NameTakenError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('NAME_TAKEN', message, { ...REFUSED, cause })
  }
}

/**
 * A consumer group may have missed deletes, and its program does not handle resets. The reset was
 * not committed, so the next consumer of the group gets it again.
 */
export class DeletesMissedError extends MillpondError {
  constructor (consumerGroup: string, readonly shards: readonly number[]) {
    super(
      'DELETES_MISSED',
      `consumer group ${JSON.stringify(consumerGroup)} may have missed deletes in ` +
        `${shards.length} of its shards, so a copy may have rows that no longer exist. The ` +
        'group was idle for too long or was removed, or data was lost or restored. Pass ' +
        '`knownKeys` to the consumer (`() => []` if it keeps no copy), or handle `resets` ' +
        '(`onReset` in handle). Or empty the copy, including any cursors stored in it, and ' +
        "call resetGroup(group, 'earliest') (millpond groups reset <group> --to earliest)",
      REFUSED
    )
  }
}

/** A consumer lost shards to another member of its group before it committed their batch. */
export class ShardLostError extends MillpondError {
  constructor (consumerGroup: string, readonly shards: readonly number[]) {
    super(
      'SHARD_LOST',
      `another member of consumer group ${JSON.stringify(consumerGroup)} has taken over ` +
        `${shards.length} of the shards of this batch, and gets their changes again. The batch ` +
        'took longer than member.handOverMs. Other ' +
        'shards may have been committed. Do not repeat the commit; continue with the next batch',
      { changed: 'maybe', retryable: false }
    )
  }
}

/** The lease of a member that uses the public API has lapsed, or its node is gone. */
export class LeaseLostError extends MillpondError {
  constructor (why: string, changed: Changed = 'no') {
    super(
      'LEASE_LOST',
      `${why}. Uncommitted changes are delivered again. Continue with a poll, with the same token`,
      { changed, retryable: false }
    )
  }
}

/** A request to the public API is malformed. */
export class BadRequestError extends MillpondError {
  constructor (message: string) {
    super('BAD_REQUEST', message, REFUSED)
  }
}

/** The call needs a consumer group without running members, but the group has some. */
export class GroupInUseError extends MillpondError {
  constructor (message: string) {
    super('GROUP_IN_USE', message, { changed: 'no', retryable: true })
  }
}

/**
 * A node refused a poll of a paused consumer group, or a commit that would end the pause. A
 * consumer keeps polling, and `forgetGroup` retries with the role `admin`.
 */
export class GroupPausedError extends MillpondError {
  constructor (consumerGroup: string, retryable = true) {
    const message =
      `consumer group ${JSON.stringify(consumerGroup)} is paused. Resume it with resumeGroup ` +
      'or millpond groups resume'
    super('GROUP_PAUSED', message, { changed: 'no', retryable })
  }
}

/** A key, value or call exceeds one of the `limits`. */
export class LimitError extends MillpondError {
  constructor (message: string) {
    super('LIMIT_EXCEEDED', message, REFUSED)
  }
}

/**
 * A key or value cannot be stored, because its type is not supported or it would not be read back
 * unchanged.
 */
export class ValueError extends MillpondError {
  constructor (message: string) {
    super('VALUE_REFUSED', message, REFUSED)
  }
}

/** A field was used as a different kind, such as a counter as a register, or a set as a counter. */
export class KindError extends MillpondError {
  constructor (message: string) {
    super('FIELD_KIND', message, REFUSED)
  }
}

/** An update was made for a document that has been deleted, unset or replaced since. */
export class DocumentDeletedError extends MillpondError {
  constructor (field: string) {
    super(
      'DOCUMENT_DELETED',
      `document ${field} was deleted after this copy of it was loaded, so changes to the copy ` +
        'cannot be merged. Load the field into a new Y.Doc',
      REFUSED
    )
  }
}

/** A replica lacks what an edit was made on. The writer then sends the whole document. */
export class DocumentBehindError extends MillpondError {
  constructor (field: string) {
    const message = `the replica lacks earlier updates of document ${field}, so all of it is sent`
    super('DOCUMENT_BEHIND', message, REFUSED)
  }
}

/** The event time of a write, or the clock of its writer, is too far in the future. */
export class FutureVersionError extends MillpondError {
  constructor (message: string) {
    super('VERSION_IN_FUTURE', message, REFUSED)
  }
}

/**
 * A write without an event time cannot take effect yet. The record has a timestamp from a clock
 * that was ahead, further in the future than a new write is allowed to be.
 */
export class ShadowedError extends MillpondError {
  constructor (key: string, ahead: string) {
    super(
      'SHADOWED',
      `${JSON.stringify(key)}: the record has a timestamp ${ahead}, set by a clock that was ` +
        'wrong, so it cannot be overwritten until then. Correct that clock, and write again ' +
        'after that time',
      { changed: 'no', retryable: true }
    )
  }
}

/**
 * The cache cannot tell the effect of an event. It would clear only a part of compacted operations,
 * or may be older than a delete that an earlier release had forgotten.
 */
export class EventTooOldError extends MillpondError {
  /** @param span the time span of the compacted operations, if the event is a delete inside it */
  constructor (key: string, field: string, atMs: number, span?: { fromMs: number, toMs: number }) {
    const time = (ms: number): string => new Date(ms).toISOString()
    super(
      'EVENT_TOO_OLD',
      span === undefined
        ? `${JSON.stringify(key)}: field ${field} may have been deleted after this event of ` +
          `${time(atMs)}, and the tombstone is already purged. Skip the event, or write it with ` +
          "ifForgotten: 'take' (ingest: --if-forgotten take) to apply it anyway"
        : `${JSON.stringify(key)}: the operations on field ${field} from ${time(span.fromMs)} to ` +
          `${time(span.toMs)} are compacted, so a write of ${time(atMs)} cannot end only the ` +
          "earlier ones. Repeat it without `at` to end them all, or with ifForgotten: 'take' " +
          '(--if-forgotten take) to keep them all',
      REFUSED
    )
  }
}

/**
 * A write without an event time lost to a newer one, and could not be resent with a later
 * timestamp: that would undo another write of this process, or the write may already have been
 * seen.
 */
export class OvertakenError extends MillpondError {
  /** @param date the timestamp of the other write, relative to the cluster's time */
  constructor (key: string, date: string) {
    super(
      'OVERTAKEN',
      `${JSON.stringify(key)}: the write lost to a newer one, whose timestamp is ${date}. ` +
        'Read the record, and write again if you still need to',
      {
        changed: 'no',
        retryable: true
      }
    )
  }
}

/** An update from another node or from disk was refused. The shard is unchanged. */
export class UpdateRefusedError extends MillpondError {
  constructor (readonly reason: string, detail: string) {
    super('UPDATE_REFUSED', `update refused (${reason}): ${detail}`, REFUSED)
  }
}

/** An entry that a newer release wrote, and the part of it that this release does not know. */
export interface NewerForm {
  /** With `clock`, the identity of the entry. */
  readonly incarnation: number
  readonly clock: number
  readonly key: string
  /** The field whose kind is unknown. */
  readonly field?: string
  /** The code of that kind. */
  readonly code?: number
  /** How many parts the entry has, if more than this release knows of. */
  readonly parts?: number
  /** The bit flags of the entry, if this release does not know one of them. */
  readonly marks?: number
}

/**
 * An update holds an entry that a newer release wrote and that this release cannot read. The shard
 * stays as it was until this node is upgraded or the field is deleted.
 */
export class NewerReleaseError extends UpdateRefusedError {
  constructor (readonly form: NewerForm) {
    const { key, field, code, parts, marks } = form
    const about = field !== undefined
      ? `field ${JSON.stringify(field)} is of kind ${code}`
      : marks !== undefined
      ? `an entry with the flags ${marks}`
      : `an entry of ${parts} parts`
    super(
      'newer-release',
      `record ${JSON.stringify(key)}: ${about}, which this release cannot read, because a ` +
        'newer release wrote it. Upgrade this node'
    )
  }
}

/** Entries could not be copied from one shard to another. This is a bug. */
export class LogError extends MillpondError {
  constructor (message: string, cause: unknown) {
    super('LOG_FAILED', message, { changed: 'no', retryable: true, cause })
  }
}

/** A message is damaged, malformed or from another release. */
export class EnvelopeError extends MillpondError {
  constructor (readonly reason: string, detail: string) {
    super('ENVELOPE_REFUSED', `message refused (${reason}): ${detail}`, REFUSED)
  }
}

/** A cursor is damaged, of an unknown format, or of another shard. */
export class CursorError extends MillpondError {
  constructor (message: string) {
    super('CURSOR_INVALID', message, REFUSED)
  }
}

/**
 * A query is invalid: it has an unknown operator, nothing to compare with, or types that cannot be
 * compared.
 */
export class QueryError extends MillpondError {
  constructor (message: string) {
    super('QUERY_REFUSED', message, REFUSED)
  }
}

/** No index covers any condition of a query, so the query would have to read every record. */
export class NotIndexedError extends MillpondError {
  constructor (message: string) {
    super('NOT_INDEXED', message, REFUSED)
  }
}

/** The write took effect, but fewer replicas than asked for confirmed it in time. */
export class WriteConcernError extends MillpondError {
  constructor (
    readonly wanted: string,
    readonly reached: number,
    readonly needed: number,
    readonly timeoutMs: number,
    /** Why no replica counts, if the node that accepted the write is not in sync. */
    readonly reason?: string
  ) {
    super(
      'WRITE_CONCERN',
      `write concern ${wanted} not reached within ${timeoutMs} ms: ${reached} of ${needed} ` +
        'confirmed; the write was applied and will still ' +
        `replicate${reason === undefined ? '' : `. ${reason}`}`,
      { changed: 'yes', retryable: true }
    )
  }
}

/** A write that failed: its key, and the code it failed with. */
export interface FailedWrite {
  readonly key: string
  readonly code: string
}

export interface WritesFailedFacts extends ErrorFacts {
  readonly cache: string
  readonly failed: number
  readonly codes: { readonly [code: string]: number }
  readonly writes: readonly FailedWrite[]
}

/**
 * Some writes failed since the last `flush`. `changed` is 'no' or 'yes' only if that is true of all
 * of them, and `retryable` is true only if all of them are retryable.
 */
export class WritesFailedError extends MillpondError {
  /** How many writes failed. */
  readonly failed: number
  /** The number of failures for each error code. Failures without a code count as OTHER. */
  readonly codes: { readonly [code: string]: number }
  /** The first failed writes, up to `limits.maxFailedKeys`. */
  readonly writes: readonly FailedWrite[]

  constructor ({ cache, failed, codes, writes, ...facts }: WritesFailedFacts) {
    const counts = Object.entries(codes).map(([code, count]) => `${count} ${code}`)
    const keys = writes.slice(0, 3).map(({ key }) => JSON.stringify(key))
    super(
      'WRITES_FAILED',
      `${failed} ${failed === 1 ? 'write' : 'writes'} of cache ${cache} failed since the last ` +
        `flush (${counts.join(', ')}): ${keys.join(', ')}${failed > keys.length ? ', ...' : ''}`,
      facts
    )
    this.failed = failed
    this.codes = codes
    this.writes = writes
  }
}

/** No reply came in time. `changed` is 'no' if no node was asked, or all asked nodes refused. */
export class TimeoutError extends MillpondError {
  constructor (what: string, timeoutMs: number, facts: Partial<ErrorFacts> = {}) {
    super('TIMEOUT', `${what}: no answer within ${timeoutMs} ms`, {
      changed: 'maybe',
      retryable: true,
      ...facts
    })
  }
}

/**
 * An increment without an id or a position got no reply from any replica. It counted once or not at
 * all, so repeating the call could count it twice.
 */
export class OutcomeUnknownError extends MillpondError {
  constructor (key: string, cause: Error) {
    const message = `increment of ${JSON.stringify(key)}: ${cause.message}`
    super(
      'OUTCOME_UNKNOWN',
      `${message}; it may have been applied, so read the counter before you repeat it`,
      {
        changed: 'maybe',
        retryable: false,
        cause
      }
    )
  }
}

/** No node that could do this is reachable right now. */
export class UnavailableError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('UNAVAILABLE', message, { changed: 'no', retryable: true, cause })
  }
}

/** The network reports that the subject of a request has no subscriber. */
export class NobodyListensError extends UnavailableError {}

/** A bounded queue is full: slow down and try again. */
export class BusyError extends MillpondError {
  constructor (message: string) {
    super('TOO_BUSY', message, { changed: 'no', retryable: true })
  }
}

/** The NATS server could not be reached, or closed the connection permanently. */
export class ConnectionError extends MillpondError {
  constructor (message: string, cause?: unknown) {
    super('CONNECTION', message, { changed: 'no', retryable: true, cause })
  }
}

/** The NATS server has denied a subject to this login, by a permission or by a limit. */
export class PermissionError extends MillpondError {
  constructor (
    readonly operation: 'publish' | 'subscribe',
    readonly subject: string,
    changed: Changed = 'no',
    reason = 'the NATS user lacks this permission. Grant the output of millpond permissions for ' +
      "this process's role, name and consumer groups, and start it with that name"
  ) {
    super(
      'PERMISSION_DENIED',
      `NATS refused ${operation === 'publish' ? 'publishing on' : 'subscribing to'} ${subject}: ` +
        reason,
      { changed, retryable: false }
    )
  }
}

/** The store could not be opened, read or written. */
export class StoreError extends MillpondError {
  constructor (message: string, cause?: unknown, facts: Partial<ErrorFacts> = {}) {
    super('STORE', message, { changed: 'maybe', retryable: true, cause, ...facts })
  }
}

/** The call was aborted by its AbortSignal. `cause` is the signal's reason. */
export class AbortedError extends MillpondError {
  constructor (changed: Changed, reason: unknown) {
    super('ABORTED', 'the call was aborted by its signal', {
      changed,
      retryable: true,
      cause: reason
    })
  }
}

/** The node, client or consumer was closed. */
export class ClosedError extends MillpondError {
  /** @param changed whether requests that were already sent may still take effect */
  constructor (what: string, changed: Changed = 'no') {
    super('CLOSED', `${what} is closed`, { ...REFUSED, changed })
  }
}

/** An error from another node, with its original code, message, `changed` and `retryable`. */
export class RemoteError extends MillpondError {
  constructor (code: string, message: string, facts: ErrorFacts) {
    super(code, message, facts)
  }
}
