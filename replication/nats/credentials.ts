/**
 * The login of a NATS connection (SPEC N3, N4). Files are read again for each dial, so a secret or
 * a certificate is rotated by replacing its file.
 *
 * Invariant: no error message contains a secret.
 */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createSecureContext } from 'node:tls'
import { messageOf } from '../../engine/base/thrown.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'

/**
 * TLS settings. All files are in PEM format. Default: the certificate authorities that Node trusts,
 * and no client certificate.
 */
export interface NatsTls {
  readonly caFile?: string | undefined
  readonly certFile?: string | undefined
  readonly keyFile?: string | undefined
  /** Starts TLS before the greeting, for a server with `handshake_first`. Default: false. */
  readonly handshakeFirst?: boolean | undefined
}

/** The fields of a login in the NATS protocol. */
export type NatsLogin = Partial<
  Record<'user' | 'pass' | 'auth_token' | 'nkey' | 'sig' | 'jwt', string | undefined>
>

/**
 * Returns the login for each connection attempt. It must return synchronously, and a promise is
 * refused. The type allows a promise only so that the authenticators of `@nats-io/transport-node`
 * fit.
 */
export type NatsAuthenticator = (nonce?: string) => NatsLogin | void | Promise<NatsLogin | void>

/**
 * Use at most one login method. The exception is `credsFile`, which can be combined with a token.
 * Default: no login.
 */
export interface NatsCredentials {
  /** Needs `pass` or `passFile`. */
  readonly user?: string | undefined
  readonly pass?: string | undefined
  readonly passFile?: string | undefined
  readonly token?: string | undefined
  readonly tokenFile?: string | undefined
  /** A file with the seed of a user's nkey, which begins with SU. */
  readonly nkeyFile?: string | undefined
  /** A file with a user's JWT and seed, as `nsc` writes it. */
  readonly credsFile?: string | undefined
  readonly authenticator?: NatsAuthenticator | undefined
  /** Set this, even to `{}`, to require TLS. Default: TLS only if the server requires it. */
  readonly tls?: NatsTls | undefined
}

/** Creates an authenticator that signs with an nkey seed. @throws if the seed is invalid */
export type SignerOf = (seed: Uint8Array) => NatsAuthenticator

export const LOGIN_SECRETS = ['pass', 'passFile', 'token', 'tokenFile', 'nkeyFile', 'credsFile',
  'authenticator'] as const

/** Only creds and a token can be combined, as an auth callout needs both. */
export function canCombine (a: string, b: string): boolean {
  return [a, b].includes('credsFile') && [a, b].some(name => name.startsWith('token'))
}

const SEED = /^\s*(SU[A-Z2-7]{56})\s*$/m
const JWT = /^\s*([\w-]+\.([\w-]+)\.[\w-]+)\s*$/m

/** Reads all files once. @throws ConfigError naming the setting, its file and the fault */
export function assertCredentials (given: NatsCredentials, signerOf: SignerOf): void {
  const [first, ...others] = LOGIN_SECRETS.filter(name => given[name] !== undefined)
  const second = others.find(name => !canCombine(first ?? '', name))
  if (second !== undefined) {
    throw new ConfigError(`nats.${first} and nats.${second} are both set. Remove one of them`)
  }
  const hasPass = first === 'pass' || first === 'passFile'
  if (given.user === undefined && hasPass) throw new ConfigError(`nats.${first} needs nats.user`)
  if (given.user !== undefined && first !== undefined && !hasPass) {
    throw new ConfigError(`nats.user and nats.${first} are both set. Remove one of them`)
  }
  if (given.authenticator === undefined) loginOf(given, signerOf)
  assertTls(given.tls ?? {})
}

