/** The option `member` of a consumer: how it shares the work of its group (SPEC C24). */
import { checkText } from '../../engine/base/values.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'

export interface MemberOptions {
  /**
   * A static name, such as that of a pod. The shards of a member that ends wait for the next one of
   * its name, so a restart moves nothing. Of two that run under one name, the earlier one fails
   * with NameTakenError. Default: none; the others take its shards at once.
   */
  readonly name?: string
  /**
   * How long the shards of a static name wait, and are read by nobody: 0 to 3,600,000. A member
   * that is removed for good leaves them unread as long. Default 30,000.
   */
  readonly awayMs?: number
  /**
   * How long it may go on with a batch or call after one of its shards is to move to another
   * member: 1 to 3,600,000. Then it loses the shard. Longer allows slower work, and lets a program
   * that hangs hold the shard up as long. Default 300,000.
   */
  readonly handOverMs?: number
  /** It is given shards with a replica in its process first; else on this `host` of nodes ... */
  readonly host?: string
  /** ... else in this zone. Default of both: those of its node or client. */
  readonly zone?: string
}

export interface CheckedMember {
  readonly name: string | undefined
  readonly awayMs: number
  readonly handOverMs: number
  readonly host: string | undefined
  readonly zone: string | undefined
  /** Of a handling: the name of its cache for dead letters. */
  readonly deadLetters?: string | undefined
}

const KNOWN: ReadonlySet<string> = new Set<keyof MemberOptions>(['name', 'awayMs', 'handOverMs',
  'host', 'zone'])

/** @throws TypeError, ConfigError, LimitError, ValueError */
export function checkMember (member: unknown, limits: Limits): CheckedMember {
  if (member === undefined || member === true) return checkMember({}, limits)
  if (member === false) {
    throw new ConfigError(
      'member cannot be false: the consumers of a group share its shards. To give each of them ' +
        'every change, use a group name for each, or watch'
    )
  }
  if (!isPlainObject(member)) {
    throw new TypeError(`member must be an object such as { name }, got ${describe(member)}`)
  }
  assertKnown(member, KNOWN, 'member')
  const {
    name,
    host,
    zone,
    handOverMs = intervals.handOverMs,
    awayMs = name === undefined ? 0 : intervals.memberAwayMs
  } = member as MemberOptions
  for (const [option, text] of Object.entries({ name, host, zone })) {
    if (text === undefined) continue
    if (typeof text !== 'string' || text === '') {
      throw new TypeError(
        `member.${option} must be a text that is not empty, got ${describe(text)}`
      )
    }
    checkText(text, `member.${option}`, limits.maxConsumerGroupBytes)
  }
  for (
    const [option, ms, least] of [['awayMs', awayMs, 0], ['handOverMs', handOverMs, 1]] as const
  ) {
    if (Number.isInteger(ms) && ms >= least && ms <= intervals.maxMemberAwayMs) continue
    throw new ConfigError(
      `member.${option} must be an integer from ${least} to ${intervals.maxMemberAwayMs}, got ` +
        describe(ms)
    )
  }
  if (name === undefined && awayMs > 0) {
    throw new ConfigError('member.awayMs is for a member that comes back: give it a name')
  }
  return { name, awayMs, handOverMs, host, zone }
}
