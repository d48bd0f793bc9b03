/**
 * Every subject that Millpond uses, and which role may use it. The name of the sender or receiver
 * is a separate token, so that a server's permissions can control who publishes and who may be
 * asked (see Subjects in ARCHITECTURE.md).
 */
import { describe, isToken, MAX_NAME_CHARS } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'

/** @throws ConfigError if the name is not a valid subject token */
export function checkToken (what: string, name: string): string {
  if (!isToken(name)) {
    throw new ConfigError(
      `${what} ${describe(name)} is invalid. Use 1 to ${MAX_NAME_CHARS} letters, digits, '-' ` +
        "and '_'"
    )
  }
  return name
}

export function subjectsOf (cluster: string) {
  const p = `mp.${cluster}`
  return {
    heartbeat: (node: string) => `${p}.hb.${node}`,
    heartbeats: `${p}.hb.*`,
    /** Asks every node to send a heartbeat now. */
    hello: `${p}.hello`,
    deltas: (cache: string, from: string, to: string) => `${p}.${cache}.d.${from}.${to}`,
    deltasTo: (cache: string, to: string) => `${p}.${cache}.d.*.${to}`,
    /**
     * Presence probes. The tokens select the incarnations that a probe is for
     * (replication/membership/presence-probe.ts).
     */
    presence: (cache: string, tokens: string) => `${p}.${cache}.there.${tokens}`,
    hints: (cache: string, node: string) => `${p}.${cache}.n.${node}`,
    hintsOfCache: (cache: string) => `${p}.${cache}.n.*`,
    /** Requests between nodes, sent by `from` to `to`. */
    peer: (to: string, from: string) => `${p}.ae.${to}.${from}`,
    peerAll: (to: string) => `${p}.ae.${to}.*`,
    acks: (to: string, from: string) => `${p}.ack.${to}.${from}`,
    acksAll: (to: string) => `${p}.ack.${to}.*`,
    writes: (to: string) => `${p}.w.${to}`,
    requests: (to: string) => `${p}.q.${to}`,
    /** The requests that change a consumer group. The token is `tokenOfGroup`, or a wildcard. */
    groupRequests: (to: string, token: string) => `${p}.q.${to}.group.${token}`,
    /** The requests that a reader must not make. */
    administration: (to: string) => `${p}.adm.${to}`,
    /**
     * The prefix of the replies to a node or client. The name is a separate token, so that one
     * wildcard can match all inboxes.
     */
    inbox: (name: string) => `_INBOX_mp.${cluster}.${name}`
  }
}

/** The name of the NATS service that the nodes run. */
export const SERVICE_NAME = 'millpond'

/** The operations of the public API, by the permission that they need. */
export const API_OPERATIONS = {
  write: ['put', 'replace', 'patch', 'unset', 'delete', 'increment', 'addToSet', 'removeFromSet',
    'raiseTo', 'lowerTo', 'applyUpdate', 'write'],
  read: ['get', 'getMany', 'scan', 'query', 'shardOf'],
  /** Their subjects end with the consumer group. */
  consume: ['poll', 'commit', 'extend', 'leave'],
  any: ['describe']
} as const

/** The subjects of the public API. `group` is `tokenOfGroup`, or a wildcard. */
export function apiSubjectsOf (cluster: string) {
  const p = `${SERVICE_NAME}.${cluster}`
  return {
    call: (cache: string, operation: string, group?: string) =>
      `${p}.v1.${cache}.${operation}${group === undefined ? '' : `.${group}`}`,
    changed: (cache: string) => `${p}.v1.${cache}.changed`,
    /** A consumer's request, passed on to the node that has its session. */
    forwarded: (node: string, cache: string, operation: string, group: string) =>
      `${p}.node.${node}.${cache}.${operation}.${group}`
  }
}

/** Whether a subject belongs to the public API, or to the discovery of services. */
function isApiSubject (subject: string): boolean {
  return subject.startsWith(`${SERVICE_NAME}.`) || subject.startsWith('$SRV.')
}

/**
 * Escapes the name of a consumer group, which may be any text, as one token: `a.b` becomes `a%2Eb`.
 */
