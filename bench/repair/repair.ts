/**
 * The benchmark of repair: real nodes on a real nats-server. Bytes and messages are counted by a
 * proxy in front of each node (counting-proxy.ts).
 */

import { ensureServer } from '../ensure-server.js'
import { short, table, targetsTable, type Target } from '../measure.js'
import { bootstrap, narrowBootstrap } from './bootstrap.js'
import { decoding } from './decoding.js'
import { differences, zoneBack } from './differences.js'
import { inSync } from './in-sync.js'
import type { RepairRun } from './repair-run.js'

export interface RepairReport {
  readonly suite: 'repair'
  readonly quick: boolean
  /** Those that have no bound. */
  readonly figures: Readonly<Record<string, number>>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

const PARTS: { readonly [name: string]: (run: RepairRun) => Promise<void> } = {
  differences,
  decoding,
  'zone back': zoneBack,
  'in sync': inSync,
  bootstrap,
  'narrow link': narrowBootstrap
}

/** @param only a part of the name of one of PARTS; '' for all */
export async function runRepair (quick: boolean, only: string): Promise<RepairReport> {
  const parts = Object.entries(PARTS).filter(([name]) => name.includes(only))
  if (parts.length === 0) throw new Error(`the parts are: ${Object.keys(PARTS).join(', ')}`)
  ensureServer('nats-server')
  const run: RepairRun = { quick, figures: {}, targets: [] }
  for (const [, part] of parts) await part(run)
  return { suite: 'repair', ...run, pass: quick || run.targets.every(({ pass }) => pass) }
}

export function repairTable ({ figures, targets }: RepairReport): string {
  const rows = Object.entries(figures).map(([name, value]) => [name, short(value)])
  return [table(rows), targetsTable(targets)].join('\n\n')
}
