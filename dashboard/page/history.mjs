/** Throughput, latencies and the delay of replication at this node, over five minutes or a day. */
import { Chart } from './chart.mjs'
import { go, TICK_MS, use } from './data.mjs'
import { Card, Choice, duration, Failure, html, Note, short } from './parts.mjs'

export const readsOf = it => it.get[0] + it.getAnswer[0]
const quantiles = name => [['median', it => it[name][1]], ['p99', it => it[name][2]]]

const CHARTS = {
  'Throughput per second': [short, [['writes taken', it => it.writes], ['deltas of peers',
    it => it.replication[0]], ['gets', readsOf], ['polls', it => it.pollAnswer[0]]]],
  'Replication delay': [duration, quantiles('replication')],
  'Answers to writes': [duration, quantiles('writeAnswer')],
  'Answers to gets': [duration, quantiles('getAnswer')],
  'Answers to polls': [duration, quantiles('pollAnswer')],
  'Commits to the store': [duration, quantiles('store')],
  'Writes of its own program': [duration, quantiles('put')],
  'Gets of its own program': [duration, quantiles('get')]
}

export function Charts ({ history: { points, stepMs }, titles = Object.keys(CHARTS) }) {
  return html`<div class="columns">${
    titles.map(
      title => html`<${Card} title=${title}><${Chart} label=${title} points=${points} gapMs=${
        stepMs * 5
      }
        format=${CHARTS[title][0]} lines=${CHARTS[title][1]} /><//>`
    )
  }</div>`
}

export function History ({ overview, span }) {
  const isDay = span === 'day'
  const { value, error } = isDay ? use('history', { span }, 20 * TICK_MS) : use('history')
  return html`<div class="tools">
      <${Choice} label="Time" options=${['5 minutes', '24 hours']}
        value=${isDay ? '24 hours' : '5 minutes'}
        onPick=${picked => go('history', picked === '24 hours' ? { span: 'day' } : {})} />
      <${Note}>Of node ${overview.node} since its start, a point each ${
        isDay ? 'minute' : 'second'
      }.
        ${' '}Latencies are estimated from the buckets of its histograms.<//>
    </div><${Failure} of=${error} />${value && html`<${Charts} history=${value} />`}`
}
