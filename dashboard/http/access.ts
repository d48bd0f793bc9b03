/**
 * Who may see and do what (SPEC W2, W3).
 *
 * The token comes in a header, which no page of another site can make a browser send, so there is
 * no cookie to forge a request with. A site that points its own name at this port (DNS rebinding)
 * is told by that name in `Host`.
 */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { isIP } from 'node:net'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { RefusedRequest } from '../refusal.js'

export interface AccessOptions {
  /**
   * What a viewer without the token sees. `'status'` (default): statistics, and the names of nodes,
   * caches, consumer groups and members. `'records'`: keys and values too, regardless of that
   * viewer's NATS permissions.
   */
  readonly show?: 'status' | 'records'
  /**
   * Host names under which the page may be opened. IP addresses and localhost are always allowed.
   */
  readonly hosts?: readonly string[]
  /**
   * A token of 16 or more printable ASCII characters. Its bearer can read records, pause and reset
   * consumer groups, and replay dead letters. Default: none, so nothing can be changed.
   */
  readonly adminToken?: string
}

export interface Rights {
  readonly mayRead: boolean
  readonly isAdmin: boolean
  /** Whether the dashboard has a token at all. */
  readonly hasToken: boolean
}

/** @throws RefusedRequest on a foreign host name, and on a wrong token */
export type AccessCheck = (headers: IncomingHttpHeaders) => Rights

/** Digests have a fixed length, so the comparison does not leak the length of the token either. */
const digestOfToken = (token: string): Buffer => createHash('sha256').update(token).digest()

/** @throws ConfigError, whose message never contains the token */
export function checkAccess (
  { show = 'status', hosts = [], adminToken }: AccessOptions
): AccessCheck {
  if (!['status', 'records'].includes(show)) {
    throw new ConfigError(`show of the dashboard must be status or records, got ${describe(show)}`)
  }
  const given: unknown = hosts
  const wrong: unknown[] = Array.isArray(given)
    ? given.filter(it => typeof it !== 'string' || !/^[\w.-]+$/.test(it))
    : [given]
  if (wrong.length > 0) {
    throw new ConfigError(
      'hosts of the dashboard must be a list of names without a scheme or port, such as ' +
        `a.example, got ${describe(wrong[0])}`
    )
  }
  if (
    adminToken !== undefined && !(typeof adminToken === 'string' && /^[!-~]{16,}$/.test(adminToken))
  ) {
    throw new ConfigError(
      'the admin token must have 16 or more printable ASCII characters. Create one with ' +
        '"openssl rand -hex 16"'
    )
  }
  const names = new Set(['localhost', ...hosts.map(name => name.toLowerCase())])
  const wanted = adminToken === undefined ? undefined : digestOfToken(`Bearer ${adminToken}`)
  return ({ host = '', authorization }) => {
    const name = host.toLowerCase().replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
    if (isIP(name) === 0 && !names.has(name)) {
      throw new RefusedRequest(
        403,
        `the dashboard is not served under the name ${describe(name)}: open it by its IP ` +
          'address, or add the name to --dashboard-hosts'
      )
    }
    // A proxy may pass on a login of its own in this header.
    const isOffered = wanted !== undefined && authorization?.startsWith('Bearer ') === true
    if (isOffered && !timingSafeEqual(digestOfToken(authorization), wanted)) {
      throw new RefusedRequest(401, 'this is not the admin token of the node')
    }
    const hasToken = wanted !== undefined
    return { mayRead: isOffered || show === 'records', isAdmin: isOffered, hasToken }
  }
}

/** Even a read costs the node work. @throws RefusedRequest for a cross-site request */
export function assertOwnSite ({ 'sec-fetch-site': site }: IncomingHttpHeaders): void {
  if (site === undefined || site === 'same-origin' || site === 'none') return
  throw new RefusedRequest(403, 'the dashboard refuses requests from pages of other sites')
}

/** @throws RefusedRequest */
export function assertRight (rights: Rights, needed: 'mayRead' | 'isAdmin'): void {
  if (rights[needed]) return
  if (rights.hasToken) throw new RefusedRequest(401, 'this needs the admin token')
  throw new RefusedRequest(
    403,
    needed === 'isAdmin'
      ? 'the dashboard is read-only: start the node with --admin-token-file'
      : 'records are not shown: start the node with --admin-token-file or --dashboard records'
  )
}
