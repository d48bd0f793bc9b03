/**
 * The files of the page, which are served without a build step (SPEC W1). They are read and
 * compressed for the first viewer. A request path is looked up in a map, and never joined to a
 * folder.
 */
import { readdir, readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { dirname, extname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'

export interface PageFile {
  readonly type: string
  readonly plain: Buffer
  readonly gzipped: Buffer
}

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.mjs': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml'
}

/**
 * Browsers cannot resolve package names. So each file that only re-exports a package is replaced by
 * that package's module, which lies next to the entry that Node.js resolves.
 */
const PACKAGED: Readonly<Record<string, readonly [name: string, module: string]>> = {
  'preact.mjs': ['preact', 'preact.mjs'],
  'htm.mjs': ['htm', 'htm.mjs']
}

async function readPageFile (folder: URL, name: string): Promise<PageFile> {
  const packaged = PACKAGED[name]
  const plain = await readFile(
    packaged === undefined
      ? new URL(name, folder)
      : join(dirname(createRequire(import.meta.url).resolve(packaged[0])), packaged[1])
  )
  return { type: TYPES[extname(name)] as string, plain, gzipped: await promisify(gzip)(plain) }
}

/** By the path of a request. */
export async function readPageFiles (): Promise<ReadonlyMap<string, PageFile>> {
  const folder = new URL('../page/', import.meta.url)
  const files = new Map<string, PageFile>()
  for (const name of await readdir(folder)) {
    if (TYPES[extname(name)] === undefined) continue
    files.set(name === 'index.html' ? '/' : `/page/${name}`, await readPageFile(folder, name))
  }
  return files
}
