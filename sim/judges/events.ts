/**
 * The oracle for records that are fed from an event log (SPEC E9, E15 to E18). Only event times
 * decide. A delete cancels all events with an earlier time, and each event counts once, however
 * often and in whichever order it was sent. If every event is guaranteed, only one record is right.
 */
import type { Fields } from '../../engine/base/values.js'
import { unknownFieldIn, type FieldOracle, type LoggedEvent } from './field-op.js'

const ELEMENTS = [0, 1, 2]

interface EventOutcome extends LoggedEvent {
  readonly isSure: boolean
}

export function elementOf ({ value }: LoggedEvent): number {
  return value % ELEMENTS.length
}

export const checkEvents: FieldOracle<'events'> = (fields, { ops, sure }) => {
  const possible = ops.filter(({ outcome }) => outcome !== 'unchanged')
  const log = [...Map.groupBy(possible, ({ body }) => body.offset).values()].flatMap(sent =>
    sent.slice(0, 1).map(({ body }) => ({ ...body, isSure: sent.some(op => sure.has(op)) }))
  )
  const deletes = log.filter(({ action }) => action === 'delete')
  const least = Math.max(0, ...deletes.filter(({ isSure }) => isSure).map(({ atMs }) => atMs))
  const problems = [least, ...deletes.map(({ atMs }) => atMs).filter(atMs => atMs > least)]
    .map(deletedAt => problemOf(fields, log.filter(({ atMs }) => atMs >= deletedAt)))
  return problems.includes(null)
    ? unknownFieldIn(fields, ['n', 'max', 'tags'])
    : `${problems[0]}, after the delete at ${least}`
}

/** @param log the events that no delete has cancelled */
function problemOf ({ n = 0, max = 0, tags = [] }: Fields, log: readonly EventOutcome[]): string | null {
  const of = (wanted: LoggedEvent['action']) => log.filter(({ action }) => action === wanted)
  const sumOf = (some: EventOutcome[]): number => some.reduce((sum, { value }) => sum + value, 0)
  const [least, most] = [sumOf(of('increment').filter(it => it.isSure)), sumOf(of('increment'))]
  if (!(Number(n) >= least && Number(n) <= most)) return `n must be from ${least} to ${most}`
  const raises = of('raise')
  if (max !== 0 && !raises.some(({ value }) => value === max)) return 'max has no event'
  if (raises.some(({ isSure, value }) => isSure && value > Number(max))) return 'max is too low'
  for (const element of ELEMENTS) {
    const latest = (action: 'add' | 'remove', onlySure: boolean): number =>
      of(action).filter(it => elementOf(it) === element && (it.isSure || !onlySure))
        .reduce((last, { atMs }) => Math.max(last, atMs), action === 'add' ? -1 : 0)
    const isHeld = Array.isArray(tags) && tags.includes(element)
    if (isHeld !== latest('add', !isHeld) >= latest('remove', isHeld)) {
      return `element ${element} is ${isHeld ? 'back' : 'missing'}`
    }
  }
  return null
}
