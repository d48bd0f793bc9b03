/** How often `consume --until-idle` reads again, with a link whose answers the test times. */
import test from 'ava'
import { IdleEndCheck, MAX_UNTIL_IDLE_ROUNDS,
  STALLED_REPLY_MS } from '../../../cli/commands/consume.js'
import { type MillpondEvent } from '../../../index.js'

type Round = 'well' | 'slow' | 'cut'

/** Each round ends as idle. The last kind goes on for ever. */
async function roundsOf (...kinds: Round[]) {
  let [nowMs, rounds] = [0, 0]
  const ending = new IdleEndCheck(() => nowMs)
  const onEvent = (event: object): void => ending.onEvent(event as MillpondEvent)
  for (let goesOn = true; goesOn && rounds < 100; rounds++) {
    const kind = kinds[rounds] ?? kinds.at(-1)
    if (kind === 'cut') {
      for (const connected of [false, true]) onEvent({ type: 'connection', connected })
    }
    onEvent({ type: 'consumer-ended', why: 'idle' })
    const delaysMs = kind === 'slow' ? [STALLED_REPLY_MS + 1] : []
    const has = (): Promise<boolean> => {
      nowMs += delaysMs.pop() ?? 0
      return Promise.resolve(false)
    }
    goesOn = await ending.needsAnother({ has }, new AbortController().signal)
  }
  return { rounds, unread: ending.unread, isInDoubt: ending.isInDoubt }
}

test('a link that was lost or slow once takes one more round (SPEC I4)', async t => {
  const well = { unread: undefined, isInDoubt: false }
  t.deepEqual(await roundsOf('well'), { rounds: 1, ...well })
  t.deepEqual(await roundsOf('slow', 'well'), { rounds: 2, ...well })
  t.deepEqual(await roundsOf('cut', 'slow', 'well'), { rounds: 3, ...well })
})

test('a link that is always slow takes two rounds, and leaves a doubt (SPEC I4)', async t => {
  t.deepEqual(await roundsOf('slow'), { rounds: 2, unread: undefined, isInDoubt: true })
})

test('a link that is lost in each round is given up (SPEC I4)', async t => {
  const { rounds, unread } = await roundsOf('cut')
  t.is(rounds, MAX_UNTIL_IDLE_ROUNDS)
  t.regex(String(unread), /lost or stalled in each of 5 attempts/)
  const allButLast = Array<Round>(MAX_UNTIL_IDLE_ROUNDS - 1).fill('cut')
  t.like(await roundsOf(...allButLast, 'well'), { rounds, unread: undefined })
})
