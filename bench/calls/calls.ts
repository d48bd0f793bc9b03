/** What each call costs beside `putMany`, and what becomes of it under overload. */
import { atLeast, atMost, short, table, targetsTable, type Target } from '../measure.js'
import { measureInterfaces } from './interfaces.js'
import type { Rate } from './load.js'
import { measureOverload } from './overload.js'

export interface CallsReport {
  readonly suite: 'calls'
  readonly rates: Record<string, Rate>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

const PARTS = {
  interfaces: { measure: measureInterfaces, records: 300_000, forMs: 3000 },
  overload: { measure: measureOverload, records: 300_000, forMs: 15_000 }
}
const BATCHED = ['put', 'put with ttlMs', 'patch', 'increment', 'addToSet', 'delete', 'Sink',
  'millpond import', 'millpond ingest', 'millpond export', 'get', 'scan', 'handle', 'Source',
  'AsyncMap']

/** @param only a part of the names of the parts */
export async function runCalls (
  quick: boolean,
  only: string,
  records?: number
): Promise<CallsReport> {
  const parts = Object.entries(PARTS).filter(([name]) => name.includes(only))
  if (parts.length === 0) throw new Error(`--only takes one of ${Object.keys(PARTS).join(', ')}`)
  const rates: CallsReport['rates'] = {}
  for (const [, { measure, ...size }] of parts) {
    const found = await (quick ? measure(2000, 100) : measure(records ?? size.records, size.forMs))
    for (const [name, rate] of found) rates[name] = rate
  }
  const perSecond = (name: string): number => rates[name]?.perSecond ?? NaN
  const targets = [
    ...BATCHED.map(name =>
      atLeast(`${name} / putMany`, perSecond(name) / perSecond('putMany'), 0.5)
    ),
    ...Object.keys(rates).filter(name => name.startsWith('one hot counter'))
      .map(name => atLeast(name, perSecond(name), 20_000)),
    atMost('get beside writes, p95, ms', rates['get, beside 20,000 writes/s']?.p95Ms ?? NaN, 3),
    atLeast(
      '16 clients / 1 client',
      perSecond('putMany, 16 clients') / perSecond('putMany, 1 client'),
      0.8
    )
  ].filter(({ value }) => !quick && !Number.isNaN(value))
  return { suite: 'calls', rates, targets, pass: targets.every(({ pass }) => pass) }
}

export function callsTable ({ rates, targets }: CallsReport): string {
  const rows = Object.entries(rates).map((
    [name, { perSecond, p95Ms = NaN }]
  ) => [name, ...[perSecond, p95Ms].map(short)])
  const head = ['', 'per second', 'p95, ms']
  return [table([head, ...rows]), targetsTable(targets)].join('\n\n')
}
