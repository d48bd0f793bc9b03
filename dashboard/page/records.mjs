/** Pages of records, queries, and one record with its fields and its changes as they come. */
import { address, follow, go, use } from './data.mjs'
import { chosenCache } from './nodes.mjs'
import { Badge, Card, Choice, Failure, html, instant, NoRecords, Note, submitted,
  Table } from './parts.mjs'
import { changesBetween } from './record-changes.mjs'

const NO_MATCH = 'No record matches. A number never matches a text: "20" and 020 are texts.'
const MAX_CHANGES = 50

const Fields = ({ of: { fields, unlisted } }) =>
  html`<span class="fields">${
    fields.map(([name, text]) => html`<span><small>${name}</small> ${text}</span>`)
  }${unlisted > 0 && html`<small>and ${unlisted} more</small>`}</span>`

function Page ({ cache, shard, after, only, where, page: number = '1' }) {
  const { value, error, load } = where
    ? use('query', { cache, where, after }, 0)
    : use('records', { cache, shard, after, only }, 0)
  const { records, next } = value ?? {}
  const rows = records?.map(it => [
    html`<a class="value" href=${address('records', { cache, key: it.key })}>${it.key}</a>`,
    html`<${Fields} of=${it} />`,
    instant(it.version).slice(0, 23)
  ])
  const title = where
    ? 'Records that match'
    : only && shard
    ? `Records of shard ${shard}`
    : 'Records'
  const link = (label, position) =>
    html`<a class="button" href=${
      address('records', { cache, only, where, ...position })
    }>${label}</a>`
  const isFirst = number === '1'
  const empty = next
    ? 'None in these shards. The next page goes on.'
    : isFirst
    ? where ? NO_MATCH : 'There are no records.'
    : 'There are no more records.'
  return html`<${Card} title=${title} aside=${html`<div class="tools">
      ${rows && html`<small>Page ${number}${!next && ', the last'}</small>`}
      <button onClick=${load}>Refresh</button>
      ${!isFirst && link('First page', only && { shard })}
      ${next && link('Next page', { ...next, page: Number(number) + 1 })}</div>`}>
    <${Failure} of=${error} />
    ${
      rows
        ? html`<${Table} label="Table of records" rows=${rows} empty=${empty}
          heads=${['Key', 'Fields', 'Version (UTC)']} />`
        : !error && html`<${Note}>Reading…<//>`
    }<//>`
}

const withState = (known, record) => ({
  record,
  changes: known
    ? [...changesBetween(known.record, record), ...known.changes].slice(0, MAX_CHANGES)
    : []
})

function absenceOf ({ ended: [last], clearedAt }) {
  const at = Math.max(last?.endedAt ?? 0, clearedAt ?? 0)
  if (at === 0) return 'There is no such record.'
  return `${last?.endedAt === at && last.hasExpired ? 'Expired' : 'Deleted'} at ${
    instant(at).slice(0, 23)
  } UTC.`
}

function OneRecord ({ cache: { name: cache, state }, name: key }) {
  const stream = follow('changes', { cache, key }, withState)
  // A node has only so many streams, and may refuse this one.
  const record = stream.value?.record ?? (stream.error && use('record', { cache, key }, 0).value)
  const fields = record?.fields.map(it => [
    html`<span class="value">${it.name}</span>`,
    html`<span class="value">${it.text}</span>`,
    html`<${Badge}>${it.kind}<//>`,
    instant(it.version),
    instant(it.writtenAt).slice(0, 23),
    instant(it.expires).slice(0, 19),
    it.writers.map(name => name ?? 'an import or a former node').join(', ')
  ])
  const [tone, word] = !stream.isOpen
    ? ['', 'not following']
    : state === 'ok' || state === 'under-replicated'
    ? ['good', 'following']
    : ['warning', 'nodes are missing: changes may not come']
  const changes = stream.value?.changes.map(it => [
    instant(it.at).slice(0, 23),
    html`<${Badge} tone=${it.what.endsWith('written') ? '' : 'warning'}>${it.what}<//>`,
    html`<${Fields} of=${it} />`
  ])
  return html`<${Card} title=${key} aside=${
    record && html`<a href=${address('records', { cache, shard: record.shard, only: 1 })}>
      shard ${record.shard}, placement group ${record.group}</a>`
  }>
      <${Failure} of=${stream.error} />
      ${
        fields && html`<${Table} label="Table of fields" rows=${fields} empty=${absenceOf(record)}
        heads=${['Field', 'Value', 'Kind', 'Version (UTC)', 'Written (UTC)', 'Expires (UTC)',
          'Written by node']} />`
      }
      ${record?.unlisted > 0 && html`<${Note}>And ${record.unlisted} more fields.<//>`}<//>
    <${Card} title="Changes as they come" aside=${html`<${Badge} tone=${tone}>${word}<//>`}>
      <${Table} label="Table of changes" rows=${changes ?? []} heads=${['Time (UTC)', 'Change',
        'Fields']}
        empty="None since this record was opened. A record keeps no earlier states." /><//>`
}

export function Records ({ overview, rights, cache: named, name, ...position }) {
  if (!rights.mayRead) return html`<${Card} title="Records"><${NoRecords} rights=${rights} /><//>`
  const chosen = named === undefined
    ? chosenCache(overview)
    : overview.caches.find(it => it.name === named) ?? { name: named }
  const { name: cache, indexes } = chosen
  const indexed = indexes && Object.entries(indexes).map(([field, kind]) => `${field} (${kind})`)
  const open = submitted(values => go('records', { cache, ...values }))
  return html`<div class="tools" key=${location.hash}>
      <${Choice} label="Cache" options=${overview.caches.map(it => it.name)} value=${cache}
        onPick=${picked => go('records', { cache: picked })} />
      <form onSubmit=${open}><label>Key <input name="key" required defaultValue=${name} /></label>
        <button>Open</button></form>
      <form onSubmit=${open}><label>Where <input name="where" size="28" required
        autocapitalize="off" defaultValue=${position.where}
        placeholder=${"price < 20 and country = 'FR'"} /></label>
        <button>Query</button></form>
      ${indexed && html`<${Note}>Indexed: ${indexed.join(', ') || 'no field'}<//>`}
    </div>
    ${
      name
        ? html`<${OneRecord} cache=${chosen} name=${name} />`
        : html`<${Page} cache=${cache} ...${position} />`
    }`
}
