/**
 * Every subject Millpond uses, in one place. The sender's or receiver's name is a token of its own,
 * so that a server's permissions can vouch for who publishes and who may be asked (see Subjects in
 * ARCHITECTURE.md).
 */
import { isToken, MAX_NAME_CHARS } from '../../engine/checks/names.js'
import { describe } from '../../engine/checks/plain.js'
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
    /** Presence probes. The tokens select the incarnations that a probe is for (strangers.ts). */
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
  if (!subject.startsWith('mpr.')) return !replyTo.startsWith('mp.') && !replyTo.startsWith('mpr.')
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
