/**
 * The faults that happen inside the process of a node: orders to its afflictions.ts. A node that
 * starts with a clock of its own runs under libfaketime where there is one. That also reaches
 * threads and native code, so it shows a use of the time that goes round `Date.now`.
 */
import { spawnSync } from 'node:child_process'
import { renameSync, writeFileSync } from 'node:fs'
import type { FaultStep } from '../fault-step.js'
import { answerOf, type MillpondProcess } from './millpond.js'

export interface ProgramsParts {
  /** Undefined where the node does not run: it is left alone then. */
  readonly processOf: (node: string) => MillpondProcess | undefined
  readonly onFault: (what: string, step?: FaultStep) => void
}

export class Programs {
  readonly #parts: ProgramsParts
  /** By node, the file in which libfaketime reads how far the clock is ahead. */
  readonly #clockFiles = new Map<string, string>()

  constructor (parts: ProgramsParts) {
    this.#parts = parts
  }

  /**
   * How to start a node whose clock is ahead.
   * @returns the words before its command, and the milliseconds that are left to afflictions.ts
   */
  clockOf (name: string, aheadMs: number | undefined, file: string) {
    const library = aheadMs === undefined ? undefined : libfaketime()
    if (aheadMs === undefined || library === undefined) return { under: [], clock: aheadMs ?? 0 }
    this.#clockFiles.set(name, file)
    writeOffset(file, aheadMs)
    const under = ['env', `LD_PRELOAD=${library}`, `FAKETIME_TIMESTAMP_FILE=${file}`,
      'FAKETIME_CACHE_DURATION=1', 'FAKETIME_DONT_FAKE_MONOTONIC=1',
      'FAKETIME_FORCE_MONOTONIC_FIX=0']
    return { under, clock: 0 }
  }

  /** Sets the wall clock of a node so far ahead, in milliseconds. */
  setClock (name: string, aheadMs: number): void {
    this.#parts.onFault(`clock of ${name} ${aheadMs} ms ahead`, aheadMs === 0 ? 'mend' : 'harm')
    const file = this.#clockFiles.get(name)
    if (file === undefined) this.#afflict(name, `clock ${aheadMs}`)
    else writeOffset(file, aheadMs)
  }

  /** Whether the wall clock of a node is so far ahead, within a second. */
  async isAhead (name: string, aheadMs: number): Promise<boolean> {
    const node = this.#parts.processOf(name)
    if (node === undefined) return false
    const askedMs = Date.now()
    const rightMs = Number(await answerOf(node, 'now')) - aheadMs
    return rightMs > askedMs - 1000 && rightMs < Date.now() + 1000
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

/** The command `faketime` only tells where the library is: it would not pass signals on. */
function libfaketime (): string | undefined {
  const { status, stdout } = spawnSync('faketime', ['-m', '-f', '+0', 'printenv', 'LD_PRELOAD'])
  return status === 0 ? String(stdout).trim() : undefined
}

/** At once: the library may read the file at any moment. */
function writeOffset (file: string, aheadMs: number): void {
  writeFileSync(`${file}.next`, `${aheadMs < 0 ? '' : '+'}${aheadMs / 1000}\n`)
  renameSync(`${file}.next`, file)
}
