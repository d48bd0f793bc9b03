/**
 * The access control and the HTTP replies of the dashboard (SPEC W2, W3) and of `millpond serve`.
 *
 * The admin token is sent in a header that a page of another site cannot make a browser send, and
 * there is no cookie, so requests cannot be forged. DNS rebinding is detected by the foreign name
 * in the `Host` header.
 */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders,
  ServerResponse } from 'node:http'
import { isIP } from 'node:net'
import { messageOf } from '../engine/base/thrown.js'
import { describe } from '../engine/checks/arguments.js'
import { ConfigError, MillpondError } from '../engine/errors.js'

/** A RefusedRequest becomes an HTTP error response, and never reaches the program. */
export class RefusedRequest extends Error {
  /** @param message says why, and what to do */
  constructor (readonly status: number, message: string) {
    super(message)
  }
}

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

/** How messages name a server and its settings. */
export interface ServerNames {
  readonly server: string
  readonly token: string
  readonly owner: string
  readonly hostsFlag: string
}

const DASHBOARD: ServerNames = {
  server: 'the dashboard',
  token: 'the admin token',
  owner: 'the node',
  hostsFlag: '--dashboard-hosts'
}

/** @throws ConfigError, whose message never contains the token */
export function checkAccess (
  { show = 'status', hosts = [], adminToken }: AccessOptions,
  { server, token, owner, hostsFlag } = DASHBOARD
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
      `hosts of ${server} must be a list of names without a scheme or port, such as ` +
        `a.example, got ${describe(wrong[0])}`
    )
  }
  if (
    adminToken !== undefined && !(typeof adminToken === 'string' && /^[!-~]{16,}$/.test(adminToken))
  ) {
    throw new ConfigError(
      `${token} must have 16 or more printable ASCII characters. Create one with ` +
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
        `${server} is not served under the name ${describe(name)}: open it by its IP ` +
          `address, or add the name to ${hostsFlag}`
      )
    }
    // A proxy may pass on a login of its own in this header.
    const isOffered = wanted !== undefined && authorization?.startsWith('Bearer ') === true
    if (isOffered && !timingSafeEqual(digestOfToken(authorization), wanted)) {
      throw new RefusedRequest(401, `this is not ${token} of ${owner}`)
    }
    const hasToken = wanted !== undefined
    return { mayRead: isOffered || show === 'records', isAdmin: isOffered, hasToken }
  }
}

/** Even a read costs the node work. @throws RefusedRequest for a cross-site request */
export function assertOwnSite (
  { 'sec-fetch-site': site }: IncomingHttpHeaders,
  { server } = DASHBOARD
): void {
  if (site === undefined || site === 'same-origin' || site === 'none') return
  throw new RefusedRequest(403, `${server} refuses requests from pages of other sites`)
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

/** @throws RefusedRequest, before anything is read */
export async function readBody (request: IncomingMessage, maxBytes: number): Promise<Buffer> {
  // Node.js reads no more of a body than this header says.
  if (!(Number(request.headers['content-length']) <= maxBytes)) {
    throw new RefusedRequest(413, `give a content-length of ${maxBytes} at most`)
  }
  const parts: Buffer[] = []
  for await (const part of request) parts.push(part as Buffer)
  return Buffer.concat(parts)
}

/* HTTP replies. Each has the headers that keep a browser from executing untrusted text. */

const SECURITY_HEADERS = {
  'content-security-policy': "default-src 'none'; script-src 'self'; style-src 'self'; " +
    "img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
    "frame-ancestors 'none'; require-trusted-types-for 'script'",
  'x-content-type-options': 'nosniff',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'cache-control': 'no-store',
  // The port has a connection limit, and idle viewers must not lock out a health probe.
  connection: 'close'
}

export const JSON_TYPE = 'application/json; charset=utf-8'

export function beginReply (
  response: ServerResponse,
  type: string,
  more: OutgoingHttpHeaders = {},
  status = 200
): ServerResponse {
  return response.writeHead(status, { ...SECURITY_HEADERS, 'content-type': type, ...more })
}

/** @param json a string is sent as it is */
export function replyJson (response: ServerResponse, json: string | object, status = 200): void {
  beginReply(response, JSON_TYPE, {}, status)
    .end(typeof json === 'string' ? json : JSON.stringify(json))
}

/** Maps an error to an HTTP status and the body `{ error, code? }`. */
function replyToFailure (thrown: unknown): [status: number, body: object] {
  const error = messageOf(thrown)
  if (thrown instanceof RefusedRequest) return [thrown.status, { error }]
  if (!(thrown instanceof MillpondError)) {
    return [thrown instanceof TypeError ? 400 : 500, { error }]
  }
  const { code, retryable } = thrown
  return [code === 'PERMISSION_DENIED' ? 403 : retryable ? 503 : 409, { error, code }]
}

export function replyFailure (response: ServerResponse, thrown: unknown): void {
  const [status, body] = replyToFailure(thrown)
  if (response.headersSent) response.end(`${JSON.stringify(body)}\n`)
  else replyJson(response, body, status)
}
