/** The faults that happen inside the process of a node: orders to its afflictions.ts. */
import type { FaultStep } from './fault-step.js'
import { answerOf, type MillpondProcess } from './millpond.js'

export interface ProgramsParts {
  /** Undefined where the node does not run: it is left alone then. */
  readonly processOf: (node: string) => MillpondProcess | undefined
  readonly onFault: (what: string, step?: FaultStep) => void
}

export class Programs {
  readonly #parts: ProgramsParts

  constructor (parts: ProgramsParts) {
    this.#parts = parts
  }

  /** Sets the wall clock of a node so far ahead, in milliseconds. */
  setClock (name: string, aheadMs: number): void {
    this.#parts.onFault(`clock of ${name} ${aheadMs} ms ahead`, aheadMs === 0 ? 'mend' : 'harm')
    this.#afflict(name, `clock ${aheadMs}`)
  }

  /** The machine of a node is suspended for so long: its monotonic clock stands still. */
  suspend (name: string, forMs: number): void {
    this.#parts.onFault(`${name} is suspended for ${forMs} ms`)
    this.#afflict(name, `suspend ${forMs}`)
  }

  /** The program of a node does one thing for so long. */
  stall (name: string, forMs: number): void {
    this.#parts.onFault(`${name} stalls for ${forMs} ms`)
    this.#afflict(name, `stall ${forMs}`)
  }

  /** The program of a node needs so much more memory from now on; 0 lets go of it. */
  burden (name: string, mebibytes: number): void {
    this.#parts.onFault(`${name} needs ${mebibytes} MiB more`, mebibytes === 0 ? 'mend' : 'harm')
    this.#afflict(name, `burden ${mebibytes}`)
  }

  /** Resolves when a node has carried out all orders so far: memory may take seconds to get. */
  async obeyed (name: string): Promise<void> {
    const node = this.#parts.processOf(name)
    if (node !== undefined) await answerOf(node, 'timers')
  }

  #afflict (name: string, line: string): void {
    this.#parts.processOf(name)?.child.stdin.write(`${line}\n`)
  }
}
