/** Pages of records, queries, and one record with its fields and its changes as they come. */
import { address, follow, go, use } from './data.mjs'
import { Badge, Card, Choice, Failure, html, instant, NoRecords, Note, submitted,
  Table } from './parts.mjs'

const OPERATORS = {
  '=': 'eq',
  '<': 'lt',
  '<=': 'lte',
  '>': 'gt',
  '>=': 'gte',
  contains: 'contains'
}
const SYNTAX = 'Give conditions with = < <= > >= contains, each once, and commas between them; ' +
  'or JSON.'
const NO_MATCH = 'No record. A text of digits needs quotes: zip="75001".'
const MOST_CHANGES = 20

function valueOf (text) {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}

/** `price<20, country=FR` as JSON; undefined where it cannot be read. JSON stays as it is. */
function whereOf (text) {
  if (text.trim().startsWith('{')) return text
  const where = Object.create(null)
  for (const term of text.split(',')) {
    const [, field, sign, value] = /^\s*([^=<>!]+?)\s+(contains)\s+(\S.*?)\s*$/.exec(term) ??
      /^\s*([^=<>!]+?)\s*(<=|>=|[<>=])\s*([^=<>\s].*?)\s*$/.exec(term) ?? []
    if (field === undefined || where[field]?.[OPERATORS[sign]] !== undefined) return undefined
    where[field] = { ...where[field], [OPERATORS[sign]]: valueOf(value) }
  }
  return JSON.stringify(where)
}

const Fields = ({ of: { fields, unlisted } }) =>
  html`<span class="fields">${
    fields.map(([name, text]) => html`<span><small>${name}</small> ${text}</span>`)
  }${unlisted > 0 && html`<small>and ${unlisted} more</small>`}</span>`

function Page ({ cache, shard, after, only, where }) {
  const asked = where && whereOf(where)
  if (where && !asked) {
    return html`<${Failure} of=${SYNTAX} />`
  }
  const page = where
    ? use('query', { cache, where: asked }, 0)
    : use('records', { cache, shard, after, only }, 0)
  const { records, next, hasMore } = page.value ?? {}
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
  return html`<${Card} title=${title} aside=${html`<div>
      <button onClick=${page.load}>Refresh</button>${' '}
      ${
        next &&
        html`<a class="button" href=${address('records', { cache, only, ...next })}>Next page</a>`
      }</div>`}>
    <${Failure} of=${page.error} />
    ${
      rows
        ? html`<${Table} label="Table of records" rows=${rows} heads=${['Key', 'Fields',
          'Version (UTC)']}
        empty=${
          next ? 'None in these shards. The next page goes on.' : where ? NO_MATCH : 'No record.'
        } />`
        : !page.error && html`<${Note}>Reading…<//>`
    }
    ${
      hasMore &&
      html`<${Note}>These are the first ${rows.length}. Narrow the query for the others.<//>`
    }
  <//>`
}

function OneRecord ({ overview: { health, caches, otherCaches }, cache, name: key }) {
  const { value, error, load } = use('record', { cache, key }, 0)
  const changes = follow('changes', { cache, key }, MOST_CHANGES, load)
  const fields = value?.fields.map(it => [
    html`<span class="value">${it.name}</span>`,
    html`<span class="value">${it.text}</span>`,
    html`<${Badge}>${it.kind}<//>`,
    instant(it.version),
    instant(it.stamp).slice(0, 23),
    instant(it.expires).slice(0, 19),
    it.writers.join(', ')
  ])
  const isHeard = health.isHealthy &&
    [...caches, ...otherCaches].find(it => it.name === cache)?.unheld === 0
  const [tone, word] = !changes.isOpen
    ? ['', 'not following']
    : isHeard
    ? ['good', 'following']
    : ['warning', 'nodes are missing: changes may not come']
  const lines = changes.lines.map(it => [
    instant(it.version),
    it.deleted ? html`<${Badge} tone="warning">deleted<//>` : html`<${Fields} of=${it} />`
  ])
  return html`<${Card} title=${key} aside=${
    value && html`<a href=${address('records', { cache, shard: value.shard, only: 1 })}>
      shard ${value.shard}, placement group ${value.group}</a>`
  }>
      <${Failure} of=${error} />
      ${
        fields && html`<${Table} label="Table of fields" rows=${fields}
        heads=${['Field', 'Value', 'Kind', 'Version (UTC)', 'Entered', 'Expires', 'Taken by']}
        empty=${
          value.deletedVersion
            ? `Deleted at ${instant(value.deletedVersion)} UTC.`
            : 'There is no such record.'
        } />`
      }
      ${value?.unlisted > 0 && html`<${Note}>And ${value.unlisted} more fields.<//>`}<//>
    <${Card} title="Changes as they come"
      aside=${html`<${Badge} tone=${tone}>${word}<//>`}>
      <${Failure} of=${changes.error} />
      <${Table} label="Table of changes" rows=${lines} heads=${['Version (UTC)', 'Changed']}
        empty="None since this record was opened. A record keeps no earlier states." /><//>`
}

export function Records ({ overview, rights, cache = overview.caches[0].name, name, ...position }) {
  if (!rights.mayRead) return html`<${Card} title="Records"><${NoRecords} rights=${rights} /><//>`
  const indexes = overview.caches.find(it => it.name === cache)?.indexes
  const indexed = indexes && Object.entries(indexes).map(([field, kind]) => `${field} (${kind})`)
  const open = submitted(values => go('records', { cache, ...values }))
  return html`<div class="tools" key=${location.hash}>
      <${Choice} label="Cache" options=${overview.cacheNames} value=${cache}
        onPick=${picked => go('records', { cache: picked })} />
      <form onSubmit=${open}><label>Key <input name="key" required defaultValue=${name} /></label>
        <button>Open</button></form>
      <form onSubmit=${open}><label>Where <input name="where" required
        defaultValue=${position.where} placeholder=${'price<20, country=FR'} /></label>
        <button>Query</button></form>
      ${indexed && html`<${Note}>Indexed: ${indexed.join(', ') || 'no field'}<//>`}
    </div>
    ${
      name
        ? html`<${OneRecord} overview=${overview} cache=${cache} name=${name} />`
        : html`<${Page} cache=${cache} ...${position} />`
    }`
}
