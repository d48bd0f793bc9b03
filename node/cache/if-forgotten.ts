/** The option of an event that may be older than a forgotten delete (SPEC E28). */
import { describe } from '../../engine/checks/plain.js'

export const IF_FORGOTTEN = ['refuse', 'take'] as const
export type IfForgotten = typeof IF_FORGOTTEN[number]

/** @throws TypeError when it is given, and none of its words */
export function assertIfForgotten (given: IfForgotten | undefined): void {
  if (given === undefined || IF_FORGOTTEN.includes(given)) return
  throw new TypeError(`ifForgotten must be 'refuse' or 'take', got ${describe(given)}`)
}
