/** The dead letters of a consumer group. The outcome of an action shows in its row. */
import { act, address, state, TICK_MS, use } from './data.mjs'
import { Badge, Card, Failure, html, instant, NoRecords, Note, Table } from './parts.mjs'

const OUTCOMES = {
  handled: ['good', 'replayed'],
  discarded: ['', 'discarded'],
  working: ['', 'working…']
}
const PENDING = 'The consumer has not finished yet. The letter goes if it succeeds.'

/** Preact calls it once, when the element appears. */
const focus = element => void element?.focus()

function Actions ({ name, row: { outcome, error }, set, run }) {
  if (outcome in OUTCOMES) {
    return html`<${Badge} tone=${OUTCOMES[outcome][0]}>${OUTCOMES[outcome][1]}<//>`
  }
  if (outcome === 'asking') {
    return html`<span class="actions" key="asking">Discard it for good?
      <button class="danger" onClick=${() => run('discard')}>Yes, discard</button>
      <button ref=${focus} onClick=${() => set({})}>Keep</button></span>`
  }
  const ask = () => set({ outcome: 'asking' })
  return html`<span class="actions">
    <button aria-label="Replay ${name}" onClick=${() => run('replay')}>Replay</button>
    <button aria-label="Discard ${name}" onClick=${ask}>Discard</button>
    <${Failure} of=${error ?? (outcome === 'failed' && 'The replay failed.')} />
    ${outcome === 'pending' && html`<p role="status">${PENDING}</p>`}</span>`
}

function LetterTable ({ rights, cache, group, letters }) {
  // Rows stay until a refresh. Otherwise the next letter would move under the pointer.
  const view = state.form[`letters ${letters}`] ??= { rows: new Map() }
  const page = use('letters', { cache: letters, of: cache, group, ...view.from }, 0)
  const rows = page.value?.records.map(listed => {
    const row = view.rows.get(listed.key) ?? {}
    const { key, version, attempts, reason } = row.letter ?? listed
    const set = next => {
      view.rows.set(key, { letter: row.letter, ...next })
      state.draw()
    }
    const run = async action => {
      set({ outcome: 'working' })
      try {
        set(await act({ action, cache, group, letters, key, version }))
      } catch (error) {
        set({ error: error.message })
      }
    }
    return [
      html`<a class="value" href=${address('records', { cache, key })}>${key}</a>`,
      html`<span class="reason">${reason}</span>`,
      instant(version).slice(0, 19),
      attempts,
      rights.isAdmin
        ? html`<${Actions} name=${key} row=${row} set=${set} run=${run} />`
        : html`<small>need the admin token</small>`
    ]
  })
  const next = page.value?.next
  const show = from => {
    Object.assign(view, { from, rows: new Map() })
    state.draw()
  }
  return html`<${Card} title="Dead letters, in cache ${letters}" aside=${html`<div class="tools">
      <button onClick=${() => view.from ? show() : page.load().then(() => show())}>${
        view.from ? 'First page' : 'Refresh'
      }</button>
      ${next && html`<button onClick=${() => show(next)}>Next page</button>`}</div>`}>
    <${Failure} of=${page.error} />
    ${
      rows && html`<${Table} label="Table of dead letters" rows=${rows}
      heads=${['Key', 'Reason', 'Failed (UTC)', 'Attempts#', 'Actions']}
      empty=${next || view.from ? 'None on this page.' : `There are none of ${group}.`} />`
    }
    ${
      rows?.length > 0 && html`<${Note}>A replay gives the record, as it is now, to ${group} alone.
      ${' '}The letter goes if the handler succeeds.<//>`
    }<//>`
}

export function Letters (given) {
  const { rights, cache, group } = given
  const { value, error } = rights.mayRead ? use('letter-caches', { cache, group }, 3 * TICK_MS) : {}
  if (value?.length > 0) {
    return value.map(name => html`<${LetterTable} ...${given} key=${name} letters=${name} />`)
  }
  return html`<${Card} title="Dead letters"><${Failure} of=${error} />${
    rights.mayRead
      ? value && html`<${Note}>No consumer of this group has named a cache for dead letters.<//>`
      : html`<${NoRecords} rights=${rights} />`
  }<//>`
}
