/** A cell for each shard of a cache, and the hottest shards and keys (stats/cluster-heat.ts). */
import { address, go, state, TICK_MS, update, use } from './data.mjs'
import { Bar, Card, Choice, count, counted, Failure, html, NoRecords, Note, sum,
  Table } from './parts.mjs'

export const PHASE_NAMES = {
  ready: 'in sync',
  syncing: 'fetching',
  stale: 'resyncing',
  leaving: 'handing over',
  stray: 'giving up a partial copy'
}
/** By SHARD_STATE. */
const STATES = ['unknown', 'empty', 'resident', 'cold']
const NAMES = { ...PHASE_NAMES, resident: 'in memory', cold: 'on disk only' }
const WORST_FIRST = ['stale', 'syncing', 'stray', 'leaving', 'ready']
const LEVELS = ['h1', 'h2', 'h3', 'h4', 'h5', 'h6']
/** The scale of writes goes at least so far, so that no quiet or even load looks hot. */
const [MIN_TOP_RATE, MIN_TOP_MEANS] = [20, 10]
const UNITS = { writes: 'writes/s', records: 'records' }
const EVERY_MS = 2 * TICK_MS

async function readSample (response) {
  const bytes = await response.arrayBuffer()
  const length = bytes.byteLength / 10
  return {
    records: new Uint32Array(bytes, 0, length),
    writes: Float64Array.from(new Uint32Array(bytes, length * 4, length), tenths => tenths / 10),
    places: new Uint16Array(bytes, length * 8, length),
    first: Number(response.headers.get('x-first-shard')),
    hasRates: response.headers.get('x-has-rates') === 'true',
    unanswered: Number(response.headers.get('x-unanswered-nodes'))
  }
}

const recordsOf = (cache, shard) => ({ cache, shard, only: 1 })

function phaseOf (replicas) {
  const phases = replicas.map(([, phase]) => phase)
  const isServed = phases.includes('ready') || phases.includes('leaving')
  return isServed ? WORST_FIRST.find(phase => phases.includes(phase)) : 'unavailable'
}

/** @returns the colour of each shard, as the name of a variable of the style sheet */
function coloursOf (sample, mode, placement, top) {
  const phases = placement.map(phaseOf)
  // Writes span powers of ten, so their scale is compressed. Records are spread evenly.
  const shareOf = value => mode === 'writes' ? Math.sqrt(value / top) : value / top
  return Array.from(sample.places, (place, shard) => {
    const phase = phases[place >> 2] ?? 'unknown'
    if (mode === 'replicas' || phase === 'unavailable') return phase
    if (mode === 'memory' || place % 4 === 0) return STATES[place % 4]
    const value = sample[mode][shard]
    return value === 0 ? 'empty' : LEVELS[Math.ceil(shareOf(value) * LEVELS.length) - 1]
  })
}

/** Cells are whole pixels. Their `size` and `columns` stay on the canvas, for pointer and keys. */
function paint (canvas, colours, picked) {
  const width = Math.floor(canvas.clientWidth * devicePixelRatio)
  const area = width * Math.max(width / 4, 280 * devicePixelRatio)
  const size = Math.max(
    1,
    Math.min(40 * devicePixelRatio, Math.floor(Math.sqrt(area / colours.length)))
  )
  const columns = Math.max(1, Math.floor(width / size))
  const height = Math.ceil(colours.length / columns) * size
  Object.assign(canvas, { width, height, columns, size })
  const [pen, style, known] = [canvas.getContext('2d'), getComputedStyle(canvas), {}]
  const side = size - (size > 15 ? 2 : size > 3 ? 1 : 0)
  const placeOf = shard => [shard % columns * size, Math.floor(shard / columns) * size]
  colours.forEach((name, shard) => {
    pen.fillStyle = known[name] ??= style.getPropertyValue(`--${name}`)
    pen.fillRect(...placeOf(shard), side, side)
  })
  if (picked === undefined) return
  const [x, y] = placeOf(picked)
  Object.assign(pen, { strokeStyle: style.color, lineWidth: 2 })
  pen.strokeRect(x - 1, y - 1, side + 2, side + 2)
}

function Picked ({ cache, sample, placement, at }) {
  const [shard, group, kind] = [sample.first + at, sample.places[at] >> 2, sample.places[at] % 4]
  const values = kind === 0
    ? 'no in-sync replica has answered'
    : `${counted(sample.records[at], 'record')}, ${
      count(sample.hasRates ? sample.writes[at] : null)
    } writes/s, ${NAMES[STATES[kind]] ?? 'empty'}`
  const nodes = (placement[group] ?? []).map(([node, phase]) => `${node} (${NAMES[phase]})`)
  return html`<b>Shard ${shard}</b>: ${values}. Placement group ${group}, on ${
    nodes.join(', ') || 'no node'
  }. <a href=${address('records', recordsOf(cache, shard))}>Open its records</a>`
}

