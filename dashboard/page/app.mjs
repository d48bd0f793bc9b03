/** The frame of the page: its views, whether its data is current, and the admin token. */
import { Activity } from './activity.mjs'
import { drawWith, request, route, state, tick, TICK_MS, update, use } from './data.mjs'
import { Groups } from './groups.mjs'
import { History } from './history.mjs'
import { Nodes } from './nodes.mjs'
import { Overview } from './overview.mjs'
import { Badge, clock, counted, Failure, html, submitted } from './parts.mjs'
import { render } from './preact.mjs'
import { Records } from './records.mjs'

const VIEWS = [
  { id: 'overview', title: 'Overview', View: Overview },
  { id: 'nodes', title: 'Nodes and shards', View: Nodes },
  { id: 'history', title: 'History', View: History },
  { id: 'groups', title: 'Consumer groups', View: Groups },
  { id: 'records', title: 'Records', View: Records },
  { id: 'activity', title: 'Activity', View: Activity }
]
const CURRENT_MS = 4000
const TONES = { stale: 'critical', live: 'good' }

const element = selector => document.querySelector(selector)

async function unlock ({ token }) {
  try {
    await request('access', {}, {}, token)
    state.token = token
    element('dialog').close()
  } catch (error) {
    update({ refusal: error.message })
  }
}

const TokenDialog = () => html`<dialog aria-label="Unlock" onClose=${event => {
  event.target.firstChild.reset()
  update({ refusal: undefined })
}}><form onSubmit=${submitted(unlock)}>
    <label>Admin token <input name="token" type="password"
      required pattern="[!-~]+" autocomplete="off" /></label>
    <button>Use token</button>
    <button type="button" onClick=${() => element('dialog').close()}>Cancel</button>
  </form><${Failure} of=${state.form.refusal} /></dialog>`

const setState = changes => () => Object.assign(state, changes).draw()

function Access ({ rights }) {
  if (state.token !== '') return html`<button onClick=${setState({ token: '' })}>Lock</button>`
  if (!rights?.hasToken) return rights && html`<${Badge}>read-only<//>`
  return html`<button onClick=${() => element('dialog').showModal()}>Unlock</button>`
}

/** Only a request that fails makes the page stale. After a pause, old data is merely updating. */
function freshnessOf (error, atMs) {
  if (state.isPaused) return 'paused'
  if (error !== undefined) return 'stale'
  return Date.now() - atMs < CURRENT_MS ? 'live' : 'updating'
}

function togglePause () {
  state.isPaused = !state.isPaused
  tick()
}

let last = {}

function App () {
  const { view, key: name, ...parameters } = route()
  const { id, title, View } = VIEWS.find(it => it.id === view) ?? VIEWS[0]
  const [asked, { value: rights }] = [use('overview'), use('access', {}, 5 * TICK_MS)]
  if (asked.value) last = asked // a new token reloads, and the page keeps its data meanwhile
  const { value: overview, atMs } = last
  const freshness = freshnessOf(asked.error, atMs)
  const isStale = freshness === 'stale'
  const alerts = overview?.alerts ?? []
  document.title = [isStale && 'stale', title, overview?.cluster, 'Millpond'].filter(Boolean).join(
    ' · '
  )
  const since = overview ? `This is the state at ${clock(atMs)} UTC` : 'There is no data yet'
  return html`<header class="top">
      <div class="brand"><img src="page/icon.svg" alt="" width="26" height="26" /><h1>Millpond</h1>
        ${
          overview &&
          html`<span><b>${overview.cluster}</b>
          ${' '}<small>seen from node ${overview.node}, version ${overview.version}</small></span>`
        }</div>
      <div class="tools"><${Badge} tone=${TONES[freshness]}>${freshness}<//>
        <button onClick=${togglePause}>${
          state.isPaused ? 'Resume updates' : 'Pause updates'
        }</button>
        <${Access} rights=${rights} /></div>
      <nav aria-label="Views">${
        VIEWS.map((
          { id: to, title: label }
        ) => html`<a href="#${to}" aria-current=${to === id ? 'page' : undefined}>${label}
        ${
          to === 'overview' && alerts.length > 0 &&
          html` <${Badge} tone=${alerts[0].severity}>${counted(alerts.length, 'alert')}<//>`
        }</a>`)
      }</nav>
    </header>
    ${
      isStale &&
      html`<p class="banner" role="alert">${since}: ${asked.error}.</p>`
    }
    ${
      state.isPaused && html`<p class="banner calm" role="status">${since}: updates are paused.</p>`
    }
    <main tabindex="-1" class=${isStale ? 'old' : undefined} aria-label=${title}>${
      overview && html`<${View} ...${pick(parameters)} name=${name} overview=${overview}
      rights=${rights ?? {}} freshness=${freshness} />`
    }</main><${TokenDialog} />`
}

/** An address may come from anybody, and `ref` or `children` in it are no parameters of a view. */
const pick = ({ cache, group, span, shard, after, only, where, page }) => ({
  cache,
  group,
  span,
  shard,
  after,
  only,
  where,
  page
})

let frame
state.draw = () => {
  frame ??= requestAnimationFrame(() => {
    frame = undefined
    const focused = document.activeElement
    drawWith(() => render(html`<${App} />`, element('#app')))
    // Else the keyboard would have to begin at the top of the page again.
    if (!focused.isConnected) element('main').focus({ preventScroll: true })
  })
}
addEventListener('hashchange', () => Object.assign(state, { form: {} }).draw())
addEventListener('resize', () => state.draw())
document.addEventListener('visibilitychange', tick)
setInterval(tick, TICK_MS)
state.draw()