export function tokenOfGroup (name: string): string {
  return name.replace(
    /[^\w-]+/g,
    text => Buffer.from(text).toString('hex').toUpperCase().replace(/../g, '%$&')
  )
}

export type Subjects = ReturnType<typeof subjectsOf>

/**
 * The subjects on which one region sends to another. No subject within a cluster has this prefix,
 * so the link between two regions needs to carry nothing else (SPEC R57).
 */
export function regionSubjectsOf (from: string, to: string) {
  const p = `mpr.${to}.${from}`
  return {
    all: `${p}.>`,
    offers: (cache: string) => `${p}.o.${cache}`,
    requests: (cache: string, incarnation: number) => `${p}.q.${cache}.${incarnation.toString(36)}`,
    /** The prefix of the reply subjects. */
    answers: (cache: string, incarnation: number) => `${p}.a.${cache}.${incarnation.toString(36)}`
  }
}

/**
 * Whether the reply to a request may be sent to `replyTo`. A client must not be able to make a node
 * publish on a subject that the client is denied. For the same reason, another region gets replies
 * only on its own link.
 */
export function mayAnswerOn (replyTo: string, subject: string): boolean {
  if (!subject.startsWith('mpr.')) {
    return !replyTo.startsWith('mp.') && !replyTo.startsWith('mpr.') && !isApiSubject(replyTo)
  }
  const [, to, from] = subject.split('.')
  return replyTo.startsWith(`mpr.${from}.${to}.a.`)
}

/** The n-th token from the end, 0 being the last. */
export function tokenFromEnd (subject: string, n: number): string {
  const tokens = subject.split('.')
  return tokens[tokens.length - 1 - n] ?? ''
}

/**
 * Whether a pattern is `hintsOfCache`. A consumer that is denied its hints still works, but slowly.
 */
export function isHintPattern (pattern: string): boolean {
  return /^(?:[^.]+\.){3}n\.\*$/.test(pattern)
}

/*
 * The NATS permissions that each role needs, and no others (SPEC N5). The table is built from the
 * functions that name the subjects, so it follows when a subject is renamed.
 */

const LIBRARY_ROLES = ['node', 'writer', 'reader', 'admin'] as const
const API_ROLES = ['api-writer', 'api-reader'] as const
export const ROLES = [...LIBRARY_ROLES, ...API_ROLES] as const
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
  const api = apiSubjectsOf(cluster)
  const calls = (operations: readonly string[], group?: string): string[] =>
    operations.map(operation => api.call(ANY, operation, group))
  const discovery = [`$SRV.*.${SERVICE_NAME}`, `$SRV.*.${SERVICE_NAME}.*`]
  const table: readonly SubjectGrant[] = [
    [LIBRARY_ROLES, [of.hello], [of.hello, of.heartbeats]],
    [ROLES, [], [`${of.inbox(name)}.>`]],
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
    [['node'], [], regions.map(other => regionSubjectsOf(other, cluster).all)],
    [['node'], [api.changed(ANY)], [api.call(ANY, '>'), '$SRV.*', ...discovery]],
    [['node'], [api.forwarded(ANY, ANY, ANY, ANY)], [api.forwarded(name, ANY, ANY, ANY)]],
    [API_ROLES, [...calls(API_OPERATIONS.any), ...discovery], []],
    [['api-writer'], calls(API_OPERATIONS.write), []],
    [['api-reader'], calls(API_OPERATIONS.read), [api.changed(ANY)]],
    [['api-reader'], groupTokens.flatMap(token => calls(API_OPERATIONS.consume, token)), []]
  ]
  const granted = table.filter(([to]) => to.some(role => roles.includes(role)))
  return {
    publish: { allow: granted.flatMap(([, publish]) => publish) },
    subscribe: { allow: granted.flatMap(([, , subscribe]) => subscribe) }
  }
}

const ADMIN_OPS: readonly unknown[] = ['import', 'forget', 'pause', 'place', 'replicas', 'split',
  'merge', 'replay', 'purge', 'catalog']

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
