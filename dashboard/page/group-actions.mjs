/** Pause and reset of a consumer group. A reset is offered after its preview. */
import { act, state, update } from './data.mjs'
import { Card, count, duration, Failure, html, instant, Locked, submitted } from './parts.mjs'

/** @param then gives changes of the form */
async function run (action, then) {
  if (state.form.isBusy) return
  const { form } = state // the viewer may be at another group when the answer comes
  update({ isBusy: true, preview: undefined, outcome: { text: 'Working…' } })
  try {
    const { text, ...more } = then(await act(action))
    Object.assign(form, { outcome: { text }, ...more })
  } catch (error) {
    form.outcome = { error: error.message }
  }
  form.isBusy = false
  state.draw()
}

function Outcome () {
  const { text, error } = state.form.outcome ?? {}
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
  const steer = (action, then) => run({ cache, group, ...action }, then)
  const action = pausedShards > 0 ? 'resume' : 'pause'
  const look = submitted(({ time }) => {
    const to = target === 'time' ? Date.parse(`${time}Z`) : target
    const { form, form: { edits } } = state
    void steer({ action: 'preview', to }, ({ lag }) =>
      form.edits !== edits ? {} : { // the viewer has chosen another place meanwhile
        preview: { to },
        text: `After a reset to ${placeText(to)} the lag would be ${lagText(lag)}. It is ${
          count(now.keys)
        } now. Stop its consumers first.`
      })
  })
  const reset = () =>
    steer(
      { action: 'reset', ...preview },
      ({ lag }) => ({ text: `Reset to ${placeText(preview.to)}. The lag is ${lagText(lag)}.` })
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
    </form><${Outcome} /><//>`
}
