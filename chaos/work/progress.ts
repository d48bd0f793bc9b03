/** A line about a run that is under way: a storm has its verdict only after half an hour. */
import type { Truth } from './truth.js'

/** As in `12:07, 4,012,300 writes: node-killed`. Wrong answers are counted once there are some. */
export function progressLine (
  { nowMs, written, wrong }: Pick<Truth, 'nowMs' | 'written' | 'wrong'>,
  what: string
): string {
  const seconds = Math.floor(nowMs / 1000)
  const time = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`
  const mistakes = wrong.length === 0 ? '' : `, ${wrong.length} WRONG`
  return `${time}, ${written.toLocaleString('en-US')} writes${mistakes}: ${what}`
}
