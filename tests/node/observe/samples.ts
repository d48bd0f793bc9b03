/** The text of a scrape as numbers, and the queries of the files that the package brings. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkout } from '../../support/checkout.js'

/** By name with labels, as in `millpond_records{cache="c"}`. */
export function samplesOf (text: string): Record<string, number> {
  const found = [...text.matchAll(/^([a-z]\S*) (\S+)$/gm)]
  return Object.fromEntries(found.map(([, series = '', value]) => [series, Number(value)]))
}

export const ALERTS_FILE = join(checkout, 'docs/monitoring/alerts.yml')
const rules = readFileSync(ALERTS_FILE, 'utf8').split('- alert: ').slice(1)

/** The query of each alert, by its name. */
export const alerts = new Map(rules.map(rule => [
  rule.slice(0, rule.indexOf('\n')),
  /expr: \|\n((?: {10}.*\n)+)/.exec(rule)?.[1] ?? ''
]))

export const board = JSON.parse(
  readFileSync(join(checkout, 'docs/monitoring/board.json'), 'utf8')
) as {
  readonly panels: ReadonlyArray<{ readonly targets?: ReadonlyArray<{ readonly expr: string }> }>,
  readonly templating: { readonly list: ReadonlyArray<{ readonly query: string }> }
}
export const boardQueries = board.panels.flatMap(({ targets = [] }) => targets.map(it => it.expr))
