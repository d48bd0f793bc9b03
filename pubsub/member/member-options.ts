/** The option `member` of a consumer: how it shares the work of its group (SPEC C24). */
import { checkText } from '../../engine/base/values.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'

export interface MemberOptions {
  /**
   * A static member name, such as the name of a pod. When the member ends, its shards are reserved
   * for the next member of that name, so a restart causes no rebalance. If two members run under
   * one name, the earlier one fails with NameTakenError. Default: none, and the other members take
   * over its shards at once.
   */
  readonly name?: string
  /**
   * How long the shards of a stopped static member stay reserved, in milliseconds from 0 to
   * 3,600,000. Nobody reads them during that time, even if the member never returns. Default:
   * 30,000.
   */
  readonly awayMs?: number
  /**
   * How long the member may keep working on a batch or handler call after one of its shards was
   * reassigned, in milliseconds from 1 to 3,600,000. Then it loses the shard. A longer time allows
   * slower work, but lets a hung program block the shard for longer. Default: 300,000.
   */
  readonly handOverMs?: number
  /**
   * The host of this member. It is preferably assigned shards that have a replica in its own
   * process, then on this host, then in its zone. Default: the host of its node or client.
   */
  readonly host?: string
  /** The zone of this member (see `host`). Default: the zone of its node or client. */
  readonly zone?: string
}

export interface CheckedMember {
  readonly name: string | undefined
  readonly awayMs: number
  readonly handOverMs: number
  readonly host: string | undefined
  readonly zone: string | undefined
  /** For `handle`: the name of its dead-letter cache. */
  readonly deadLetters?: string | undefined
}

const KNOWN: ReadonlySet<string> = new Set<keyof MemberOptions>(['name', 'awayMs', 'handOverMs',
  'host', 'zone'])

/** @throws TypeError, ConfigError, LimitError, ValueError */
export function checkMember (member: unknown, limits: Limits): CheckedMember {
  if (member === undefined || member === true) return checkMember({}, limits)
  if (member === false) {
    throw new ConfigError(
      'member cannot be false, because the consumers of a group always share its shards. To ' +
        'give each consumer every change, give each its own group name, or use watch'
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
        `member.${option} must be a non-empty string, got ${describe(text)}`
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
    throw new ConfigError(
      'member.awayMs applies only to a member with a static name. Set member.name too'
    )
  }
  return { name, awayMs, handOverMs, host, zone }
}
