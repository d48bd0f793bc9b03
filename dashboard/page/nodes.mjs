/** The nodes by zone, the placement groups that each holds, and the heat map of a cache. */
import { go, use } from './data.mjs'
import { HeatMap } from './heat.mjs'
import { ago, Badge, Bar, bytes, Card, Choice, count, Failure, html, Note, sum,
  Table } from './parts.mjs'

const PHASES = ['ready', 'syncing', 'stale', 'leaving', 'stray']
/** An answer that is older belongs to a node that is slow to give the next one. */
const OLD_MS = 5000
/** As in replication/membership/placement.ts. */
const DRAINED_WEIGHT = 2 ** -100

function stateOf ({ status, weight }) {
  if (status === undefined) return ['', 'heard, not asked']
  if (status.failure !== undefined) return ['warning', `no status: ${status.failure}`]
  if (status.value === undefined) return ['', 'asking…']
  const all = Object.values(status.value)
  if (all.some(it => it.isStoreFailing)) return ['critical', 'store fails']
  if (weight === 0) return ['warning', 'leaving']
  if (weight === DRAINED_WEIGHT) return ['warning', 'drained']
  if (all.some(it => it.waitsFor !== undefined)) return ['warning', 'not ready']
  return status.ageMs > OLD_MS ? ['', `ready ${ago(status.ageMs)}`] : ['good', 'ready']
}

function rowOf (node, self) {
  const [tone, text] = stateOf(node)
  const all = node.status?.value && Object.values(node.status.value)
  const memory = all?.flatMap(it => it.residency ?? []) ?? []
  const [used, budget] = [sum(memory, it => it.bytes), memory[0]?.budgetBytes]
  const phases = PHASES.map(phase => [sum(Object.values(node.phases), it => it[phase] ?? 0), phase])
  return [
    html`${node.name} ${node.name === self && html`<small>this node</small>`}`,
    html`<${Badge} tone=${tone}>${text}<//>`,
    [node.zone, node.host].filter(Boolean).join(' / ') || '–',
    phases.filter(([groups]) => groups > 0).map(it => it.join(' ')).join(', ') || 'none',
    count(all && sum(all, it => it.records)),
    count(all && sum(all, it => it.lag)),
    bytes(all && sum(all, it => it.unstoredBytes)),
    budget === undefined
      ? all ? 'no budget' : '–'
      : html`<${Bar} share=${used / budget} label="of its budget" /> ${bytes(used)} of ${
        bytes(budget)
      }`
  ]
}

export function NodeTable ({ overview: { nodes, gone, node } }) {
  const lost = gone.map(
    name => [name, html`<${Badge} tone="critical">gone<//>`, ...Array(6).fill('–')]
  )
  return html`<${Table} label="Table of nodes" rows=${[...nodes.map(it => rowOf(it, node)),
    ...lost]}
    heads=${['Node', 'State', 'Zone', 'Placement groups', 'Records#', 'Batches behind#',
      'Unstored#', 'Memory#']} />`
}

function Placement ({ nodes, holders }) {
  const zones = [...new Set(nodes.map(({ zone }) => zone))]
    .sort((a = '', b = '') => a.localeCompare(b))
  const strip = name => {
    const held = holders.flatMap((all, group) =>
      all.filter(([node]) => node === name).map(([, phase]) => ({ group, phase }))
    )
    const pathOf = phase =>
      held.filter(it => it.phase === phase).map(it => `M${it.group} 0h.85v1h-.85z`).join('')
    return html`<div class="strip"><span>${name}</span>
      <svg viewBox="0 0 ${holders.length} 1" preserveAspectRatio="none" role="img"
        aria-label="${name} holds ${held.length} of ${holders.length} placement groups">
        ${PHASES.map(phase => html`<path class=${phase} d=${pathOf(phase)} />`)}</svg>
      <small>${held.length}</small></div>`
  }
  return html`${
    zones.map(zone => html`<div class="zone"><h3>${zone ?? 'no zone'}</h3>
        <div>${nodes.filter(it => it.zone === zone).map(it => strip(it.name))}</div></div>`)
  }<ul class="legend">${PHASES.map(phase => html`<li><i class=${phase} />${phase}</li>`)}</ul>`
}

export function Nodes ({ overview, cache: named }) {
  const { caches, nodes } = overview
  const cache = caches.find(({ name }) => name === named) ?? caches[0]
  const { value: holders, error } = use('placement', { cache: cache.name })
  return html`<div class="tools">
      <${Choice} label="Cache" options=${caches.map(({ name }) => name)} value=${cache.name}
        onPick=${name => go('nodes', { cache: name })} />
      <${Note}>${count(cache.shards)} shards in ${count(cache.groups)} placement groups,
        ${' '}each on ${cache.replicas} node${cache.replicas > 1 && 's'}<//>
    </div>
    <${HeatMap} cache=${cache.name} node=${overview.node} holders=${holders ?? []} />
    <${Card} title="Placement by zone"><${Failure} of=${error} />
      ${cache.spread && html`<${Note}>${cache.spread.summary}<//>`}
      ${
        cache.spread?.warnings.map(text =>
          html`<p><${Badge} tone="warning">warning<//> ${text}</p>`
        )
      }
      ${holders && html`<${Placement} nodes=${nodes} holders=${holders} />`}<//>
    <${Card} title="Nodes"><${NodeTable} overview=${overview} /><//>`
}
