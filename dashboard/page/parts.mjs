/** Pieces that all views share. Texts reach the document as text nodes, never as markup. */
import htm from './htm.mjs'
import { h } from './preact.mjs'

export const html = htm.bind(h)

const WHOLE = new Intl.NumberFormat('en', { maximumFractionDigits: 1 })
const SHORT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })

/** A value that is not known is a dash, and never 0. */
const orDash = format => value => (value ?? null) === null ? '–' : format(value)
const inUnits = (units, digits = 3) =>
  orDash(value => {
    const [size, name] = units.findLast(([least]) => value >= least) ?? units[0]
    return value === 0 ? '0' : `${Number((value / size).toPrecision(digits))} ${name}`
  })

export const count = orDash(value => WHOLE.format(value < 10 ? value : Math.round(value)))
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? '' : 's'}`
export const short = orDash(value => SHORT.format(value))
const TIME_UNITS = [[0.001, 'µs'], [1, 'ms'], [1000, 's'], [60_000, 'min'], [3_600_000, 'h'], [
  86_400_000,
  'd'
]]
export const duration = inUnits(TIME_UNITS)
export const roughly = inUnits(TIME_UNITS, 2)
export const bytes = inUnits([[1, 'B'], [2 ** 10, 'KiB'], [2 ** 20, 'MiB'], [2 ** 30, 'GiB']])
export const ago = ageMs =>
  ageMs < 1000 ? 'now' : `${duration(Math.round(ageMs / 1000) * 1000)} ago`
/** All times are in UTC, as in the logs. The date is left out if it is today. */
export function clock (atMs) {
  const [day, time] = new Date(atMs).toISOString().split(/[T.]/)
  return new Date().toISOString().startsWith(day) ? time : `${day} ${time}`
}
/** Of microseconds since 1970. */
export const instant = orDash(version =>
  new Date(version / 1000).toISOString().replace('T', ' ')
    .replace('Z', String(version % 1000).padStart(3, '0'))
)
export const sum = (items, of) => items.reduce((total, item) => total + of(item), 0)

export const Badge = ({ tone = '', children }) =>
  html`<span class="badge ${tone}">${children}</span>`
export const Note = ({ children }) => html`<p class="note">${children}</p>`
export const Failure = ({ of }) => of && html`<p class="failure" role="alert">${of}</p>`

export const Card = ({ title, aside, children }) => html`<section class="card" aria-label=${title}>
    <header><h2>${title}</h2>${aside}</header>${children}
  </section>`

export const Tile = ({ label, value, note }) => html`<div class="tile"><dt>${label}</dt><dd>
    <b class=${/^[a-z]/.test(value) ? 'words' : undefined}>${value}</b>
    <small>${note}</small></dd></div>`

export const Bar = ({ share, label }) => html`<span class="bar" role="img" aria-label=${label}>
    <i style=${{ width: `${Math.min(100, share * 100)}%` }} /></span>`

/** A heading that ends in # is of a column of numbers. The first cell of a row names it. */
export function Table ({ label, heads, rows, empty }) {
  if (rows.length === 0) return html`<${Note}>${empty}<//>`
  const nameOf = at => heads[at].replace('#', '')
  const kind = at => heads[at].endsWith('#') ? 'number' : undefined
  return html`<div class="scroll" tabindex="0" role="group" aria-label=${label}><table>
    <thead><tr>${
      heads.map((_, at) => html`<th scope="col" class=${kind(at)}>${nameOf(at)}</th>`)
    }</tr></thead>
    <tbody>${
      rows.map(([name, ...cells]) =>
        html`<tr><th scope="row">${name}</th>${
          cells.map((cell, at) =>
            html`<td class=${kind(at + 1)} data-none=${cell === '–' || undefined} data-head=${
              nameOf(at + 1)
            }>${cell}</td>`
          )
        }</tr>`
      )
    }</tbody></table></div>`
}

export const Choice = ({ label, options, value, onPick }) =>
  html`<div class="choice" role="group" aria-label=${label}>${
    options.map(
      option => html`<button type="button" aria-pressed=${option === value} onClick=${() =>
        onPick(option)}>
        ${option}</button>`
    )
  }</div>`

/** For `onSubmit`: gives the values of the form by their names. */
export const submitted = take => event => {
  event.preventDefault()
  take(Object.fromEntries(new FormData(event.target)))
}

/** Parts between backticks are commands. */
export const withCode = text =>
  text.split('`').map((part, at) => at % 2 === 0 ? part : html`<code>${part}</code>`)

/** Says why a view is locked, and what opens it. */
export const Locked = ({ rights, what, flags }) =>
  html`<${Note}>${what} ${
    rights.hasToken
      ? 'the admin token: press Unlock above.'
      : withCode(`a node that is started with ${flags}.`)
  }<//>`
export const NoRecords = (
  { rights }
) => html`<${Locked} rights=${rights} what="Keys and values need"
    flags=${'`--admin-token-file` or `--dashboard records`'} />`
