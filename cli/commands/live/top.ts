/**
 * `millpond top` shows a line with rates for each node of each cache, refreshed in place (SPEC
 * I10).
 */
import { withClient } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { describeTotals } from '../../status/status-cache.js'
import { describeLags } from '../../status/status-consumers.js'
import { describeTopRows, topRowsOf, type TimedNodes } from '../../status/top-rows.js'
import { showLive } from '../../terminal/live.js'
import { askStatus, statusProblems, type StatusFlags } from '../status.js'

export interface TopFlags extends Omit<StatusFlags, 'watch'> {
  readonly every: number
}

export async function runTop (flags: TopFlags): Promise<number> {
  let before: TimedNodes | undefined
  await withClient(flags, client =>
    showLive(async () => {
      // Take the time first: an unresponsive node or a lag measurement delays the end of a refresh.
      const atMs = performance.now()
      const status = await askStatus(client, flags, true)
      const { cluster, nodes, totals = {}, consumerGroups } = status
      const [rows, problems] = [topRowsOf({ nodes, atMs }, before), statusProblems(status)]
      before = { nodes, atMs }
      const heads = [`cluster ${cluster}: ${nodes.length} of its nodes answer`, ...problems]
      const sums = Object.entries(totals).map(([cache, of]) =>
        `cache ${cache}: ${describeTotals(of)}`
      )
      return {
        facts: { cluster, totals, rows, problems, ...consumerGroups && { consumerGroups } },
        text: [`${heads.join('\n')}\n${sums.join('')}`, describeTopRows(rows),
          describeLags(consumerGroups ?? {})]
          .filter(part => part !== '').join('\n')
      }
    }, { ...flags, everyMs: flags.every }))
  return EXIT.ok
}
