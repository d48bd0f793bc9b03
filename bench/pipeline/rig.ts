/** The processes of one side of a row. Each round gives them an empty place. */
import { fileURLToPath } from 'node:url'
import { BenchProcess } from '../engine/engine-rounds.js'
import type { Tasks } from './pipeline-process.js'
import type { Place } from './system.js'

const PROGRAM = fileURLToPath(import.meta.url.replace(/rig(\.\w+)$/, 'pipeline-process$1'))
/** A consumer that lacks a record would wait for ever. */
const TASK_WITHIN_MS = 120_000

let places = 0

export class Party {
  /** With V8's own settings. */
  readonly #child = new BenchProcess<{ type: string, args: unknown[] }, { result: unknown }>(
    PROGRAM,
    [],
    []
  )

  async ask<T extends keyof Tasks> (
    type: T,
    ...args: Parameters<Tasks[T]>
  ): Promise<Awaited<ReturnType<Tasks[T]>>> {
    const timer = setTimeout(() => this.stop(), TASK_WITHIN_MS)
    const { result } = await this.#child.ask({ type, args }).finally(() => clearTimeout(timer))
    return result as Awaited<ReturnType<Tasks[T]>>
  }

  stop (): void {
    this.#child.stop()
  }
}

export class Rig {
  readonly servers: readonly Party[]
  readonly writer: Party
  readonly reader: Party
  readonly #clients: readonly Party[]

  /** @param isLocal whether the node writes and reads by itself */
  constructor (readonly place: Omit<Place, 'name'>, isLocal: boolean) {
    this.servers = Array.from({ length: place.replicas }, () => new Party())
    this.writer = isLocal ? this.servers[0] as Party : new Party()
    this.reader = isLocal ? this.writer : new Party()
    this.#clients = isLocal ? [] : [this.writer, this.reader]
  }

  async round<T> (measure: () => Promise<T>): Promise<T> {
    const place = { ...this.place, name: `bench${++places}` }
    await Promise.all(this.servers.map(server => server.ask('open', place, true)))
    await Promise.all(this.#clients.map(client => client.ask('open', place, false)))
    const measured = await measure()
    for (const party of [...this.#clients, ...this.servers]) await party.ask('close')
    return measured
  }

  stop (): void {
    for (const party of [...this.#clients, ...this.servers]) party.stop()
  }
}
