/** The first view: what is wrong and what to do, then the totals of the cluster and its parts. */
import { Events, Operations } from './activity.mjs'
import { address, use } from './data.mjs'
import { GroupTable } from './groups.mjs'
import { Latency, Throughput } from './history.mjs'
import { NodeTable } from './nodes.mjs'
import { Badge, Card, count, counted, duration, html, short, sum, Table, Tile,
  withCode } from './parts.mjs'

const CACHE_STATES = {
  ok: ['good', 'healthy'],
  'under-replicated': ['warning', 'fewer replicas'],
  'partly-unavailable': ['critical', 'partly unavailable'],
  unreachable: ['critical', 'unreachable'],
  unknown: ['', 'unknown']
}

const Alert = (
  { of: { severity, title, details, action, lastResort, rule } }
) => html`<section class="card verdict ${severity}" aria-label=${title}>
    <header><h2>${title}</h2><small>${rule}</small></header>
    ${details.map(text => html`<p>${withCode(text)}</p>`)}
    <p class="action"><b>What to do:</b> ${withCode(action)}</p>
    ${lastResort && html`<p class="note">${withCode(lastResort)}</p>`}</section>`

function Verdict ({ overview: { alerts, isPartial, nodes }, freshness }) {
  const [tone, title, text] = freshness === 'stale'
    ? ['', 'State unknown', 'The numbers below are out of date.']
    : alerts.length > 0
    ? []
    : isPartial || freshness === 'updating'
    ? ['', 'Checking…', 'Some nodes or consumer groups have not answered yet.']
    : ['good', 'All is well',
      `${counted(nodes.length, 'node')} up, and every placement group has all its replicas.`]
  return html`<div class="stack" role="status" aria-label="Health">${
    title &&
    html`<section class="card verdict brief ${tone}"><h2>${title}</h2><p>${text}</p></section>`
  }${alerts.map(it => html`<${Alert} of=${it} />`)}</div>`
}

/** The sum over caches. It is marked as a bound if parts of the cluster are missing from it. */
function total (caches, name, format) {
  const known = caches.flatMap(({ totals }) => totals ?? [])
  if (known.length === 0) return '–'
  const value = sum(known, it => it[name])
  const isLow = value > 0 && (known.length < caches.length || known.some(it => it.isPartial))
  const isHigh = name === 'records' && known.some(it => it.isUpperBound)
  return `${isLow && isHigh ? '≈ ' : isLow ? '≥ ' : isHigh ? '≤ ' : ''}${format(value)}`
}

/** The lag of all consumer groups of these caches; undefined unless all are known. */
function lagsOf (caches) {
  const lists = caches.map(({ consumers }) => consumers?.value?.groups)
  return lists.includes(undefined) ? undefined : lists.flat().map(({ lag }) => lag)
}

function Tiles ({ overview: { nodes, absent, caches } }) {
  const lags = lagsOf(caches)
  const missing = ['down', 'unknown']
    .map(state => [absent.filter(it => it.state === state).length, state]).filter(([n]) => n > 0)
  const all = nodes.length + sum(missing, ([n]) => n)
  const large = value => (value < 1e6 ? count : short)(value)
  return html`<dl class="tiles">
    <${Tile} label="Nodes up" value="${nodes.length} of ${all}"
      note=${missing.map(it => it.join(' ')).join(', ') || 'none is down'} />
    <${Tile} label="Records" value=${total(caches, 'records', large)}
      note="in ${counted(caches.length, 'cache')}" />
    <${Tile} label="Writes/s" value=${
      total(caches, 'writesPerSecond', large)
    } note="all nodes, last 5 s" />
    <${Tile} label="Reads/s" value=${
      total(caches, 'readsPerSecond', large)
    } note="keys read by gets" />
    <${Tile} label="Replication lag" value=${total(caches, 'replicationLag', count)}
      note="batches not merged" />
    <${Tile} label="Consumer lag" value=${count(lags && sum(lags, it => it.keys))}
      note=${
        lags?.some(it => it.keys > 0)
          ? `keys, oldest ${duration(Math.max(...lags.map(it => it.ageMs)))}`
          : 'keys waiting'
      } />
  </dl>`
}

function CacheTable ({ overview: { caches, nodes } }) {
  const rows = caches.map(cache => {
    const lacksDisk = cache.state === 'ok' &&
      nodes.some(it => it.failingStores.includes(cache.name))
    const [tone, text] = lacksDisk ? ['warning', 'a disk fails'] : CACHE_STATES[cache.state]
    const lags = lagsOf([cache])
    return [
      html`<a href=${address('nodes', { cache: cache.name })}>${cache.name}</a>`,
      html`<${Badge} tone=${tone}>${text}<//>`,
      ...['records', 'writesPerSecond', 'readsPerSecond', 'replicationLag']
        .map(name => total([cache], name, count)),
      count(lags && sum(lags, it => it.keys)),
      count(cache.shards),
      cache.replicas
    ]
  })
  return html`<${Table} label="Table of caches" rows=${rows} heads=${['Cache', 'State', 'Records#',
    'Writes/s#', 'Reads/s#', 'Replication lag#', 'Consumer lag#', 'Shards#', 'Replicas#']} />`
}

export function Overview ({ overview, freshness }) {
  const { value: history } = use('history')
  return html`<${Verdict} overview=${overview} freshness=${freshness} />
    ${overview.operations.length > 0 && html`<${Operations} overview=${overview} />`}
    <${Tiles} overview=${overview} />
    ${
      history && html`<div class="columns"><${Throughput} history=${history} />
      <${Latency} history=${history} of="Replication delay"
        title="Replication delay at node ${overview.node}" /></div>`
    }
    <${Card} title="Caches"><${CacheTable} overview=${overview} /><//>
    <${Card} title="Nodes"><${NodeTable} overview=${overview} /><//>
    <${Card} title="Consumer groups"><${GroupTable} overview=${overview} /><//>
    <${Events} title="Recent events" limit=${6}
      aside=${html`<a href="#activity">All events</a>`} />`
}
