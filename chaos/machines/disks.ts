/** The small disks of a cluster by node, and the faults that can be applied to them. */
import type { Scope } from '../scope.js'
import { SmallDisk } from './small-disk.js'
import type { FaultStep } from '../fault-step.js'

export interface DisksParts {
  /** The process id of a running node. */
  readonly pidOf: (node: string) => number | undefined
  readonly onFault: (what: string, step: FaultStep) => void
}

export class Disks {
  readonly #parts: DisksParts
  readonly #disks = new Map<string, SmallDisk>()

  constructor (parts: DisksParts) {
    this.#parts = parts
  }

  /** The disk is removed when the scope ends. */
  async make (scope: Scope, node: string): Promise<void> {
    this.#disks.set(node, await SmallDisk.make(scope, 96, true))
  }

  has (node: string): boolean {
    return this.#disks.has(node)
  }

  #of (node: string): SmallDisk {
    const disk = this.#disks.get(node)
    if (disk === undefined) throw new Error(`${node} has no disk of its own`)
    return disk
  }

  /** The mount point, or undefined if the node has no disk of its own. */
  folderOf (node: string): string | undefined {
    return this.#disks.get(node)?.folder
  }

  async fill (node: string): Promise<void> {
    this.#parts.onFault(`the disk of ${node} is full`, 'harm')
    await this.#of(node).fill(this.#parts.pidOf(node))
  }

  async empty (node: string): Promise<void> {
    await this.#of(node).empty(this.#parts.pidOf(node))
    this.#parts.onFault(`the disk of ${node} has free space again`, 'mend')
  }

  canFill (node: string): boolean {
    return this.#of(node).canFill
  }

  /** Whether the disk can turn read-only and lose its power. */
  canFail (node: string): boolean {
    return this.#disks.get(node)?.canFail === true
  }

  async turnReadOnly (node: string): Promise<void> {
    this.#parts.onFault(`the disk of ${node} is read-only`, 'harm')
    await this.#of(node).turnReadOnly()
  }

  /** Makes the disk writable again. The node must not be running. */
  async mend (node: string): Promise<void> {
    await this.#of(node).mend()
  }

  /** Discards everything that was not synced. The node must not be running. */
  async losePower (node: string): Promise<void> {
    this.#parts.onFault(`the disk of ${node} loses its power`, 'harm')
    await this.#of(node).losePower()
  }
}
