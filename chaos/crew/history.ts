/**
 * The calls of writers and what they were told, on disk: a run of half an hour makes millions of
 * them. They lie in chapters, each with records of its own, so that one chapter at a time can be
 * held against the final records. The bursts of a firehose lie beside them.
 *
 * A chapter is written when it has ended, or call by call where its process may be killed.
 */
import { appendFileSync, createReadStream, existsSync, mkdirSync } from 'node:fs'
import { appendFile, mkdir, open } from 'node:fs/promises'
import { join } from 'node:path'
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

  /** @param folder is made if it is not there; it may have chapters of earlier processes */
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

  /**
   * Begins a chapter that outlives a kill. A call without an answer stays open: it may count.
   * @returns a function that has written down the new calls and answers when it returns
   */
  follow (): (model: Model) => void {
    const path = this.#path(this.#chapters++)
    mkdirSync(this.#folder, { recursive: true })
    appendFileSync(path, '')
    const [newsOfOps, newsOfFields] = [watchCalls<Op>(), watchCalls<FieldOp>()]
    return ({ ops, fields }) => {
      const lines = [...linesOf(newsOfOps(ops), newsOfFields(fields.ops))]
      if (lines.length === 0) return
      appendFileSync(path, lines.map(line => `${JSON.stringify(line)}\n`).join(''))
    }
  }

  /** The calls of a chapter as a model that can judge its records. */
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

  /** Writes down a burst, whose calls have all ended. */
  async writeBurst (burst: Burst): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    await appendFile(join(this.#folder, BURSTS), `${JSON.stringify(burst)}\n`)
  }

  async *readBursts (): AsyncGenerator<Burst> {
    const path = join(this.#folder, BURSTS)
    if (existsSync(path)) yield* wholeLines<Burst>(path)
  }
}

/** The lines of a file of NDJSON, without a last one that a kill has cut. */
export async function* wholeLines<T> (path: string): AsyncGenerator<T> {
  let rest = ''
  for await (const chunk of createReadStream(path, 'utf8')) {
    const lines = (rest + (chunk as string)).split('\n')
    rest = lines.pop() ?? ''
    for (const text of lines) yield JSON.parse(text) as T
  }
}

/** @returns a function that gives the calls that were made or answered since it was last asked */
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
