/** Lines over time, with a mark for each event. Missing values and missing points are gaps. */
import { state, update, use } from './data.mjs'
import { clock, duration, html } from './parts.mjs'

const [WIDTH, HEIGHT] = [600, 100]
/** An event is named while the pointer is within this share of the width. */
const NEAR = 0.025

/** The top of an axis, whose half is round too. Long durations are round in their own unit. */
function roundedUp (most, format) {
  const size = format === duration && [86_400_000, 3_600_000, 60_000].find(it => most > it) || 1
  const unit = size * 10 ** Math.floor(Math.log10(most / size))
  return [1, 2, 4, 6, 8, 10].map(times => times * unit).find(it => it >= most)
}

/** Each of `lines` is `[label, point => value]`. Points that are `gapMs` apart are not joined. */
export function Chart ({ label, points, lines, format, timeOf = it => it.atMs, gapMs }) {
  const { value: all = [] } = use('events')
  const shown = lines.map(([name, of], colour) => ({ name, colour, values: points.map(of) }))
    .filter(({ values }) => values.some(value => value !== null))
  if (points.length < 2 || shown.length === 0) {
    return html`<p class="note blank">${
      points.length < 2 ? 'Collecting data…' : 'None in this time.'
    }</p>`
  }
  const times = points.map(timeOf)
  const [fromMs, toMs] = [times[0], times.at(-1)]
  const spanMs = toMs - fromMs || 1
  const most = roundedUp(Math.max(...shown.flatMap(({ values }) => values)) || 2, format)
  const xOf = atMs => ((atMs - fromMs) / spanMs * WIDTH).toFixed(1)
  const pathOf = values =>
    values.map((value, at) => {
      if (value === null) return ''
      const place = `${xOf(times[at])} ${(HEIGHT - value / most * HEIGHT).toFixed(1)}`
      const isJoined = at > 0 && values[at - 1] !== null && times[at] - times[at - 1] < gapMs
      return isJoined ? `L${place}` : `M${place}h.1`
    }).join('')
  const { pointedMs, pointedAt } = state.form
  const pointed = times.findIndex(atMs => atMs >= pointedMs)
  const at = pointed === -1 ? times.length - 1 : pointed
  const point = ({ currentTarget, clientX }) => {
    const { left, width } = currentTarget.getBoundingClientRect()
    update({ pointedMs: fromMs + Math.min(1, (clientX - left) / width) * spanMs, pointedAt: label })
  }
  // A finger leaves the chart when it is lifted, and its values have to stay.
  const leave = ({ pointerType }) => pointerType === 'mouse' && update({ pointedMs: undefined })
  const events = all.filter(({ atMs }) => atMs >= fromMs && atMs <= toMs).reverse()
  const near = events.filter(({ atMs }) => Math.abs(atMs - pointedMs) <= NEAR * spanMs)
  const summary = shown.map(({ name, values }) =>
    `${name} ${format(values.at(-1))} now, ${format(Math.max(...values))} at most`
  )
  return html`<div class="chart">
    <div class="axis" aria-hidden="true">
      ${[most, most / 2, 0].map(value => html`<span>${format(value)}</span>`)}</div>
    <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" role="img"
      aria-label="${label}: ${summary.join('; ')}"
      onPointerDown=${point} onPointerMove=${point} onPointerLeave=${leave}>
      <path class="grid" d="M0 0H600M0 50H600M0 100H600" />
      ${
        events.map(({ atMs, tone, text }) => html`<g class="mark ${tone}"><title>${text}</title>
        <path d="M${xOf(atMs)} 0V100" /><path class="dot" d="M${xOf(atMs)} 0h.01" /></g>`)
      }
      ${pointed !== -1 && html`<path class="cursor" d="M${xOf(times[at])} 0V100" />`}
      ${shown.map(it => html`<path class="line c${it.colour}" d=${pathOf(it.values)} />`)}
    </svg>
    <div class="times" aria-hidden="true"><span>${clock(fromMs)}</span>
      <span>${clock(toMs)} UTC</span></div>
    <ul class="legend">${
      shown.map(({ name, colour, values }) =>
        html`<li><i class="c${colour}" />${name} <b>${format(values[at])}</b></li>`
      )
    }${pointed !== -1 && html`<li>at ${clock(times[at])} UTC</li>`}</ul>
    ${
      pointedAt === label && near.length > 0 &&
      html`<ul class="near">${
        near.slice(-6).map(it =>
          html`<li><i class="dot ${it.tone}" />${clock(it.atMs)} ${it.text}</li>`
        )
      }</ul>`
    }
  </div>`
}
