/**
 * Keeps the last events of a run for the report, and a hash of all events. Two runs with equal
 * hashes are the same run.
 */

export class Trace {
  /** Events are formatted only on demand, because nearly all are overwritten before that. */
  readonly #ring: Array<readonly [atMs: number, label: string]> = []
  readonly #size: number
  readonly #print: ((line: string) => void) | undefined
  #count = 0
  #hash = 0x811c9dc5

  constructor (size: number, print?: (line: string) => void) {
    this.#size = size
    this.#print = print
  }

  add (atMs: number, label: string): void {
    let hash = this.#hash ^ Math.floor(atMs * 1000)
    for (let i = 0; i < label.length; i++) hash = Math.imul(hash ^ label.charCodeAt(i), 0x01000193)
    this.#hash = hash
    this.#ring[this.#count++ % this.#size] = [atMs, label]
    this.#print?.(lineOf(atMs, label))
  }

  get hash (): string {
    return (this.#hash >>> 0).toString(16).padStart(8, '0')
  }

  /** The last events, oldest first. */
  get last (): string[] {
    const oldest = this.#count % this.#size
    return [...this.#ring.slice(oldest), ...this.#ring.slice(0, oldest)]
      .map(([atMs, label]) => lineOf(atMs, label))
  }
}

function lineOf (atMs: number, label: string): string {
  return `${atMs.toFixed(2)} ${label}`
}
