/** Lines over time. A point without a figure, and a time without points, are gaps. */
import { state, update } from './data.mjs'
import { clock, duration, html } from './parts.mjs'

const [WIDTH, HEIGHT] = [600, 100]

/** The top of an axis, whose half is round too. Long durations are round in their own unit. */
function roundedUp (most, format) {
  const size = format === duration && [86_400_000, 3_600_000, 60_000].find(it => most > it) || 1
  const unit = size * 10 ** Math.floor(Math.log10(most / size))
  return [1, 2, 4, 6, 8, 10].map(times => times * unit).find(it => it >= most)
}

/** Each of `lines` is `[label, point => figure]`. Points that are `gapMs` apart are not joined. */
export function Chart ({ label, points, lines, format, timeOf = it => it.atMs, gapMs }) {
  const shown = lines.map(([name, of], colour) => ({ name, colour, values: points.map(of) }))
    .filter(({ values }) => values.some(value => value !== null))
  if (points.length < 2 || shown.length === 0) {
    return html`<p class="note blank">${
      points.length < 2 ? 'Gathering…' : 'None in this time.'
    }</p>`
  }
  const times = points.map(timeOf)
  const [fromMs, toMs] = [times[0], times.at(-1)]
  const most = roundedUp(Math.max(...shown.flatMap(({ values }) => values)) || 1, format)
  const xOf = at => ((times[at] - fromMs) / (toMs - fromMs || 1) * WIDTH).toFixed(1)
  const pathOf = values =>
    values.map((value, at) => {
      if (value === null) return ''
      const place = `${xOf(at)} ${(HEIGHT - value / most * HEIGHT).toFixed(1)}`
      const goesOn = at > 0 && values[at - 1] !== null && times[at] - times[at - 1] < gapMs
      return goesOn ? `L${place}` : `M${place}h.1`
    }).join('')
  const { pointedMs } = state.form
  const pointed = times.findIndex(atMs => atMs >= pointedMs)
  const at = pointed === -1 ? times.length - 1 : pointed
  const point = ({ currentTarget, clientX }) => {
    const { left, width } = currentTarget.getBoundingClientRect()
    update({ pointedMs: fromMs + (clientX - left) / width * (toMs - fromMs) })
  }
  const told = shown.map(({ name, values }) =>
    `${name} ${format(values.at(-1))} now, ${format(Math.max(...values))} at most`
  )
  return html`<div class="chart">
    <div class="axis" aria-hidden="true">
      ${[most, most / 2, 0].map(value => html`<span>${format(value)}</span>`)}</div>
    <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" role="img"
      aria-label="${label}: ${told.join('; ')}"
      onPointerMove=${point} onPointerLeave=${() => update({ pointedMs: undefined })}>
      <path class="grid" d="M0 0H600M0 50H600M0 100H600" />
      ${pointed !== -1 && html`<path class="cursor" d="M${xOf(at)} 0V100" />`}
      ${shown.map(it => html`<path class="line c${it.colour}" d=${pathOf(it.values)} />`)}
    </svg>
    <div class="times" aria-hidden="true"><span>${clock(fromMs)}</span>
      <span>${pointed !== -1 && clock(times[at])}</span><span>${clock(toMs)}</span></div>
    <ul class="legend">${
      shown.map(({ name, colour, values }) =>
        html`<li><i class="c${colour}" />${name} <b>${format(values[at])}</b></li>`
      )
    }</ul>
  </div>`
}
