/**
 * The disk of one node, which can be full, turn read-only, and lose its power. It is a file system
 * of its own in a file where this process may mount one, or else in memory: that one can only be
 * full. Elsewhere the operating system refuses to let the files of the node grow, which its process
 * meets in the same way as a full disk.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { copyFile, open, rename, rm, writeFile, type FileHandle } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { runTool } from '../mishap.js'
import { removeInTheEnd, type Scope } from '../scope.js'

/** First in large pieces, and then until no small one has room. */
const PIECES_BYTES = [1024 * 1024, 4096]
/** Every file of a store is larger. */
const LEAST_FILE_BYTES = 4096
const SETTINGS = 'loop,errors=remount-ro'
/** Ends the name of the image as a power cut leaves it. */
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
   * It is gone when the scope is.
   * @param mayFail whether it is to turn read-only, or to lose its power: it is slower then
   */
  static async make (scope: Scope, megabytes = 96, mayFail = false): Promise<SmallDisk> {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-disk-'))
    const image = `${folder}.img`
    const remove = (): void => {
      spawnSync('umount', ['--lazy', folder])
      rmSync(folder, { recursive: true, force: true })
      for (const file of [image, image + LEFT]) rmSync(file, { force: true })
    }
    removeInTheEnd(scope, remove)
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

  /** @param pid of the node, which runs */
  async fill (pid: number | undefined): Promise<void> {
    if (this.#kind === 'none') {
      await limitFiles(pid, String(LEAST_FILE_BYTES))
      return
    }
    const file = await open(this.#filler, 'w')
    try {
      for (const bytes of PIECES_BYTES) await fillWith(file, Buffer.alloc(bytes))
    } finally {
      await file.close()
    }
  }

  /** There is room again. */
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

  /** The file system finds an error, and takes nothing more, also for files that are open. */
  async turnReadOnly (): Promise<void> {
    const device = await runTool('losetup', ['--noheadings', '--output', 'NAME', '--associated',
      this.#image])
    await writeFile(`/sys/fs/ext4/${basename(device.trim())}/trigger_fs_error`, '1')
  }

  /** Everything that was not synced is gone. The node must not run. */
  async losePower (): Promise<void> {
    const left = this.#image + LEFT
    await copyFile(this.#image, left) // before the file system writes down the rest
    await runTool('umount', [this.folder])
    await rename(left, this.#image)
    await this.#mountAgain()
  }

  /** The file system is mended, and takes writes again. The node must not run. */
  async mend (): Promise<void> {
    await runTool('umount', [this.folder])
    await this.#mountAgain()
  }

  async #mountAgain (): Promise<void> {
    // Status 1 says that errors were mended.
    await runTool('e2fsck', ['-p', this.#image], { goodStatus: 1 })
    await runTool('mount', ['-o', SETTINGS, this.#image, this.folder])
  }
}

async function fillWith (file: FileHandle, piece: Buffer): Promise<void> {
  try {
    for (;;) await file.write(piece)
  } catch (error) {
    if ((error as { code?: string }).code !== 'ENOSPC') throw error
  }
}

/** @returns whether this process may mount a file */
async function mountFile (folder: string, image: string, megabytes: number): Promise<boolean> {
  try {
    await runTool('truncate', ['-s', `${megabytes}M`, image])
    await runTool('mkfs.ext4', ['-q', '-F', '-m', '0', image])
    await runTool('mount', ['-o', SETTINGS, image, folder])
    return true
  } catch {
    return false
  }
}

/** Only the soft limit, which the user of this process may set back. */
async function limitFiles (pid: number | undefined, bytes: string): Promise<void> {
  await runTool('prlimit', ['--pid', String(pid), `--fsize=${bytes}:`])
}
