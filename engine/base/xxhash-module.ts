/**
 * The WebAssembly module of xxhash-wasm, instantiated synchronously.
 *
 * The package's own entry point is asynchronous. Awaiting it at the top level would make
 * `require('millpond')` fail, so this file loads the binary that the package ships. package.json
 * pins the version, and tests pin the hashes.
 */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'

interface XxhashExports {
  readonly mem: { readonly buffer: ArrayBuffer, grow(pages: number): number }
  readonly xxh32: (offset: number, length: number, seed: number) => number
  readonly xxh64: (offset: number, length: number, seed: bigint) => bigint
}

/** TypeScript declares this global only together with the DOM. */
declare const WebAssembly: {
  readonly Module: new(binary: Uint8Array) => object,
  readonly Instance: new(module: object) => { readonly exports: XxhashExports }
}

const require = createRequire(import.meta.url)
const binary = readFileSync(join(require.resolve('xxhash-wasm'), '../../workerd/xxhash.wasm'))

export const { mem, xxh32, xxh64 } =
  new WebAssembly.Instance(new WebAssembly.Module(binary)).exports
