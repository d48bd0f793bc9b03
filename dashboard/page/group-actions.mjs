/** Pause, reset and dead letters of a consumer group. A reset is offered after its preview. */
import { act, address, state, update, use } from './data.mjs'
import { Card, count, duration, Failure, html, instant, Locked, NoRecords, Note, submitted,
  Table } from './parts.mjs'

/** @param where the card that tells the outcome @param then gives changes of the form */
async function run (where, action, then) {
  if (state.form.isBusy) return
  const { form } = state // the viewer may be at another group when the answer comes
  update({ isBusy: true, preview: undefined, outcome: { where, text: 'Working…' } })
  try {
    const { text, ...more } = then(await act(action))
    Object.assign(form, { outcome: { where, text }, ...more })
  } catch (error) {
    form.outcome = { where, error: error.message }
  }
  form.isBusy = false
  state.draw()
}

function Outcome ({ where }) {
  const { text, error } = state.form.outcome?.where === where ? state.form.outcome : {}
  return html`<p class="outcome" role="status">${text}</p><${Failure} of=${error} />`
}

const lagText = ({ keys, deletes, ageMs }) =>
  `${count(keys)} keys, ${count(deletes)} of them deleted${
    keys > 0 ? `, the oldest ${duration(ageMs)} old` : ''
  }`

const placeText = to =>
  ({ earliest: 'the beginning', latest: 'the end' })[to] ?? `${instant(to * 1000).slice(0, 19)} UTC`

export function Steering ({ rights, cache, group: { name: group, pausedShards, lag: now } }) {
  if (!rights.isAdmin) {
    return html`<${Card} title="Pause and reset"><${Locked} rights=${rights}
      what="Read-only. Actions need" flags=${'`--admin-token-file`'} /><//>`
  }
  const { target = 'earliest', preview } = state.form
  const steer = (action, then) => run('steering', { cache, group, ...action }, then)
  const action = pausedShards > 0 ? 'resume' : 'pause'
  const look = submitted(({ time }) => {
    const to = target === 'time' ? Date.parse(`${time}Z`) : target
    const { form, form: { edits } } = state
    void steer({ action: 'preview', to }, ({ lag }) =>
      form.edits !== edits ? {} : { // the viewer has chosen another place meanwhile
        preview: { to },
        text: `After a reset to ${placeText(to)} there would wait ${lagText(lag)}. Now ${
          count(now.keys)
        } wait. End its consumers first.`
      })
  })
  const reset = () =>
    steer(
      { action: 'reset', ...preview },
      ({ lag }) => ({ text: `Reset to ${placeText(preview.to)}. There wait ${lagText(lag)}.` })
    )
  return html`<${Card} title="Pause and reset" aside=${html`<button
      onClick=${() => steer({ action }, () => ({ text: `The group is ${action}d.` }))}>
      ${action === 'pause' ? 'Pause group' : 'Resume group'}</button>`}>
    <form onSubmit=${look} onInput=${() =>
      update({ preview: undefined, outcome: undefined, edits: (state.form.edits ?? 0) + 1 })}>
      <label>Reset to <select value=${target} onInput=${event =>
        update({ target: event.target.value })}>
        <option value="earliest">the beginning</option><option value="latest">the end</option>
        <option value="time">a time</option></select></label>
      ${
        target === 'time' &&
        html`<label>UTC <input name="time" type="datetime-local" required /></label>`
      }
      <button>Preview</button>
      ${
        preview &&
        html`<button type="button" class="danger" onClick=${reset}>Reset ${group}</button>`
      }
    </form><${Outcome} where="steering" /><//>`
}

function LetterTable ({ rights, cache, group, letters }) {
  const { from, settled = new Map() } = state.form
  const page = use('letters', { cache: letters, of: cache, group, ...from }, 0)
  // The row stays until a refresh. Else the next letter would come under the pointer.
  const settle = (action, key, version) =>
    run('letters', { action, cache, group, letters, key, version }, () => {
      const word = action === 'replay' ? 'Replayed' : 'Discarded'
      return { text: `${word} ${key}.`, settled: settled.set(`${version} ${key}`, word) }
    })
  const rows = page.value?.records.map(({ key, version, attempts, reason }) => [
    html`<a class="value" href=${address('records', { cache, key })}>${key}</a>`,
    html`<span class="value">${reason}</span>`,
    instant(version).slice(0, 19),
    attempts,
    settled.has(`${version} ${key}`)
      ? html`<small>${settled.get(`${version} ${key}`)}</small>`
      : rights.isAdmin
      ? html`<button aria-label="Replay ${key}" onClick=${() =>
        settle('replay', key, version)}>Replay</button>
        ${' '}<button aria-label="Discard ${key}" onClick=${() =>
          settle('discard', key, version)}>Discard</button>`
      : html`<small>need the admin token</small>`
  ])
  const next = page.value?.next
  return html`<${Failure} of=${page.error} />
    ${
      rows && html`<${Table} label="Table of dead letters" rows=${rows}
      heads=${['Key', 'Reason', 'Written (UTC)', 'Attempts#', 'Actions#']}
      empty="No dead letter of ${group} in ${next || from ? 'this part of ' : ''}${letters}." />`
    }
    <div class="tools">
      <button onClick=${() => from ? update({ from: undefined }) : page.load()}>${
        from ? 'First page' : 'Refresh'
      }</button>
      ${next && html`<button onClick=${() => update({ from: next })}>Next page</button>`}
      <${Note}>A replay gives the record as it is now to every group of ${cache} once more.<//>
    </div><${Outcome} where="letters" />`
}

export function Letters (given) {
  const { overview, rights, cache } = given
  const others = overview.caches.map(it => it.name).filter(name => name !== cache)
  // Only the program of a consumer knows where its letters go.
  const { letters = others.find(name => /dead|letter/i.test(name)) ?? '' } = state.form
  const choice = rights.mayRead && others.length > 0 && html`<label>Kept in <select value=${letters}
      onInput=${event => update({ letters: event.target.value, from: undefined })}>
      <option value="">choose a cache</option>
      ${others.map(name => html`<option value=${name}>${name}</option>`)}</select></label>`
  return html`<${Card} title="Dead letters" aside=${choice}>${
    !rights.mayRead
      ? html`<${NoRecords} rights=${rights} />`
      : letters === ''
      ? html`<${Note}>They are in the cache that the consumer gives to handle as deadLetters.<//>`
      : html`<${LetterTable} ...${given} letters=${letters} />`
  }<//>`
}
