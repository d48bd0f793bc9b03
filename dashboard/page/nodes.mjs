/** One cache: its heat map, the share of each node, and the placement of its groups by zone. */
import { go, use } from './data.mjs'
import { HeatMap, PHASE_NAMES } from './heat.mjs'
import { Badge, Bar, bytes, Card, Choice, clock, count, counted, Failure, html, Note, sum,
  Table } from './parts.mjs'

const PHASES = Object.keys(PHASE_NAMES)
const ABSENT_TONES = { down: 'critical', stopped: '', unknown: '' }

function stateOf ({ state, groups, status, failingStores, isMemoryPressed }, isCutOff) {
  if (isCutOff) return ['critical', 'no NATS']
  if (failingStores.length > 0) return ['critical', 'disk fails']
  if (state === 'draining') return ['warning', `draining, ${count(groups)} left`]
  if (state === 'stopping' || state === 'drained') return ['', state]
  if (status.failure !== undefined) return ['warning', 'no answer']
  if (isMemoryPressed) return ['warning', 'short of memory']
  return state === 'ready' ? ['good', state] : ['warning', 'not ready']
}

function rowOf (node, { node: self, isCutOff }, cache) {
  const [tone, text] = stateOf(node, isCutOff)
  const { value } = node.status
  const all = value && Object.values(value)
  const shown = value && (cache === undefined ? all : [value[cache] ?? []].flat())
  const memory = all?.flatMap(it => it.residency ?? []) ?? []
  const [used, budget] = [sum(memory, it => it.bytes), memory[0]?.budgetBytes]
  return [
    html`${node.name} ${node.name === self && html`<small>this node</small>`}`,
    html`<${Badge} tone=${tone}>${text}<//>`,
    [node.zone, node.host].filter(Boolean).join(' / ') || '–',
    ...['records', 'writesPerSecond', 'readsPerSecond', 'lag']
      .map(name => count(shown && sum(shown, it => it[name]))),
    bytes(shown && sum(shown, it => it.unstoredBytes)),
    budget === undefined
      ? all ? 'no budget' : '–'
      : html`<${Bar} share=${used / budget} label="of its budget" /> ${bytes(used)} of ${
        bytes(budget)
      }`
  ]
}

/** @param cache only the nodes of this cache, with their share of it */
export function NodeTable ({ overview, cache }) {
  const present = overview.nodes.filter(({ name }) => cache?.nodes.includes(name) ?? true)
    .map(node => rowOf(node, overview, cache?.name))
  const absent = overview.absent.filter(it => !cache || it.caches.includes(cache.name)).map((
    { name, state, sinceMs }
  ) => [
    name,
    html`<${Badge} tone=${ABSENT_TONES[state]}>${state}<//>${
      sinceMs && state !== 'unknown' && html` <small>since ${clock(sinceMs)} UTC</small>`
    }`,
    ...Array(7).fill('–')
  ])
  return html`<${Table} label="Table of nodes" rows=${[...present, ...absent]}
    heads=${['Node', 'State', 'Zone', 'Records held#', 'Writes/s#', 'Reads/s#', 'Replication lag#',
      'Not on disk yet#', 'Memory#']} />`
}

function Placement ({ nodes, placement }) {
  const zones = [...new Set(nodes.map(({ zone }) => zone))]
    .sort((a = '', b = '') => a.localeCompare(b))
  const strip = name => {
    const held = placement.flatMap((all, group) =>
      all.filter(([node]) => node === name).map(([, phase]) => ({ group, phase }))
    )
    const pathOf = phase =>
      held.filter(it => it.phase === phase).map(it => `M${it.group} 0h.85v1h-.85z`).join('')
    return html`<div class="strip"><span>${name}</span>
      <svg viewBox="0 0 ${placement.length} 1" preserveAspectRatio="none" role="img"
        aria-label="${name} holds ${held.length} of ${placement.length} placement groups">
        ${PHASES.map(phase => html`<path class=${phase} d=${pathOf(phase)} />`)}</svg>
      <small>${held.length}</small></div>`
  }
  return html`${
    zones.map(zone => html`<div class="zone"><h3>${zone ?? 'no zone'}</h3>
        <div>${nodes.filter(it => it.zone === zone).map(it => strip(it.name))}</div></div>`)
  }<ul class="legend">${
    PHASES.map(phase => html`<li><i class=${phase} />${PHASE_NAMES[phase]}</li>`)
  }</ul>`
}

function Shards ({ overview, rights, cache: { name, nodes, spread }, children }) {
  const { value: placement, error } = use('placement', { cache: name })
  return html`<${HeatMap} cache=${name} rights=${rights} placement=${placement ?? []} />${children}
    <${Card} title="Placement groups by node"><${Failure} of=${error} />
      ${spread && html`<${Note}>The nodes are in ${spread.summary}.<//>`}
      ${spread?.warnings.map(text => html`<p><${Badge} tone="warning">warning<//> ${text}</p>`)}
      ${
        placement && html`<${Placement} placement=${placement}
        nodes=${overview.nodes.filter(it => nodes.includes(it.name))} />`
      }<//>`
}

/** The cache that an address names, or else the one with most shards. */
export const chosenCache = ({ caches }, named) =>
  caches.find(({ name }) => name === named) ?? caches.toSorted((a, b) => b.shards - a.shards)[0]

export function Nodes ({ overview, rights, cache: named }) {
  const cache = chosenCache(overview, named)
  const nodes = html`<${Card} title="Nodes of ${cache.name}">
    <${NodeTable} overview=${overview} cache=${cache} /><//>`
  return html`<div class="tools">
      <${Choice} label="Cache" options=${overview.caches.map(it => it.name)} value=${cache.name}
        onPick=${name => go('nodes', { cache: name })} />
      <${Note}>${counted(cache.shards, 'shard')} in ${counted(cache.groups, 'placement group')},
        ${' '}with ${counted(cache.replicas, 'replica')} each<//>
    </div>${
      overview.isCutOff || cache.nodes.length === 0
        ? html`<${Failure} of="The shards are unknown: their nodes cannot be reached." />${nodes}`
        : html`<${Shards} overview=${overview} rights=${rights} cache=${cache}>${nodes}<//>`
    }`
}
