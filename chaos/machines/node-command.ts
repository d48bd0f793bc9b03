/** The command line of a node, and the modules that are preloaded to inject faults. */
import type { Locality } from '../../replication/places/nearness.js'
import { INDEXES } from '../../sim/workloads/fields/dated.js'
import { CHAOS, type NatsAccess } from '../network/logins.js'
import { fileOf } from './millpond.js'

/** A module that makes a node behave like one of a later release. */
export const OTHER_RELEASE = fileOf('./other-release.js').href

export interface NodeSettings extends Locality {
  readonly name: string
  readonly cache: string
  /** Default: that of the suite. */
  readonly cluster?: string
  readonly regions?: string | undefined
  readonly servers: readonly string[]
  readonly access?: NatsAccess
  readonly replicas: number
  readonly expectNodes?: number
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  /** Left out if the node keeps its data in memory. */
  readonly data?: string | undefined
  readonly 'memory-mib'?: number | undefined
  readonly 'repair-peer-rate'?: number | undefined
  readonly 'scrub-period-ms'?: number | undefined
  readonly durability?: 'sync' | 'async' | undefined
}

export function nodeArgs ({ servers, access, expectNodes, ...settings }: NodeSettings): string[] {
  const flags = {
    cluster: CHAOS,
    nats: servers.join(),
    'nats-user': access?.user,
    'nats-pass': access?.pass,
    'tls-ca': access?.tls?.caFile,
    ...settings,
    'expect-nodes': expectNodes,
    index: Object.entries(INDEXES).map(index => index.join('=')).join(),
    'log-level': 'warn'
  }
  const args = Object.entries(flags).flatMap(([flag, value]) =>
    value === undefined ? [] : [`--${flag}`, String(value)]
  )
  return settings.data === undefined ? [...args, '--memory'] : args
}

/**
 * Returns the URL of the module that injects faults from inside a node's process (afflictions.ts).
 */
export function faultInjectorUrl (from: { readonly clock: number, readonly slow: number }): string {
  const module = new URL(fileOf('./afflictions.js'))
  for (const [name, value] of Object.entries(from)) module.searchParams.set(name, String(value))
  return module.href
}
