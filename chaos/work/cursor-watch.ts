/**
 * Committed cursors never go back (SPEC C8). The nodes are asked for them after a recovery.
 * Commits may be on their way then: so the holder that is furthest on has to have what the holder
 * that was furthest behind had the time before.
 */
import { compareHeights } from '../../engine/base/state-vector.js'

/** A later generation or era lies further on, however little of it was read (engine/cursor.ts). */
export type CursorPlace = readonly [generation: number, entries: number, ...eraHeights: number[]]

/** The committed cursors of one node, by consumer group and shard in words. */
export type NodeCursors = Readonly<Record<string, CursorPlace>>

const compare = (a: CursorPlace, b: CursorPlace): number =>
  a[0] - b[0] || compareHeights(a.slice(2), b.slice(2)) || a[1] - b[1]

export class CursorWatch {
  /** Cursors that could have gone back. */
  compared = 0
  /** Whether the last look found no cursor: then none could go back. */
  isBlind = false
  #least = new Map<string, CursorPlace>()

  /** @returns the cursors that went back since the last look, in words */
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

function inWords ([generation, entries, era]: CursorPlace): string {
  return `entry ${entries}${era === undefined ? '' : ` after summary ${era}`} of generation ` +
    generation
}
