/**
 * Checks that committed cursors never go back (SPEC C8). The nodes are asked after each recovery,
 * while commits may be in flight. So the most advanced replica must have reached the position that
 * the least advanced one had at the previous check.
 */
import { compareHeights } from '../../engine/base/state-vector.js'

/**
 * A later generation or writer summary counts as further ahead, however little of it was read
 * (engine/cursor.ts).
 */
export type CursorPlace = readonly [generation: number, entries: number, ...eraHeights: number[]]

/** The committed cursors of one node, keyed by a description of the consumer group and shard. */
export type NodeCursors = Readonly<Record<string, CursorPlace>>

const compare = (a: CursorPlace, b: CursorPlace): number =>
  a[0] - b[0] || compareHeights(a.slice(2), b.slice(2)) || a[1] - b[1]

export class CursorWatch {
  /** Cursors that could have gone back. */
  compared = 0
  /** Whether the last check found no cursor at all, and so proves nothing. */
  isBlind = false
  #least = new Map<string, CursorPlace>()

  /** @returns a message for each cursor that went back since the last check */
  look (nodes: readonly NodeCursors[]): string[] {
    const inOrder = (name: string): CursorPlace[] =>
      nodes.map(cursors => cursors[name]).filter(each => each !== undefined).sort(compare)
    const wentBack = [...this.#least].flatMap(([name, before]) => {
      const now = inOrder(name).at(-1)
      if (now !== undefined && compare(now, before) >= 0) return []
      return [
        `${name} was at ${inWords(before)}, and is ${
          now === undefined ? 'gone' : `at ${inWords(now)}`
        }`
      ]
    })
    this.compared += this.#least.size
    const names = nodes.flatMap(cursors => Object.keys(cursors))
    this.#least = new Map(names.map(name => [name, inOrder(name)[0] as CursorPlace]))
    this.isBlind = names.length === 0
    return wentBack
  }
}

function inWords ([generation, entries, writerSummary]: CursorPlace): string {
  return `entry ${entries}${writerSummary === undefined ? '' : ` after summary ${writerSummary}`} of generation ` +
    generation
}
