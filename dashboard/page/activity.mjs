/** Operations under way, the event list, and the background work of each node. */
import { use } from './data.mjs'
import { Badge, Bar, bytes, Card, clock, count, counted, duration, Failure, html, Note, sum,
  Table } from './parts.mjs'

const CAUSES = {
  'lost-batches': 'batches were lost, and the peer no longer had them',
  'no-gap': 'the peer had writes of another node, or from before a restart',
  offered: 'the peer offered them, or is handing them over',
  'cut-off': 'the node had been cut off',
  syncing: 'the node joined, restarted, took over, or found damage'
}
const TONES = { stuck: 'warning', done: 'good' }

export const Operations = ({ overview: { operations }, children }) =>
  html`<${Card} title="Under way">${
    operations.map((
      { title, state, progress, share, endedMs }
    ) => html`<div class="operation ${TONES[state]}"><b>${title}</b>
      <${Bar} share=${share} label="${Math.round(share * 100)}% done" />
      <span><${Badge} tone=${TONES[state]}>${state}<//> ${progress}${
        endedMs && html` <small>since ${clock(endedMs)} UTC</small>`
      }</span></div>`
    )
  }${children}<//>`

export function Events ({ title, limit, aside }) {
  const { value = [], error } = use('events')
  return html`<${Card} title=${title} aside=${aside}><${Failure} of=${error} /><ol class="events">${
    value.slice(0, limit).map(({ atMs, tone, text, count: times, lastMs }) =>
      html`<li><time>${clock(atMs)} UTC</time><i class="dot ${tone}" /><span>${text}.${
        times > 1 && html` <small>${count(times)} times, until ${clock(lastMs)}</small>`
      }</span></li>`
    )
  }</ol><//>`
}

/** Sentences about the work of one replica. */
function* workOf ({ shardsToFetch, fetchedBytes, transfers, residency }) {
  if (shardsToFetch > 0) {
    yield `is fetching ${counted(shardsToFetch, 'shard')}, and has fetched ${bytes(fetchedBytes)}`
  }
  for (const { shard, node, percent, bytes: size } of transfers) {
    yield `has ${percent}% (${bytes(size)}) of shard ${shard} from node ${node}`
  }
  if (residency?.hydrating > 0) {
    yield `is loading ${counted(residency.hydrating, 'shard')} from disk`
  }
  if (residency?.isWarmingUp) yield 'is loading the shards that were hot before its restart'
}

const moved = ({ shards, tookMs }) =>
  shards === 0 ? '0' : html`${count(shards)} <small>${duration(tookMs / shards)} each</small>`

function Memory ({ replicas }) {
  const rows = replicas.filter(it => it.residency).map(({ node, cache, residency: of }) => [
    node,
    cache,
    count(of.resident),
    count(of.cold),
    moved(of.hydrated),
    moved(of.spilled),
    of.hits + of.misses === 0 ? '–' : `${(of.hits / (of.hits + of.misses) * 100).toFixed(1)}%`
  ])
  return rows.length > 0 && html`<${Card} title="Shards in memory and on disk">
    <${Table} label="Table of memory" rows=${rows}
      heads=${['Node', 'Cache', 'In memory#', 'On disk only#', 'Loaded#', 'Evicted#',
        'Hit rate#']} /><//>`
}

function Repairs ({ replicas }) {
  const rounds = replicas.map(({ node, cache, repair }) => [
    node,
    cache,
    count(repair.rounds),
    bytes(sum(Object.values(repair.bytes), it => it)),
    bytes(repair.boundBytes),
    count(repair.waitingGroups)
  ])
  const last = replicas.flatMap(({ node, cache, repair }) =>
    repair.recent.map(it => ({ node, cache, ...it }))
  )
    .sort((a, b) => b.atMs - a.atMs).slice(0, 10)
    .map(
      it => [it.node, it.cache, clock(it.atMs), count(it.shards), it.peer,
        CAUSES[it.cause] ?? it.cause]
    )
  return html`<${Card} title="Anti-entropy">
    <${Table} label="Table of rounds" rows=${rounds} empty="No node has answered."
      heads=${['Node', 'Cache', 'Rounds#', 'Bytes exchanged#', 'Least possible#',
        'Groups waiting#']} />
    <h3>Last repairs</h3>
    <${Table} label="Table of repairs" rows=${last} empty="No shard has needed a repair."
      heads=${['Node', 'Cache', 'Time (UTC)', 'Shards#', 'From', 'Cause']} /><//>`
}

function Scrub ({ replicas }) {
  const rows = replicas.map(({ node, cache, scrub }) => [
    node,
    cache,
    scrub.periodMs === 0 ? 'off' : duration(scrub.periodMs),
    ...[scrub.rounds, scrub.compared, scrub.uncomparedShards, scrub.differingShards].map(it =>
      count(it)
    )
  ])
  return html`<${Card} title="Scrub">
    <${Table} label="Table of the scrub" rows=${rows} empty="No node has answered."
      heads=${['Node', 'Cache', 'Period', 'Rounds#', 'Comparisons#', 'Shards not compared#',
        'Shards that differ#']} /><//>`
}

export function Activity ({ overview }) {
  const replicas = overview.nodes.flatMap(({ name: node, status }) =>
    Object.entries(status.value ?? {}).map(([cache, stats]) => ({ node, cache, ...stats }))
  )
  const work = replicas.flatMap(it =>
    Array.from(workOf(it), text => html`<p>Node ${it.node} ${text} (cache ${it.cache}).</p>`)
  )
  const isIdle = work.length + overview.operations.length === 0
  return html`<${Operations} overview=${overview}>${work}${
    isIdle && html`<${Note}>${
      overview.isCutOff
        ? 'Unknown while this node has no NATS.'
        : 'No drain, split or copy is under way.'
    }<//>`
  }<//>
    <${Events} title="Events" aside=${html`<small>as node ${overview.node} saw them</small>`} />
    <${Memory} replicas=${replicas} /><${Repairs} replicas=${replicas} />
    <${Scrub} replicas=${replicas} />`
}
