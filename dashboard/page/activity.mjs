/** Repairs, moves, hydrations and damage: those under way in the cluster, and events of here. */
import { state, update } from './data.mjs'
import { ago, Badge, Bar, bytes, Card, Choice, count, duration, html, Note,
  Table } from './parts.mjs'

const TONES = { error: 'critical', warn: 'warning' }
const KINDS = {
  all: /./,
  repairs: /repair|shard-reset/,
  moves: /^member|group-phase|drain/,
  memory: /spilled|hydrated|cold/,
  damage: /damaged|data-lost|scrub-|store-|refused|newer-release/
}
const MOVES = {
  syncing: 'fetches, or waits for',
  stale: 'compares after a cut',
  leaving: 'hands over',
  stray: 'passes on what it has of'
}

/** Each as `[kind, text]`. */
function* workOf (phases, figures) {
  for (const [phase, does] of Object.entries(MOVES)) {
    if (phases[phase] > 0) yield ['move', `${does} ${count(phases[phase])} placement groups`]
  }
  if (figures === undefined) return
  const { shardsToFetch, transfers, lag, residency, unreadableShards, lostGroups } = figures
  if (shardsToFetch > 0) {
    yield ['fetch',
      `${count(shardsToFetch)} shards are asked for; ${bytes(figures.fetchedBytes)} fetched so far`]
  }
  for (const { shard, node, percent, bytes: come } of transfers) {
    yield ['fetch',
      html`<${Bar} share=${percent / 100} label="${percent}%" /> shard ${shard} from ${node}, ${
        bytes(come)
      }`]
  }
  if (lag > 0) yield ['repair', `${count(lag)} batches of peers are not merged yet`]
  if (residency?.hydrating > 0) {
    yield ['hydration', `${count(residency.hydrating)} shards come back into memory`]
  }
  if (residency?.isWarmingUp) yield ['hydration', 'the hot set of its last life comes back']
  if (figures.isStoreFailing) {
    yield ['damage', `the store fails; ${bytes(figures.unstoredBytes)} wait for it`]
  }
  if (unreadableShards > 0) {
    yield ['damage', `${count(unreadableShards)} shards need a newer release`]
  }
  if (lostGroups > 0) {
    yield ['damage', `${count(lostGroups)} placement groups began without a store that had them`]
  }
}

const moved = ({ shards, tookMs }) =>
  shards === 0 ? '0' : html`${count(shards)} <small>${duration(tookMs / shards)} each</small>`

const CAUSES = {
  'lost-batches': 'batches were lost, and the peer kept them no longer',
  'no-gap': 'the peer had writes of another node, or of an earlier life',
  offered: 'the peer offered them, or hands them over',
  'cut-off': 'the node had been cut off',
  syncing: 'the node joined, restarted, took over, or found damage'
}

/** Rounds of anti-entropy since the start of each node, and what they repaired last. */
function Repairs ({ all }) {
  const known = all.filter(it => it.figures)
  const rounds = known.map(({ name, cache, figures: { repair: of, shardsToFetch } }) => [
    name,
    cache,
    count(of.rounds),
    bytes(Object.values(of.bytes).reduce((a, b) => a + b, 0)),
    bytes(of.boundBytes),
    count(of.waitingGroups),
    count(shardsToFetch)
  ])
  const last = known
    .flatMap(({ name, cache, figures }) =>
      figures.repair.recent.map(it => ({ name, cache, ...it }))
    )
    .sort((a, b) => b.atMs - a.atMs).slice(0, 20).map(it => [
      it.name,
      it.cache,
      new Date(it.atMs).toLocaleString(),
      html`${count(it.shards)} <small>(no. ${it.examples.join(', ')}${
        it.shards > it.examples.length ? ', …' : ''
      })</small>`,
      it.peer,
      CAUSES[it.cause] ?? it.cause
    ])
  return html`<${Card} title="Anti-entropy">
    <${Table} label="Table of rounds" rows=${rounds} empty="No node tells of its rounds."
      heads=${['Node', 'Cache', 'Rounds#', 'Bytes#', 'Bound#', 'Groups waiting#',
        'Shards asked for#']} />
    <h3>Last repairs</h3>
    <${Table} label="Table of repairs" rows=${last} empty="No shard has lacked anything."
      heads=${['Node', 'Cache', 'When', 'Shards', 'From', 'Why they differed']} /><//>`
}

/** The comparison of contents, since the start of each node. */
function Scrub ({ all }) {
  const rows = all.filter(it => it.figures).map(({ name, cache, figures: { scrub } }) => [
    name,
    cache,
    scrub.periodMs === 0 ? 'off' : duration(scrub.periodMs),
    ...[scrub.rounds, scrub.compared, scrub.uncomparedShards, scrub.differingShards].map(it =>
      count(it)
    )
  ])
  return html`<${Card} title="Scrub">
    <${Table} label="Table of the scrub" rows=${rows} empty="No node tells of its scrub."
      heads=${['Node', 'Cache', 'Period', 'Rounds#', 'Comparisons#', 'Shards not compared#',
        'Shards that differ#']} /><//>`
}

export function Activity ({ overview: { nodes, events, node: self } }) {
  const { kind = 'all' } = state.form
  const all = nodes.flatMap(({ name, phases, status }) =>
    Object.keys(phases).map(cache => ({
      name,
      cache,
      phases: phases[cache],
      figures: status?.value?.[cache]
    }))
  )
  const work = all.flatMap(({ name, cache, phases, figures }) =>
    [...workOf(phases, figures)].map((
      [what, text]
    ) => [name, cache, html`<${Badge} tone=${what === 'damage' ? 'critical' : ''}>${what}<//>`,
      text]
    )
  )
  const memory = all.filter(it => it.figures?.residency).map((
    { name, cache, figures: { residency: of } }
  ) => [
    name,
    cache,
    count(of.resident),
    count(of.cold),
    moved(of.hydrated),
    moved(of.spilled),
    of.hits + of.misses === 0 ? '–' : `${(of.hits / (of.hits + of.misses) * 100).toFixed(1)}%`
  ])
  const unknown = nodes.filter(it => !it.status?.value).map(it => it.name)
  const rows = events.filter(it => KINDS[kind].test(it.type)).map(it => [
    html`<${Badge} tone=${TONES[it.level]}>${it.type}<//>`,
    ago(it.ageMs),
    count(it.count),
    html`<span class="fields">${
      Object.entries(it.facts).map(([name, value]) =>
        html`<span><small>${name}</small> ${String(value)}</span>`
      )
    }</span>`
  ])
  return html`<${Card} title="Under way">
      <${Table} label="Table of work" rows=${work} heads=${['Node', 'Cache', 'Kind', 'Progress']}
        empty="No node tells of a move, a repair, a hydration or damage." />
      ${unknown.length > 0 && html`<${Note}>There is no status of ${unknown.join(', ')}.<//>`}<//>
    ${
      memory.length > 0 && html`<${Card} title="Shards in memory and on disk">
      <${Table} label="Table of residency" rows=${memory}
        heads=${['Node', 'Cache', 'Resident#', 'Cold#', 'Hydrated#', 'Spilled#', 'Hits#']} /><//>`
    }
    <${Repairs} all=${all} />
    <${Scrub} all=${all} />
    <${Card} title="Events of node ${self}" aside=${html`<${Choice} label="Kind of events"
      options=${Object.keys(KINDS)} value=${kind} onPick=${picked => update({ kind: picked })} />`}>
      <${Table} label="Table of events" rows=${rows} empty="None."
        heads=${['Event', 'Last', 'Times in a row#', 'Facts of the last']} /><//>`
}
