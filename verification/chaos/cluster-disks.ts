/**
 * Small disks that can fill up, turn read-only and lose power.
 *
 * If this process may mount a file, a disk is a file system in an image. Otherwise it is a tmpfs,
 * which can only fill up. If nothing can be mounted, a file size limit keeps the node's files from
 * growing, which its process experiences like a full disk.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { copyFile, open, rename, rm, writeFile, type FileHandle } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import type { FaultStep } from './findings.js'
import { removeOnTeardown, runTool, type Scope } from './scope.js'

/** A disk is filled with large chunks first, and then with small ones. */
const CHUNKS_BYTES = [1024 * 1024, 4096]
/** Every file of a store is larger. */
const LEAST_FILE_BYTES = 4096
const MOUNT_OPTIONS = 'loop,errors=remount-ro'
/** The suffix of the copy of the image that a power cut leaves behind. */
const LEFT = '.left'

type DiskKind = 'file' | 'memory' | 'none'

export class SmallDisk {
  readonly folder: string
  readonly #kind: DiskKind
  readonly #image: string

  private constructor (folder: string, image: string, kind: DiskKind) {
    this.folder = folder
    this.#image = image
    this.#kind = kind
  }

  /**
   * The disk is removed when the scope ends.
   * @param mayFail whether it must support turning read-only and losing power, which makes it
   *   slower
   */
  static async make (scope: Scope, megabytes = 96, mayFail = false): Promise<SmallDisk> {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-disk-'))
    const image = `${folder}.img`
    const remove = (): void => {
      spawnSync('umount', ['--lazy', folder])
      rmSync(folder, { recursive: true, force: true })
      for (const file of [image, image + LEFT]) rmSync(file, { force: true })
    }
    removeOnTeardown(scope, remove)
    const inMemory = `-t tmpfs -o size=${megabytes}m tmpfs ${folder}`
    const kind: DiskKind = mayFail && await mountFile(folder, image, megabytes)
      ? 'file'
      : await runTool('mount', inMemory.split(' ')).then(() => 'memory', () => 'none')
    scope.log(
      kind === 'none'
        ? 'cannot mount a disk, so a file size limit is used instead'
        : `a disk of ${megabytes} MB, in ${kind === 'file' ? 'a file' : 'memory'}`
    )
    return new SmallDisk(folder, image, kind)
  }

  get #filler (): string {
    return join(this.folder, 'filler')
  }

  /** @param pid the process id of the running node */
  async fill (pid: number | undefined): Promise<void> {
    if (this.#kind === 'none') {
      await limitFiles(pid, String(LEAST_FILE_BYTES))
      return
    }
    const file = await open(this.#filler, 'w')
    try {
      for (const bytes of CHUNKS_BYTES) await fillWith(file, Buffer.alloc(bytes))
    } finally {
      await file.close()
    }
  }

  /** Frees the space that `fill` took. */
  async empty (pid: number | undefined): Promise<void> {
    if (this.#kind !== 'none') await rm(this.#filler, { force: true })
    // The limit ends with the process.
    else if (pid !== undefined && this.canFill) await limitFiles(pid, 'unlimited')
  }

  get canFill (): boolean {
    return this.#kind !== 'none' || spawnSync('prlimit', ['--version']).status === 0
  }

  /** Whether the disk can turn read-only and lose its power. */
  get canFail (): boolean {
    return this.#kind === 'file'
  }

  /** Triggers a file system error, after which all writes fail, even to open files. */
  async turnReadOnly (): Promise<void> {
    const device = await runTool('losetup', ['--noheadings', '--output', 'NAME', '--associated',
      this.#image])
    await writeFile(`/sys/fs/ext4/${basename(device.trim())}/trigger_fs_error`, '1')
  }

  /** Discards everything that was not synced. The node must not be running. */
  async losePower (): Promise<void> {
    const left = this.#image + LEFT
    await copyFile(this.#image, left) // before the file system flushes the rest
    await runTool('umount', [this.folder])
    await rename(left, this.#image)
    await this.#mountAgain()
  }

  /** Repairs the file system and makes it writable again. The node must not be running. */
  async mend (): Promise<void> {
    await runTool('umount', [this.folder])
    await this.#mountAgain()
  }

  async #mountAgain (): Promise<void> {
    // Status 1 says that errors were repaired.
    await runTool('e2fsck', ['-p', this.#image], { goodStatus: 1 })
    await runTool('mount', ['-o', MOUNT_OPTIONS, this.#image, this.folder])
  }
}

async function fillWith (file: FileHandle, chunk: Buffer): Promise<void> {
  try {
    for (;;) await file.write(chunk)
  } catch (error) {
    if ((error as { code?: string }).code !== 'ENOSPC') throw error
  }
}

/** @returns whether this process may mount a file */
async function mountFile (folder: string, image: string, megabytes: number): Promise<boolean> {
  try {
    await runTool('truncate', ['-s', `${megabytes}M`, image])
    await runTool('mkfs.ext4', ['-q', '-F', '-m', '0', image])
    await runTool('mount', ['-o', MOUNT_OPTIONS, image, folder])
    return true
  } catch {
    return false
  }
}

/** Sets only the soft limit, which an unprivileged user may raise again. */
async function limitFiles (pid: number | undefined, bytes: string): Promise<void> {
  await runTool('prlimit', ['--pid', String(pid), `--fsize=${bytes}:`])
}

/* The small disks of a cluster by node, and the faults that can be applied to them. */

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
