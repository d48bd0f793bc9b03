/** HTTP replies. Each has the headers that keep a browser from executing untrusted text. */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { messageOf } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'
import { RefusedRequest } from '../refusal.js'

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

const JSON_TYPE = 'application/json; charset=utf-8'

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
