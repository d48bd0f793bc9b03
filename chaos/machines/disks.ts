/** The nodes whose data lies on a disk of its own, and what can be done to these disks. */
import type { Scope } from '../scope.js'
import { SmallDisk } from './small-disk.js'
import type { FaultStep } from '../fault-step.js'

export interface DisksParts {
  /** The process of a node that runs. */
  readonly pidOf: (node: string) => number | undefined
  readonly onFault: (what: string, step: FaultStep) => void
}

export class Disks {
  readonly #parts: DisksParts
  readonly #disks = new Map<string, SmallDisk>()

  constructor (parts: DisksParts) {
    this.#parts = parts
  }

  /** It is gone when the scope is. */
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

  /** Where the disk is mounted; undefined where the node has none of its own. */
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

  /** The node must not run: then the disk takes writes again. */
  async mend (node: string): Promise<void> {
    await this.#of(node).mend()
  }

  /** The node must not run: everything that was not synced is gone. */
  async losePower (node: string): Promise<void> {
    this.#parts.onFault(`the disk of ${node} loses its power`, 'harm')
    await this.#of(node).losePower()
  }
}
