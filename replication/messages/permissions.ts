/**
 * The NATS permissions that each role needs, and no others (SPEC N5). The table is built from the
 * functions that name the subjects, so it follows when a subject is renamed.
 */
import { regionSubjectsOf, subjectsOf, tokenOfGroup, type Subjects } from './subjects.js'

export const ROLES = ['node', 'writer', 'reader', 'admin'] as const
export type Role = typeof ROLES[number]

/** Permissions in the format of the nats-server configuration. */
export interface Permissions {
  readonly publish: { readonly allow: readonly string[] }
  readonly subscribe: { readonly allow: readonly string[] }
}

export interface Grantee {
  readonly cluster: string
  /**
   * The name of the user's node or client. `*` allows any name, but such a user can read the
   * replies to all others.
   */
  readonly name: string
  /** The user gets the permissions of all these roles. */
  readonly roles: readonly Role[]
  /** The consumer groups that a reader may run, reset and forget. Default: none. */
  readonly groups?: readonly string[] | 'all' | undefined
  /** For a node, the other regions as listed in `regions.with`. Default: none. */
  readonly regions?: readonly string[] | undefined
}

type SubjectGrant = readonly [roles: readonly Role[], publish: string[], subscribe: string[]]

const ANY = '*'

export function permissionsOf (
  { cluster, name, roles, groups = [], regions = [] }: Grantee
): Permissions {
  const of = subjectsOf(cluster)
  // With `>` alone this would also match `ae.there.<from>`, the requests to a node named "there".
  const presence = of.presence(ANY, '*.>')
  const groupTokens = groups === 'all' ? [ANY] : groups.map(tokenOfGroup)
  const table: readonly SubjectGrant[] = [
    [ROLES, [of.hello], [of.hello, of.heartbeats, `${of.inbox(name)}.>`]],
    [['writer', 'admin', 'node'], [of.writes(ANY)], []],
    [['reader', 'admin', 'node'], [of.requests(ANY)], [of.hintsOfCache(ANY)]],
    [['reader'], groupTokens.map(token => of.groupRequests(ANY, token)), []],
    [['admin', 'node'], [of.groupRequests(ANY, ANY), of.administration(ANY)], []],
    [['node'], [], [of.groupRequests(name, ANY)]],
    [['node'], [of.heartbeat(name), of.hints(ANY, name)], [of.administration(name)]],
    [['node'], [`${of.inbox(ANY)}.>`], [of.writes(name), of.requests(name)]],
    [['node'], [of.deltas(ANY, name, ANY)], [of.deltasTo(ANY, name)]],
    [['node'], [of.peer(ANY, name), of.acks(ANY, name)], [of.peerAll(name), of.acksAll(name)]],
    [['node'], [presence], [presence]],
    [['node'], regions.map(other => regionSubjectsOf(cluster, other).all), []],
    [['node'], [], regions.map(other => regionSubjectsOf(other, cluster).all)]
  ]
  const granted = table.filter(([to]) => to.some(role => roles.includes(role)))
  return {
    publish: { allow: granted.flatMap(([, publish]) => publish) },
    subscribe: { allow: granted.flatMap(([, , subscribe]) => subscribe) }
  }
}

const ADMIN_OPS: readonly unknown[] = ['import', 'forget', 'pause', 'place', 'replicas', 'split',
  'merge', 'replay', 'purge']

/** These operations name a consumer group, but do not change it. */
const OBSERVER_OPS: readonly unknown[] = ['members', 'paused', 'starts', 'cursors', 'deadLetters']

/**
 * Chooses the subject of a request, so that a NATS server can check the permission that it needs. A
 * node refuses the request on any other subject.
 */
export function subjectOfRequest (subjects: Subjects, node: string, request: unknown): string {
  const { op, mayEndPause, consumerGroup, isStart } = Object(request) as Record<string, unknown>
  if (ADMIN_OPS.includes(op) || mayEndPause !== undefined) return subjects.administration(node)
  const observes = OBSERVER_OPS.includes(op) && isStart !== true
  if (typeof consumerGroup !== 'string' || observes) return subjects.requests(node)
  return subjects.groupRequests(node, tokenOfGroup(consumerGroup))
}
