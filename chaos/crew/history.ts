/**
 * The calls of writers and their outcomes. They are kept on disk, because a run of half an hour
 * makes millions. Each chapter has its own file and its own records, so chapters can be checked one
 * at a time. The bursts of the firehose have a separate file.
 *
 * A chapter is saved when it ends, or call by call if its process may be killed.
 */
import { appendFileSync, createReadStream, existsSync, mkdirSync } from 'node:fs'
import { appendFile, mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
import type { FieldOp } from '../../sim/judges/field-op.js'
import { Model, valueOf, type Op } from '../../sim/model.js'
import type { Burst } from './bursts.js'

/** Lines are batched to save system calls. */
const LINES_PER_WRITE = 1000
const BURSTS = 'bursts.ndjson'

type HistoryLine =
  | { readonly op: Omit<Op, 'value'>, readonly bytes: number }
  | { readonly fieldOp: FieldOp }

export class History {
  readonly #folder: string
  #chapters = 0

  /** @param folder is created if missing, and may contain chapters of earlier processes */
  constructor (folder: string) {
    this.#folder = folder
    while (existsSync(this.#path(this.#chapters))) this.#chapters++
  }

  get chapters (): number {
    return this.#chapters
  }

  #path (chapter: number): string {
    return join(this.#folder, `chapter-${chapter}.ndjson`)
  }

  /** Saves the calls of a chapter, which must all have ended. */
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

  /**
   * Begins a chapter that survives a kill. A call without an answer stays open, and may have taken
   * effect.
   * @returns a function that synchronously saves the new calls and answers
   */
  follow (): (model: Model) => void {
    const path = this.#path(this.#chapters++)
    mkdirSync(this.#folder, { recursive: true })
    appendFileSync(path, '')
    const [changedOps, changedFieldOps] = [watchCalls<Op>(), watchCalls<FieldOp>()]
    return ({ ops, fields }) => {
      const lines = [...linesOf(changedOps(ops), changedFieldOps(fields.ops))]
      if (lines.length === 0) return
      appendFileSync(path, lines.map(line => `${JSON.stringify(line)}\n`).join(''))
    }
  }

  /** Loads the calls of a chapter into a model that can check its records. */
  async read (chapter: number): Promise<Model> {
    // By id: the later line of a call has its answer.
    const [ops, fieldOps]: [Op[], FieldOp[]] = [[], []]
    for await (const line of wholeLines<HistoryLine>(this.#path(chapter))) {
      if ('fieldOp' in line) fieldOps[line.fieldOp.id] = line.fieldOp
      else ops[line.op.id] = { ...line.op, value: valueOf(line.op.id, line.bytes) }
    }
    const model = new Model()
    for (const op of ops) model.add(op)
    for (const op of fieldOps) model.fields.add(op)
    return model
  }

  /** Saves a burst, whose calls must all have ended. */
  async writeBurst (burst: Burst): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    await appendFile(join(this.#folder, BURSTS), `${JSON.stringify(burst)}\n`)
  }

  async *readBursts (): AsyncGenerator<Burst> {
    const path = join(this.#folder, BURSTS)
    if (existsSync(path)) yield* wholeLines<Burst>(path)
  }
}

/** Reads an NDJSON file, and skips a last line that was cut off by a kill. */
export async function* wholeLines<T> (path: string): AsyncGenerator<T> {
  let rest = ''
  for await (const chunk of createReadStream(path, 'utf8')) {
    const lines = (rest + (chunk as string)).split('\n')
    rest = lines.pop() ?? ''
    for (const text of lines) yield JSON.parse(text) as T
  }
}

/**
 * @returns a function that returns the calls that were made or answered since it was last called
 */
function watchCalls<T extends Op | FieldOp> (): (all: readonly T[]) => T[] {
  let known = 0
  let waiting: T[] = []
  return all => {
    const made = all.slice(known)
    const answered = waiting.filter(({ outcome }) => outcome !== 'open')
    waiting = [...waiting, ...made].filter(({ outcome }) => outcome === 'open')
    known = all.length
    return [...answered, ...made]
  }
}

function* linesOf (ops: readonly Op[], fieldOps: readonly FieldOp[]): Generator<HistoryLine> {
  for (const { value, ...op } of ops) yield { op, bytes: value.length }
  for (const fieldOp of fieldOps) yield { fieldOp }
}