/** @throws ConfigError */
export function loginOf (given: NatsCredentials, signerOf: SignerOf, nonce?: string): NatsLogin {
  const { user, passFile, tokenFile, nkeyFile, credsFile, authenticator } = given
  if (authenticator !== undefined) return customLogin(authenticator, nonce)
  const signed = (name: string, file: string, text: string): NatsLogin => {
    try {
      return signerOf(Buffer.from(SEED.exec(text)?.[1] ?? ''))(nonce) as NatsLogin
    } catch {
      throw fileError(name, file, 'has no user seed (a line that starts with SU)')
    }
  }
  if (nkeyFile !== undefined) return signed('nkeyFile', nkeyFile, read('nkeyFile', nkeyFile))
  const line = (name: string, file: string): string => read(name, file).replace(/\r?\n$/, '')
  const token = tokenFile === undefined ? given.token : line('tokenFile', tokenFile)
  if (credsFile !== undefined) {
    const text = read('credsFile', credsFile)
    const jwt = JWT.exec(text)?.[1]
    if (jwt === undefined) throw fileError('credsFile', credsFile, 'has no JWT')
    return { ...signed('credsFile', credsFile, text), jwt, auth_token: token }
  }
  const pass = passFile === undefined ? given.pass : line('passFile', passFile)
  return { user, pass, auth_token: token }
}

function customLogin (authenticator: NatsAuthenticator, nonce?: string): NatsLogin {
  let login: unknown
  try {
    login = authenticator(nonce) ?? {}
  } catch (error) {
    throw new ConfigError(`nats.authenticator threw an error: ${messageOf(error)}`, error)
  }
  if (isPlainObject(login)) return login
  if (login instanceof Promise) login.catch(() => {})
  throw new ConfigError(
    'nats.authenticator must return the login fields synchronously, not as a promise'
  )
}

function assertTls ({ caFile, certFile, keyFile }: NatsTls): void {
  if (caFile !== undefined) certificateIn('tls.caFile', caFile)
  if (certFile === undefined && keyFile === undefined) return
  if (certFile === undefined || keyFile === undefined) {
    throw new ConfigError('nats.tls.certFile and nats.tls.keyFile must be set together')
  }
  certificateIn('tls.certFile', certFile)
  const [cert, key] = [read('tls.certFile', certFile), read('tls.keyFile', keyFile)]
  try {
    createSecureContext({ cert, key })
  } catch (error) {
    const fault = `is not the unencrypted key of ${certFile} (${messageOf(error)})`
    throw fileError('tls.keyFile', keyFile, fault)
  }
}

/**
 * Finds a local credential that has expired. A server gives no reason when it refuses a login. Call
 * this only to explain a refusal, because the local clock may be wrong.
 * @returns a description of the expired credential, if there is one
 */
export function expiredCredential (
  { credsFile, tls }: NatsCredentials,
  nowMs: number
): string | undefined {
  const ifExpired = (name: string, file: string | undefined, endOf: (file: string) => number) => {
    try {
      const endMs = file === undefined ? NaN : endOf(file)
      return endMs <= nowMs
        ? fileError(name, file as string, `expired at ${new Date(endMs).toISOString()}`).message
        : undefined
    } catch {
      return undefined // the next dial reports an unreadable file
    }
  }
  return ifExpired('credsFile', credsFile, file => {
    const claims = Buffer.from(JWT.exec(read('credsFile', file))?.[2] ?? '', 'base64url')
    return ((JSON.parse(String(claims)) as { exp?: number }).exp || NaN) * 1000
  }) ??
    ifExpired('tls.certFile', tls?.certFile, file => Date.parse(certificateIn('', file).validTo))
}

function certificateIn (name: string, file: string): X509Certificate {
  const text = read(name, file)
  try {
    return new X509Certificate(text)
  } catch {
    throw fileError(name, file, 'has no certificate in PEM format')
  }
}

function read (name: string, file: string): string {
  try {
    return readFileSync(file, 'utf8')
  } catch (error) {
    const { code } = error as { readonly code?: string }
    // If a secret was passed in place of its file name, it must not be printed.
    const shown = /SU[A-Z2-7]{56}|eyJ[\w-]{20,}\./.test(file) ? 'a secret, not a path' : file
    throw fileError(name, shown, code === 'ENOENT' ? 'does not exist' : `cannot be read (${code})`)
  }
}

function fileError (name: string, file: string, fault: string): ConfigError {
  return new ConfigError(`nats.${name} ${JSON.stringify(file)} ${fault}`)
}
