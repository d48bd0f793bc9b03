/**
 * The state of the page, and its requests. A view names the data that it needs while it is drawn,
 * and only that is requested. A hidden or paused page requests data only for a new view.
 */
export const TICK_MS = 1000
/** A frozen node refuses nothing, so a repeated request needs a timeout. */
const LIVE_TIMEOUT_MS = 4000

/** The token stays in memory, so a reload forgets it. `form` is emptied with each new address. */
export const state = { token: '', isPaused: false, form: {}, draw () {} }

export function update (changes) {
  Object.assign(state.form, changes)
  state.draw()
}

const textOf = parameters =>
  new URLSearchParams(Object.entries(parameters).filter(([, it]) => (it ?? null) !== null))
    .toString()
export const address = (view, parameters = {}) => `#${view}?${textOf(parameters)}`
export const go = (view, parameters) => location.hash = address(view, parameters)

export function route () {
  const [view, query] = location.hash.slice(1).split('?')
  return { ...Object.fromEntries(new URLSearchParams(query)), view }
}

/** Rejects with an Error that a person can read. */
export async function request (name, parameters = {}, options = {}, token = state.token) {
  const headers = token === '' ? {} : { authorization: `Bearer ${token}` }
  const response = await fetch(`api/${name}?${textOf(parameters)}`, { ...options, headers })
    .catch(() => Promise.reject(new Error('the node does not answer')))
  if (response.ok) return response
  const { error, code } = await response.json().catch(() => ({ error: `HTTP ${response.status}` }))
  throw new Error(code === undefined ? error : `${error} (${code})`)
}

const resources = new Map()

/** Resolves when the overview shows the effect of the action. */
export async function act (action) {
  const response = await request('act', {}, { method: 'POST', body: JSON.stringify(action) })
  await resources.get(idOf('overview', {}))?.load()
  return await response.json()
}

const idOf = (name, parameters) => `${name}?${textOf(parameters)} ${state.token}`

function need (id, begin) {
  if (!resources.has(id)) {
    resources.set(id, { ending: new AbortController() })
    begin(resources.get(id))
  }
  return Object.assign(resources.get(id), { isNeeded: true })
}

/**
 * @returns `{ value, error, atMs, load }`. After an error, `value` is the last good one
 * @param everyMs 0 requests it once
 */
export function use (name, parameters = {}, everyMs = TICK_MS, read = response => response.json()) {
  return need(idOf(name, parameters), it => {
    let latest
    it.everyMs = everyMs
    it.load = async () => {
      const own = latest = {}
      Object.assign(it, { isLoading: true, askedMs: Date.now() })
      const signal = everyMs === 0 ? it.ending.signal : AbortSignal.timeout(LIVE_TIMEOUT_MS)
      let result
      try {
        const value = await read(await request(name, parameters, { signal }))
        result = { value, error: undefined, atMs: Date.now() }
      } catch (error) {
        result = { error: error.message }
      }
      // An earlier reply may be from before the change for which this one was requested.
      if (own === latest) Object.assign(it, result, { isLoading: false })
      state.draw()
    }
    void it.load()
  })
}

/**
 * Reads a stream of JSON lines, and opens it again when it has ended.
 * @param reduce gives the next `value` from the last one and a line
 * @returns `{ value, error, isOpen }`
 */
export function follow (name, parameters, reduce) {
  return need(idOf(name, parameters), it => {
    it.everyMs = TICK_MS
    it.load = async () => {
      Object.assign(it, { isLoading: true, askedMs: Date.now(), ending: new AbortController() })
      try {
        const { body } = await request(name, parameters, { signal: it.ending.signal })
        const reader = body.pipeThrough(new TextDecoderStream()).getReader()
        for (let part, rest = ''; !(part = await reader.read()).done;) {
          const lines = (rest + part.value).split('\n')
          rest = lines.pop()
          for (const line of lines.map(text => JSON.parse(text))) {
            if (line.error !== undefined) throw new Error(line.error)
            Object.assign(it, { value: reduce(it.value, line), error: undefined, isOpen: true })
          }
          state.draw()
        }
      } catch (error) {
        if (!it.ending.signal.aborted) it.error = error.message
      }
      it.isLoading = it.isOpen = false
      state.draw()
    }
    void it.load()
  })
}

/** Draws, and drops all data that the drawing did not name. */
export function drawWith (draw) {
  for (const it of resources.values()) it.isNeeded = false
  draw()
  for (const [id, it] of resources) {
    if (it.isNeeded) continue
    it.ending.abort()
    resources.delete(id)
  }
}

/** A hidden tab keeps its stream until the node ends it, so that it misses no change. */
export function tick () {
  for (const it of resources.values()) {
    const isDue = it.everyMs > 0 && Date.now() - it.askedMs > it.everyMs - TICK_MS / 2
    if (state.isPaused) {
      if (it.isOpen) it.ending.abort()
    } else if (isDue && !it.isLoading && !document.hidden) void it.load()
  }
  state.draw()
}
