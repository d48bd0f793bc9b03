/** The throughput of the cluster, and the latencies of this node, over five minutes or a day. */
import { Chart } from './chart.mjs'
import { go, TICK_MS, use } from './data.mjs'
import { Card, Choice, duration, Failure, html, Note, short, sum } from './parts.mjs'

const LATENCIES = {
  'Replication delay': 'replication',
  'Write requests': 'writeAnswer',
  'Get requests': 'getAnswer',
  'Polls of consumers': 'pollAnswer',
  'Commits to disk': 'store',
  'Writes of its own program': 'put',
  'Gets of its own program': 'get'
}

const ChartCard = (
  { title, history: { points, stepMs }, format, lines }
) => html`<${Card} title=${title}><${Chart} label=${title} points=${points} gapMs=${stepMs * 5}
    format=${format} lines=${lines} /><//>`

/** Of one cache, or of all. */
export function Throughput ({ history, cache }) {
  const rate = at => ({ caches }) => {
    const rates = Object.entries(caches ?? {}).filter(([name]) => name === (cache ?? name))
    return rates.length === 0 ? null : sum(rates, ([, it]) => it[at])
  }
  return html`<${ChartCard} title="Throughput of ${cache ?? 'the cluster'}" history=${history}
    format=${short} lines=${[['writes/s', rate(0)], ['reads/s', rate(1)]]} />`
}

export function Latency ({ history, of, title = of }) {
  const lines = ['median', 'p99'].map((label, at) => [label, point => point[LATENCIES[of]][at]])
  return html`<${ChartCard} title=${title} history=${history} format=${duration} lines=${lines} />`
}

export function History ({ overview: { node, caches }, span }) {
  const isDay = span === 'day'
  const { value, error } = isDay ? use('history', { span }, 20 * TICK_MS) : use('history')
  const measured = Object.keys(LATENCIES)
    .filter(of => value?.points.some(point => point[LATENCIES[of]][0] !== null))
  return html`<div class="tools">
      <${Choice} label="Time" options=${['5 minutes', '24 hours']}
        value=${isDay ? '24 hours' : '5 minutes'}
        onPick=${picked => go('history', picked === '24 hours' ? { span: 'day' } : {})} />
      <${Note}>One point each ${isDay ? 'minute' : 'second'}, since node ${node} started.
        ${' '}Dotted lines are events: point at one, or tap it.<//>
    </div><${Failure} of=${error} />${
      value && html`
    <div class="columns">${
      caches.map(({ name }) => html`<${Throughput} history=${value} cache=${name} />`)
    }</div>
    ${measured.length > 0 && html`<h2>Latencies at node ${node}</h2>`}
    <div class="columns">${
      measured.map(of => html`<${Latency} history=${value} of=${of} />`)
    }</div>`
    }`
}
