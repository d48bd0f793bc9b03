/**
 * The calls of writers and what they were told, on disk: a run of half an hour makes millions of
 * them. They lie in chapters, each with records of its own, so that one chapter at a time can be
 * held against the final records. The bursts of a firehose lie beside them.
 */
import { createReadStream, existsSync } from 'node:fs'
import { appendFile, mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { FieldOp } from '../../sim/judges/field-op.js'
import { Model, valueOf, type Op } from '../../sim/model.js'
import type { Burst } from './bursts.js'

/** Written at a time: a line per call would cost a system call each. */
const LINES_PER_WRITE = 1000
const BURSTS = 'bursts.ndjson'

type HistoryLine =
  | { readonly op: Omit<Op, 'value'>, readonly bytes: number }
  | { readonly fieldOp: FieldOp }

export class History {
  readonly #folder: string
  #chapters = 0

  /** @param folder is made if it is not there */
  constructor (folder: string) {
    this.#folder = folder
  }

  get chapters (): number {
    return this.#chapters
  }

  #path (chapter: number): string {
    return join(this.#folder, `chapter-${chapter}.ndjson`)
  }

  /** Writes down the calls of a chapter, which have all ended. */
  async write ({ ops, fields }: Model): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    const file = await open(this.#path(this.#chapters), 'w')
    try {
      const lines: string[] = []
      for (const line of linesOf(ops, fields.ops)) {
        lines.push(JSON.stringify(line))
        if (lines.length === LINES_PER_WRITE) await file.write(`${lines.splice(0).join('\n')}\n`)
      }
      await file.write(lines.map(line => `${line}\n`).join(''))
    } finally {
      await file.close()
    }
    this.#chapters++
  }

  /** The calls of a chapter as a model that can judge its records. */
  async read (chapter: number): Promise<Model> {
    const model = new Model()
    const lines = createInterface({ input: createReadStream(this.#path(chapter)) })
    for await (const text of lines) {
      const line = JSON.parse(text) as HistoryLine
      if ('fieldOp' in line) model.fields.add(line.fieldOp)
      else model.add({ ...line.op, value: valueOf(line.op.id, line.bytes) })
    }
    return model
  }

  /** Writes down a burst, whose calls have all ended. */
  async writeBurst (burst: Burst): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    await appendFile(join(this.#folder, BURSTS), `${JSON.stringify(burst)}\n`)
  }

  async *readBursts (): AsyncGenerator<Burst> {
    const path = join(this.#folder, BURSTS)
    if (!existsSync(path)) return
    for await (const text of createInterface({ input: createReadStream(path) })) {
      yield JSON.parse(text) as Burst
    }
  }
}

function* linesOf (ops: readonly Op[], fieldOps: readonly FieldOp[]): Generator<HistoryLine> {
  for (const { value, ...op } of ops) yield { op, bytes: value.length }
  for (const fieldOp of fieldOps) yield { fieldOp }
}
