/** An operator, an account and its users, as `nsc` would issue them. */
import { nkeys } from '@nats-io/transport-node'

interface KeyPair {
  getPublicKey(): string
  getSeed(): Uint8Array
  sign(bytes: Uint8Array): Uint8Array
}

const keys = nkeys as Record<'createOperator' | 'createAccount' | 'createUser', () => KeyPair>
const UNLIMITED = { subs: -1, data: -1, payload: -1 }

export function newNkey (): { readonly publicKey: string, readonly seed: string } {
  const pair = keys.createUser()
  return { publicKey: pair.getPublicKey(), seed: Buffer.from(pair.getSeed()).toString() }
}

function jwtOf (issuer: KeyPair, sub: string, nats: object, exp?: number): string {
  const claims = { jti: sub, iat: 1, exp, iss: issuer.getPublicKey(), sub, nats }
  const signed = [{ typ: 'JWT', alg: 'ed25519-nkey' }, claims]
    .map(part => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  return `${signed}.${Buffer.from(issuer.sign(Buffer.from(signed))).toString('base64url')}`
}

export function newOperator () {
  const [operator, account] = [keys.createOperator(), keys.createAccount()]
  const limits = { ...UNLIMITED, conn: -1, wildcards: true }
  const ofAccount = jwtOf(operator, account.getPublicKey(), { type: 'account', version: 2, limits })
  return {
    config: `operator: ${jwtOf(operator, operator.getPublicKey(), { type: 'operator', version: 2 })}
      resolver: MEMORY
      resolver_preload: { ${account.getPublicKey()}: ${ofAccount} }\n`,
    /** @param endSeconds since 1970 */
    creds (endSeconds?: number): string {
      const { publicKey, seed } = newNkey()
      const jwt = jwtOf(account, publicKey, { type: 'user', version: 2, ...UNLIMITED }, endSeconds)
      return `-----BEGIN NATS USER JWT-----\n${jwt}\n------END NATS USER JWT------\n\n` +
        `-----BEGIN USER NKEY SEED-----\n${seed}\n------END USER NKEY SEED------\n`
    }
  }
}
