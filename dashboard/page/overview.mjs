/** The first view: what is wrong and what to do, then rates, latencies, members and lag. */
import { use } from './data.mjs'
import { GroupTable } from './groups.mjs'
import { Charts, readsOf } from './history.mjs'
import { NodeTable } from './nodes.mjs'
import { Badge, Card, count, duration, html, short, sum, Tile, withCode } from './parts.mjs'

/** Tiles are of so many seconds: those of one second jump. */
const CALM_POINTS = 5

function Verdict ({ overview: { troubles, isPartial, node }, isStale }) {
  const [tone, title, text] = isStale
    ? ['unknown', 'State unknown', 'The figures below are not of now.']
    : troubles.length > 0
    ? [troubles[0].severity,
      `${troubles.length} ${troubles.length === 1 ? 'thing needs' : 'things need'} attention`]
    : isPartial
    ? ['unknown', 'Looking…', 'Some nodes or consumer groups have not answered yet.']
    : ['good', 'All is well',
      `Every placement group has its copies, and node ${node} sees no trouble.`]
  return html`<section class="card verdict ${tone}" aria-label="Health">
    <div role="status"><h2>${title}</h2>${text && html`<p>${text}</p>`}</div>
    ${
      troubles.length > 0 &&
      html`<ul>${
        troubles.map((
          { severity, text: what, advice, alert }
        ) => html`<li><${Badge} tone=${severity}>${severity}<//>
          <div><b>${what}</b><p>${withCode(advice)} <small>${alert}</small></p></div></li>`)
      }</ul>`
    }
  </section>`
}

function Tiles ({ overview: { nodes, gone, caches }, points }) {
  const last = points.slice(-CALM_POINTS)
  const mean = of => last.length === 0 ? null : Math.round(sum(last, of) / last.length)
  const worst = (...names) => {
    const all = last.flatMap(point => names.map(name => point[name][2])).filter(it => it !== null)
    return duration(all.length === 0 ? null : Math.max(...all))
  }
  const own = nodes[0].status?.value
  const looks = caches.map(({ consumers }) => consumers?.value)
  const groups = looks.includes(undefined) ? undefined : looks.flatMap(it => it.groups)
  const oldestMs = groups && Math.max(0, ...groups.map(({ lag }) => lag.ageMs))
  return html`<dl class="tiles">
    <${Tile} label="Nodes" value=${nodes.length}
      note=${gone.length > 0 ? `${gone.length} gone` : 'in view'} />
    <${Tile} label="Records" value=${short(own && sum(Object.values(own), it => it.records))}
      note="here, every 10 s" />
    <${Tile} label="Writes/s" value=${short(mean(it => it.writes))}
      note="here, p99 ${worst('writeAnswer', 'put')}" />
    <${Tile} label="Gets/s" value=${short(mean(readsOf))}
      note="here, p99 ${worst('getAnswer', 'get')}" />
    <${Tile} label="Replication" value=${worst('replication')} note="p99 delay to here" />
    <${Tile} label="Keys waiting" value=${count(groups && sum(groups, ({ lag }) => lag.keys))}
      note="oldest ${duration(oldestMs)}" />
  </dl>`
}

export function Overview ({ overview, isStale }) {
  const { value: history } = use('history')
  return html`<${Verdict} overview=${overview} isStale=${isStale} />
    <${Tiles} overview=${overview} points=${history?.points ?? []} />
    ${
      history &&
      html`<${Charts} history=${history} titles=${['Throughput per second',
        'Replication delay']} />`
    }
    <${Card} title="Consumer groups"><${GroupTable} overview=${overview} /><//>
    <${Card} title="Nodes"><${NodeTable} overview=${overview} /><//>`
}
