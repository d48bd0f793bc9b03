/** The bytes that went through the socket of one node, by direction and by kind of subject. */

/** As the node sees it. */
export type Way = 'sent' | 'received'
/** Requests are those of peers, and answers are the replies to them. */
export type TrafficKind = 'heartbeats' | 'deltas' | 'questions' | 'answers' | 'rest'

export interface Tally {
  readonly way: Way
  readonly kind: TrafficKind
  /** Of a request and its answer, such as 'pull'; else ''. */
  readonly op: string
  /** With the lines of the NATS protocol around the payloads. */
  bytes: number
  /** Those of NATS: a large answer has several. */
  messages: number
}

/** Each part that is left out stands for all. */
export type TallyFilter = Partial<Pick<Tally, 'way' | 'kind' | 'op'>>

export class Traffic {
  readonly #tallies = new Map<string, Tally>()

  get tallies (): readonly Readonly<Tally>[] {
    return [...this.#tallies.values()]
  }

  count (way: Way, kind: TrafficKind, op: string, bytes: number): void {
    const name = `${way} ${kind} ${op}`
    const tally = this.#tallies.get(name) ?? { way, kind, op, bytes: 0, messages: 0 }
    this.#tallies.set(name, tally)
    tally.bytes += bytes
    tally.messages++
  }

  bytes (filter: TallyFilter = {}): number {
    return this.#sum('bytes', filter)
  }

  messages (filter: TallyFilter = {}): number {
    return this.#sum('messages', filter)
  }

  #sum (unit: 'bytes' | 'messages', { way, kind, op }: TallyFilter): number {
    return this.tallies
      .filter(each =>
        each.way === (way ?? each.way) && each.kind === (kind ?? each.kind) &&
        each.op === (op ?? each.op)
      )
      .reduce((sum, tally) => sum + tally[unit], 0)
  }
}

/** By the subjects of replication/transport/subjects.ts. Answers are known by their requests. */
export function kindOfSubject (subject: string): TrafficKind {
  if (/^mp\.[^.]+\.hb\.[^.]+$/.test(subject)) return 'heartbeats'
  if (/^mp\.[^.]+\.ae\.[^.]+\.[^.]+$/.test(subject)) return 'questions'
  return /^mp\.[^.]+\.[^.]+\.d\.[^.]+\.[^.]+$/.test(subject) ? 'deltas' : 'rest'
}

/** The text 'op' in CBOR, and the head of a text of fewer than 24 bytes. */
const OP_KEY = Buffer.from([0x62, 0x6f, 0x70])
const SHORT_TEXT = 0x60

/** The operation of a request, which is its first field. */
export function opOfRequest (payload: Buffer): string {
  const at = payload.indexOf(OP_KEY)
  if (at < 0) return ''
  const from = at + OP_KEY.length + 1
  return payload.toString('latin1', from, from + (payload[from - 1] ?? 0) - SHORT_TEXT)
}
