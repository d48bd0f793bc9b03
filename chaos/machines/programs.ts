/**
 * Faults inside a node's process, sent as commands to afflictions.ts. A node that starts with a
 * clock offset runs under libfaketime if that is installed. libfaketime also affects threads and
 * native code, so it exposes uses of the time that bypass `Date.now`.
 */
import { spawnSync } from 'node:child_process'
import { renameSync, writeFileSync } from 'node:fs'
import type { FaultStep } from '../fault-step.js'
import { answerOf, type MillpondProcess } from './millpond.js'

export interface InProcessFaultsParts {
  /** Undefined if the node is not running, in which case the fault is skipped. */
  readonly processOf: (node: string) => MillpondProcess | undefined
  readonly onFault: (what: string, step?: FaultStep) => void
}

export class InProcessFaults {
  readonly #parts: InProcessFaultsParts
  /** By node, the file in which libfaketime reads how far the clock is ahead. */
  readonly #clockFiles = new Map<string, string>()

  constructor (parts: InProcessFaultsParts) {
    this.#parts = parts
  }

  /**
   * Prepares the start of a node with a clock offset.
   * @returns the wrapper command, and the offset in milliseconds that is left for afflictions.ts to
   *   apply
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

  /** Sets the offset of a node's wall clock, in milliseconds. */
  setClock (name: string, aheadMs: number): void {
    this.#parts.onFault(`clock of ${name} ${aheadMs} ms ahead`, aheadMs === 0 ? 'mend' : 'harm')
    const file = this.#clockFiles.get(name)
    if (file === undefined) this.#send(name, `clock ${aheadMs}`)
    else writeOffset(file, aheadMs)
  }

  /** Whether the wall clock of a node has this offset, to within a second. */
  async isAhead (name: string, aheadMs: number): Promise<boolean> {
    const node = this.#parts.processOf(name)
    if (node === undefined) return false
    const askedMs = Date.now()
    const rightMs = Number(await answerOf(node, 'now')) - aheadMs
    return rightMs > askedMs - 1000 && rightMs < Date.now() + 1000
  }

  /** Simulates a suspended machine, whose monotonic clock stops too. */
  suspend (name: string, forMs: number): void {
    this.#parts.onFault(`${name} is suspended for ${forMs} ms`)
    this.#send(name, `suspend ${forMs}`)
  }

  /** Blocks the event loop of a node. */
  stall (name: string, forMs: number): void {
    this.#parts.onFault(`${name} stalls for ${forMs} ms`)
    this.#send(name, `stall ${forMs}`)
  }

  /** Makes a node's process hold this much extra memory from now on; 0 releases it. */
  burden (name: string, mebibytes: number): void {
    this.#parts.onFault(`${name} needs ${mebibytes} MiB more`, mebibytes === 0 ? 'mend' : 'harm')
    this.#send(name, `burden ${mebibytes}`)
  }

  /** Resolves when a node has executed all commands so far. Allocating memory may take seconds. */
  async waitForCommands (name: string): Promise<void> {
    const node = this.#parts.processOf(name)
    if (node !== undefined) await answerOf(node, 'timers')
  }

  #send (name: string, line: string): void {
    this.#parts.processOf(name)?.child.stdin.write(`${line}\n`)
  }
}

/**
 * The command `faketime` is used only to locate the library, because it would not forward signals.
 */
function libfaketime (): string | undefined {
  const { status, stdout } = spawnSync('faketime', ['-m', '-f', '+0', 'printenv', 'LD_PRELOAD'])
  return status === 0 ? String(stdout).trim() : undefined
}

/** Writes atomically, because the library may read the file at any moment. */
function writeOffset (file: string, aheadMs: number): void {
  writeFileSync(`${file}.next`, `${aheadMs < 0 ? '' : '+'}${aheadMs / 1000}\n`)
  renameSync(`${file}.next`, file)
}