function Cells ({ cache, sample, mode, placement }) {
  const picked = state.form.shard < sample.places.length ? state.form.shard : undefined
  const most = (sample[mode] ?? []).reduce((a, b) => Math.max(a, b), 0)
  const mean = sum(sample.writes, it => it) / sample.writes.length
  const top = mode === 'writes'
    ? Math.ceil(Math.max(most, MIN_TOP_RATE, MIN_TOP_MEANS * mean))
    : most
  const colours = coloursOf(sample, mode, placement, top)
  const pick = at => at >= 0 && at < colours.length && at !== picked && update({ shard: at })
  const open = () =>
    state.form.shard !== undefined &&
    go('records', recordsOf(cache, sample.first + state.form.shard))
  const onPoint = ({ target: { columns, size }, offsetX, offsetY, pointerType }) => {
    const [x, y] = [offsetX, offsetY].map(at => Math.floor(at * devicePixelRatio / size))
    state.form.isMouse = pointerType === 'mouse'
    if (x < columns) pick(y * columns + x)
  }
  const onKey = event => {
    const { columns } = event.target
    const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key]
    if (event.key === 'Enter') open()
    if (step === undefined) return
    event.preventDefault()
    pick(state.form.shard === undefined ? 0 : state.form.shard + step)
  }
  const tally = new Map()
  for (const name of colours) tally.set(name, (tally.get(name) ?? 0) + 1)
  const named = [...tally].filter(([name]) => !UNITS[mode] || name.startsWith('un'))
  // A finger cannot hover, so a tap only shows the values.
  return html`<canvas tabindex="0" role="application" ref=${canvas => {
    if (canvas) paint(canvas, colours, picked)
  }} aria-label="Map of ${colours.length} shards by ${mode}. Arrow keys choose one, Enter opens it."
      onPointerMove=${onPoint} onPointerDown=${onPoint} onKeyDown=${onKey}
      onClick=${() => state.form.isMouse && open()} />
    <ul class="legend">
      ${
        UNITS[mode] &&
        html`<li>0 <span class="ramp">${
          ['empty', ...LEVELS].map(name => html`<i class=${name} />`)
        }</span> ${count(top)} ${UNITS[mode]}${mode === 'writes' && ', square-root scale'}</li>`
      }
      ${
        named.map(([name, shards]) =>
          html`<li><i class=${name} />${NAMES[name] ?? name} <b>${count(shards)}</b></li>`
        )
      }
    </ul>
    <p class="note" role="status">${
      picked === undefined
        ? 'Point at a shard, or tap it, to see its values.'
        : html`<${Picked} cache=${cache} sample=${sample} placement=${placement} at=${picked} />`
    }</p>`
}

const rateCell = (rate, all) =>
  html`<${Bar} share=${rate / all} label="of all writes" /> <span class="rate">${
    count(rate)
  }</span>`

function HotKeys ({ cache, total }) {
  const { value = [], error } = use('hot-keys', { cache }, EVERY_MS)
  const rows = value.map(({ key, shard, writesPerSecond }) => [
    html`<a class="value narrow" href=${address('records', { cache, key })}>${key}</a>`,
    shard,
    rateCell(writesPerSecond, total)
  ])
  return html`<${Failure} of=${error} /><${Table} label="Table of hot keys" rows=${rows}
    heads=${['Key', 'Shard#', 'Writes/s#']} empty="No key is being written often." />`
}

function Hottest ({ cache, rights, sample: { writes, records, first } }) {
  const total = sum(writes, it => it)
  const rows = [...writes.keys()].filter(at => writes[at] > 0)
    .sort((a, b) => writes[b] - writes[a]).slice(0, 10).map(at => [
      html`<a href=${address('records', recordsOf(cache, first + at))}>Shard ${first + at}</a>`,
      count(records[at]),
      rateCell(writes[at], total)
    ])
  return html`<div class="columns"><${Card} title="Hottest keys">${
    rights.mayRead
      ? html`<${HotKeys} cache=${cache} total=${total} />`
      : html`<${NoRecords} rights=${rights} />`
  }<//><${Card} title="Hottest shards"><${Table} label="Table of hot shards" rows=${rows}
    heads=${['Shard', 'Records#', 'Writes/s#']} empty="No shard is being written." /><//></div>`
}

export function HeatMap ({ cache, rights, placement }) {
  const { value, error } = use('heat', { cache }, EVERY_MS, readSample)
  const { mode = 'writes' } = state.form
  const choice = html`<${Choice} label="Colour by" value=${mode}
    options=${['writes', 'records', 'memory', 'replicas']} onPick=${it => update({ mode: it })} />`
  return html`<${Card} title="Shards of ${cache}" aside=${choice}>
    <${Failure} of=${
      error ?? (value?.unanswered > 0 &&
        `The writes of ${counted(value.unanswered, 'node')} are missing: there was no answer.`)
    } />
    ${
      value && (value.hasRates || mode !== 'writes')
        ? html`<${Cells} cache=${cache} sample=${value} mode=${mode} placement=${placement} />`
        : html`<${Note}>Counting writes…<//>`
    }<//>${value?.hasRates && html`<${Hottest} cache=${cache} rights=${rights} sample=${value} />`}`
}
