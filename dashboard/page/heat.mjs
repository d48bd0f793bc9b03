/** A cell for each shard. The bytes of a sample are described in figures/shard-heat.ts. */
import { address, go, state, TICK_MS, update, use } from './data.mjs'
import { Card, Choice, count, Failure, html, Note } from './parts.mjs'

/** In the order of SHARD_STATES there. */
const STATES = ['elsewhere', 'empty', 'resident', 'cold']
const BAD_FIRST = ['stale', 'syncing', 'stray', 'leaving', 'ready']
const LEVELS = ['h1', 'h2', 'h3', 'h4', 'h5', 'h6']
const KEYS = 'Arrow keys choose one, Enter opens its records.'
/** The scale of heat ends here at least, so that a quiet cache does not look hot. */
const LEAST_TOP_HEAT = 20
const UNITS = { heat: 'changes/s', records: 'records' }

async function readSample (response) {
  const bytes = await response.arrayBuffer()
  const length = bytes.byteLength / 8
  return {
    records: new Uint32Array(bytes, 0, length),
    heat: new Uint16Array(bytes, length * 4, length),
    places: new Uint16Array(bytes, length * 6, length),
    least: Number(response.headers.get('x-least-shard')),
    hasHeat: response.headers.get('x-span-ms') !== '0'
  }
}

function phaseOf (holders = []) {
  const phases = holders.map(([, phase]) => phase)
  const isHeld = phases.includes('ready') || phases.includes('leaving')
  return isHeld ? BAD_FIRST.find(phase => phases.includes(phase)) : 'unheld'
}

/** @returns the colour of each shard, as the name of a variable of the style sheet */
function coloursOf (sample, mode, holders, most) {
  const phases = holders.map(phaseOf)
  // Heat spans powers of ten, so its scale is logarithmic. Records are spread evenly.
  const shareOf = value =>
    mode === 'heat' ? Math.log1p(value) / Math.log1p(Math.max(most, LEAST_TOP_HEAT)) : value / most
  return Array.from(sample.places, (place, shard) => {
    if (mode === 'phase') return phases[place >> 2] ?? 'elsewhere'
    if (mode === 'memory' || place % 4 === 0) return STATES[place % 4]
    const value = sample[mode][shard]
    return value === 0 ? 'empty' : LEVELS[Math.ceil(shareOf(value) * LEVELS.length) - 1]
  })
}

/** Cells are whole pixels. Their `size` and `columns` stay on the canvas, for pointer and keys. */
function paint (canvas, colours, picked) {
  const width = Math.floor(canvas.clientWidth * devicePixelRatio)
  const area = width * Math.max(width / 3.2, 300 * devicePixelRatio)
  const size = Math.max(
    1,
    Math.min(40 * devicePixelRatio, Math.floor(Math.sqrt(area / colours.length)))
  )
  const columns = Math.max(1, Math.floor(width / size))
  Object.assign(canvas, {
    width,
    height: Math.ceil(colours.length / columns) * size,
    columns,
    size
  })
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

function Cells ({ cache, sample, mode, holders }) {
  const { shard } = state.form
  const values = sample[mode] ?? sample.heat
  const most = values.reduce((a, b) => Math.max(a, b))
  const colours = coloursOf(sample, mode, holders, most)
  const pick = at => at >= 0 && at < colours.length && at !== shard && update({ shard: at })
  const open = () =>
    state.form.shard !== undefined &&
    go('records', { cache, shard: sample.least + state.form.shard, only: 1 })
  const onPoint = ({ target: { columns, size }, offsetX, offsetY }) => {
    const [x, y] = [offsetX, offsetY].map(at => Math.floor(at * devicePixelRatio / size))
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
  const named = [...tally].filter(([name]) => UNITS[mode] === undefined || name === 'elsewhere')
  const top = values.indexOf(most)
  const told = at => {
    const [group, kind] = [sample.places[at] >> 2, sample.places[at] % 4]
    const own = kind === 0
      ? 'not held here'
      : `${STATES[kind]}, ${count(sample.records[at])} records, ${
        count(sample.hasHeat ? sample.heat[at] : null)
      } changes/s`
    const where = (holders[group] ?? []).map(it => it.join(' ')).join(', ')
    return `Shard ${sample.least + at}: ${own}. Placement group ${group}: ${where || 'no holder'}.`
  }
  return html`<canvas tabindex="0" role="application" ref=${canvas => {
    if (canvas) paint(canvas, colours, shard)
  }}
      aria-label="Map of ${colours.length} shards by ${mode}. ${KEYS}"
      onPointerMove=${onPoint} onPointerDown=${onPoint} onClick=${open} onKeyDown=${onKey} />
    <ul class="legend">
      ${
        UNITS[mode] &&
        html`<li>0 <span class="ramp">${
          ['empty', ...LEVELS].map(name => html`<i class=${name} />`)
        }</span>
        ${count(mode === 'heat' ? Math.max(most, LEAST_TOP_HEAT) : most)} ${UNITS[mode]}${
          mode === 'heat' && ', logarithmic'
        }</li>`
      }
      ${
        named.map(([name, shards]) =>
          html`<li><i class=${name} />${name} <b>${count(shards)}</b></li>`
        )
      }
      ${
        UNITS[mode] && most > 0 &&
        html`<li><a href=${address('records', { cache, shard: sample.least + top, only: 1 })}>
        Most: shard ${sample.least + top}, ${count(most)} ${UNITS[mode]}</a></li>`
      }
    </ul>
    <p class="note" role="status">${
      shard === undefined
        ? 'Point at a shard for its figures, and click for its records.'
        : told(shard)
    }</p>`
}

export function HeatMap ({ cache, node, holders }) {
  const { value, error } = use('heat', { cache }, TICK_MS, readSample)
  const { mode = 'heat' } = state.form
  const choice = html`<${Choice} label="Colour by" options=${['heat', 'records', 'memory', 'phase']}
    value=${mode} onPick=${picked => update({ mode: picked })} />`
  return html`<${Card} title=${
    mode === 'phase' ? 'Shards in the cluster' : `Shards at node ${node}`
  } aside=${choice}>
    <${Failure} of=${error} />
    ${
      value && (value.hasHeat || mode !== 'heat')
        ? html`<${Cells} cache=${cache} sample=${value} mode=${mode} holders=${holders} />`
        : html`<${Note}>Counting…<//>`
    }<//>`
}
