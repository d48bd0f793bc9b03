/** The figures of docs/sizing.md are those of the model, and of what the benchmark observed. */
import test from 'ava'
import { errorsOf, recordedObservations } from '../../bench/sizing/sizing.js'
import { short } from '../../bench/measure.js'
import { UNIT_COSTS } from '../../cli/sizing/unit-costs.js'
import { millpond } from '../support/millpond-process.js'
import { blocksOf, readSource } from './pages.js'

const page = readSource('docs/sizing.md')

/** The cells of the tables under a heading, without their heads. */
function rowsUnder (heading: string): string[][] {
  const [, text = ''] = page.split(`# ${heading}\n`)
  const [section = ''] = text.split('\n#')
  return section.replaceAll(/^\|.*\n\|-.*\n/gm, '').split('\n').filter(line => line.startsWith('|'))
    .map(line => line.split('|').slice(1, -1).map(cell => cell.trim()))
}

test('the page has each unit cost of the model, and no other (SPEC I15)', t => {
  const { heapBytes, diskBytes, cpuUs, networkBytes, process } = UNIT_COSTS
  const columns: Array<Record<string, number>> = [heapBytes, diskBytes, cpuUs, networkBytes]
  const rows = rowsUnder('Unit costs')
  const printed = columns.map((_, column) =>
    Object.fromEntries(rows.flatMap(([unit = '', , ...costs]) => {
      const cost = costs[column] ?? ''
      return cost === '' ? [] : [[unit.replaceAll('`', ''), Number(cost.replaceAll(',', ''))]]
    }))
  )
  t.deepEqual(printed, columns)
  t.true(page.includes(`${process.baseBytes / 1e6} MB plus ${process.perHeapByte} times its heap`))
})

test('each worked answer of the page is what the command prints (SPEC I15)', async t => {
  const blocks = blocksOf(new Map([['', page]]), 'sh').filter(({ code }) => code.includes(' size '))
  t.true(['100M', '1B'].every(records => blocks.some(({ code }) => code.includes(` ${records} `))))
  for (const { code, output } of blocks) {
    t.is((await millpond(t, code.trim().split(' ').slice(1))).stdout, output ?? '', code)
  }
})

test('the page has the simulated nodes as they were observed', t => {
  const { simulated } = recordedObservations()
  const rows = simulated.flatMap(({ situation, cpuUs, networkBytes = NaN }) => {
    const { regions, nodes, groups, writesPerSecond } = situation
    const { heapBytes = NaN } = simulated.find(({ situation: other }) =>
      other.regions === regions && other.nodes === nodes && other.groups === groups
    ) ?? {}
    if (cpuUs === undefined) {
      return []
    }
    const figures = [heapBytes / 1e6, cpuUs / 10_000, networkBytes / 1000]
    return [[...[regions, nodes, groups, writesPerSecond].map(String), ...figures.map(short)]]
  })
  t.deepEqual(rowsUnder('200 nodes in three regions'), rows)
})

test('the page has the errors of the model in the recorded check (SPEC I15)', t => {
  const errors = errorsOf(recordedObservations().check)
  const figures = ['heapBytes', 'processBytes', 'diskBytes', 'cpuUs', 'networkBytes']
  const rows = [...new Set(errors.map(({ cluster }) => cluster))].map(cluster =>
    figures.map(figure => {
      const error = errors.find(each => each.cluster === cluster && each.figure === figure)
      return `${error?.errorPercent.toFixed(0)} %`
    })
  )
  t.is(rows.length, 3)
  t.deepEqual(rowsUnder('How good the model is').map(row => row.slice(-figures.length)), rows)
})
