/**
 * A self-contained SVG chart of a run: a row for each kind of fault, and below them panels on the
 * same time axis.
 *
 *   node-killed   |   ▆▆▆▆        ▆▆▆   |
 *   disk-full     |          ▆▆▆        |
 *   writes / s    |▃▅▆▆▂▆▆▆▆▆▁▇▇▇▇▇▂▇▇▇▇|
 */
import type { Verdict } from '../scenario.js'
import type { LoadSample } from './timeline.js'

const LEFT = 190
const WIDTH = 1000
const ROW = 14
const PANEL = 70
const GAP = 16
/** The samples of a long run are merged into at most this many columns. */
const MAX_COLUMNS = 500

/** The picture has its own colours, so that it can stand in a file of its own. */
const STYLE = `<style>
text { font: 11px sans-serif; fill: #222 } .paper { fill: #fff }
.fault { fill: #e8a33d } .end { fill: #999 } .written { fill: #2a7de1 } .failed { fill: #d1372f }
.late { fill: #8a3ffc } .behind { fill: #0f8f8f } .apart { fill: #999 }
</style>`

type Merge = (values: readonly number[]) => number
const greatest: Merge = values => Math.max(...values)
const mean: Merge = values => values.reduce((sum, value) => sum + value, 0) / values.length

const PANELS: ReadonlyArray<
  readonly [name: string, kind: string, merge: Merge, valueOf: (sample: LoadSample) => number]
> = [
  ['writes per second', 'written', mean, ({ written, forMs }) => written * 1000 / forMs],
  ['calls that failed', 'failed', greatest,
    ({ failed }) => Object.values(failed).reduce((sum, count) => sum + count, 0)],
  ['p99 of writes, ms', 'late', greatest, ({ p99Ms }) => p99Ms],
  ['shards with unread changes', 'behind', greatest, ({ behind }) => behind],
  ['batches that replicas lack', 'apart', greatest, ({ lag }) => lag],
  ['some node is not ready', 'apart', greatest, ({ isWhole }) => isWhole ? 0 : 1]
]

export function chartOf ({ scenario, samples, spans, writtenMs }: Verdict): string {
  const endMs = Math.max(1, samples.at(-1)?.atMs ?? 1)
  const x = (atMs: number): number => LEFT + Math.min(atMs, endMs) / endMs * WIDTH
  const kinds = [...new Set(spans.map(({ kind }) => kind))]
  const rows = kinds.map((kind, row) => {
    const y = row * ROW
    const times = spans.filter(span => span.kind === kind).map(({ fromMs, toMs = endMs }) =>
      box('fault', x(fromMs), y + 2, Math.max(1, x(toMs) - x(fromMs)), ROW - 4)
    )
    return `<text x="0" y="${y + 11}">${escaped(kind)}</text>${times.join('')}`
  })
  const columns = columnsOf(samples)
  const top = kinds.length * ROW + GAP
  const panels = PANELS.map(([name, kind, merge, valueOf], i) => {
    const values = columns.map(column => merge(column.map(valueOf)))
    const most = Math.max(1, ...values)
    const base = top + i * (PANEL + GAP) + PANEL
    const bars = values.flatMap((value, n) => {
      if (value === 0) return []
      const height = value / most * PANEL
      const from = x(columns[n - 1]?.at(-1)?.atMs ?? 0)
      const width = x(columns[n]?.at(-1)?.atMs ?? 0) - from
      return [box(kind, from, base - height, width + 0.3, height)]
    })
    return `<text x="0" y="${base - PANEL + 11}">${name}</text><text x="0" y="${
      base - PANEL + 25
    }">${Math.round(most)} at most</text>${bars.join('')}`
  })
  const height = top + PANELS.length * (PANEL + GAP) + GAP
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${LEFT + WIDTH} ${height}" role="img"`,
    `aria-label="${escaped(scenario)} over time">`,
    STYLE,
    box('paper', 0, 0, LEFT + WIDTH, height),
    ...rows,
    ...panels,
    box('end', x(writtenMs), 0, 1, height - GAP),
    `<text x="${LEFT}" y="${height - 2}">0 s</text>`,
    `<text x="${LEFT + WIDTH - 40}" y="${height - 2}">${Math.round(endMs / 1000)} s</text>`,
    '</svg>\n'
  ].join('\n')
}

function columnsOf (samples: readonly LoadSample[]): LoadSample[][] {
  const size = Math.ceil(samples.length / MAX_COLUMNS)
  const columns: LoadSample[][] = []
  for (let i = 0; i < samples.length; i += size) columns.push(samples.slice(i, i + size))
  return columns
}

function box (kind: string, x: number, y: number, width: number, height: number): string {
  const [left, top, wide, high] = [x, y, width, height].map(each => each.toFixed(1))
  return `<rect class="${kind}" x="${left}" y="${top}" width="${wide}" height="${high}"/>`
}

export function escaped (text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('"', '&quot;')
}
