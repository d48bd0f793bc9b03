/**
 * Two certificates for nats-servers, one valid and one expired. Both are signed by an authority
 * that the nodes trust, so a node can refuse the second one only because of its date.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runTool } from '../mishap.js'
import { removeOnTeardown, type Scope } from '../scope.js'

const KEY = '-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
/** The openssl configuration of the authority. */
const AUTHORITY = `[ca]
default_ca = authority
[authority]
database = signed.txt
unique_subject = no
rand_serial = yes
new_certs_dir = .
default_md = sha256
policy = subject
[subject]
commonName = supplied
[server]
subjectAltName = IP:127.0.0.1,DNS:localhost`
const DATES = {
  good: '-days 2',
  expired: '-startdate 20200101000000Z -enddate 20200102000000Z'
} as const

export type CertificateKind = keyof typeof DATES

export class Certificates {
  readonly #folder: string

  private constructor (folder: string) {
    this.#folder = folder
  }

  /**
   * The files are removed when the scope ends.
   * @param address an address of the servers besides the loopback
   * @returns undefined if openssl is missing
   */
  static async make (scope: Scope, address = '127.0.0.1'): Promise<Certificates | undefined> {
    const cwd = mkdtempSync(join(tmpdir(), 'millpond-certificates-'))
    removeOnTeardown(scope, () => rmSync(cwd, { recursive: true, force: true }))
    const openssl = (args: string): Promise<unknown> => runTool('openssl', args.split(' '), { cwd })
    try {
      await writeFile(join(cwd, 'authority.conf'), `${AUTHORITY},IP:${address}\n`)
      await writeFile(join(cwd, 'signed.txt'), '')
      await openssl(
        `req -x509 ${KEY} -keyout authority.key -out authority.pem -subj /CN=chaos -days 2`
      )
      await openssl(`req ${KEY} -keyout server.key -out server.csr -subj /CN=localhost`)
      for (const [kind, dates] of Object.entries(DATES)) {
        await openssl(
          `ca -batch -config authority.conf -cert authority.pem -keyfile authority.key ` +
            `-in server.csr -out ${kind}.pem -notext -extensions server ${dates}`
        )
      }
      return new Certificates(cwd)
    } catch (error) {
      scope.log(`cannot create certificates: ${(error as Error).message.split('\n')[0] ?? ''}`)
      return undefined
    }
  }

  /**
   * @param name `authority.pem`, `good.pem`, `expired.pem`, or `server.key`, the key of the last
   *   two
   */
  fileOf (name: string): string {
    return join(this.#folder, name)
  }

  /** A wrapper command that makes a process trust the authority. */
  get trusting (): readonly string[] {
    return ['env', `NODE_EXTRA_CA_CERTS=${this.fileOf('authority.pem')}`]
  }

  /** Text for the configuration of a nats-server. */
  configOf (kind: CertificateKind): string {
    const at = (file: string): string => JSON.stringify(this.fileOf(file))
    return `tls { cert_file: ${at(`${kind}.pem`)}, key_file: ${at('server.key')} }\n`
  }
}
