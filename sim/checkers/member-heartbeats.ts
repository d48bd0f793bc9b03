/**
 * Separates the periodic requests of consumer group members from other messages. Like the
 * heartbeats of nodes they continue in an idle cluster, so the checks for idleness ignore them
 * (SPEC R5).
 */
import { Messenger } from '../../replication/messages/messenger.js'
import type { SentMessage } from '../network/network.js'
import { patch, type Undo } from '../patch.js'

const PERIODIC: ReadonlySet<unknown> = new Set(['beat', 'starts'])

const waiting = new WeakMap<Messenger, number>()
/** The subjects of their replies. */
const inboxes = new Set<string>()
let isSending = false

/** Watches all processes until it is undone. Watching changes nothing. */
export function watchMemberHeartbeats (): Undo {
  inboxes.clear()
  return patch(
    Messenger.prototype,
    'request',
    original =>
      function (this: Messenger, subject, value, ...rest) {
        if (!PERIODIC.has((value as { op?: unknown } | null)?.op)) {
          return original.call(this, subject, value, ...rest)
        }
        const count = (more: number): unknown => waiting.set(this, memberHeartbeatsOf(this) + more)
        count(1)
        isSending = true
        const answer = original.call(this, subject, value, ...rest)
        isSending = false
        answer.then(() => count(-1), () => count(-1))
        return answer
      }
  )
}

/** Must be called for each message as it is sent. Also true for the replies. */
export function isMemberHeartbeat ({ subject, replyTo = '' }: SentMessage): boolean {
  if (isSending) inboxes.add(replyTo)
  return inboxes.has(replyTo) || inboxes.has(subject)
}

/** Counts the unanswered requests of a process that are member heartbeats. */
export function memberHeartbeatsOf (messenger: Messenger): number {
  return waiting.get(messenger) ?? 0
}
