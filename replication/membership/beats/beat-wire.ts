/**
 * Heartbeats and hellos as they travel. Everything behind this edge gives and gets whole heartbeats
 * (SPEC R35, R36, ADR 77). Each leaves in one of three forms:
 *
 *   plain     whole, under the names of its fields: every release reads it. The first of a life,
 *             one in intervals.plainEveryBeats, and all while an old listener may be there
 *   whole     compact. After a hello, for a member that is new or back, and as the goodbye
 *   partial   compact, with what has changed lately: all others
 */
import { everyStep } from '../../../engine/base/every-step.js'
import * as v from '../../../engine/checks/schema.js'
import { goneByMs } from '../../../engine/ports.js'
import { changeSpanMs, plainEveryMs, type Pace } from '../../../engine/timing.js'
import type { ClusterContext } from '../../contexts.js'
import { tokenFromEnd } from '../../messages/subjects.js'
import type { Subscription } from '../../transport/transport.js'
import { Hello, type Heartbeat, type NodeLife } from '../heartbeat.js'
import { BeatReader } from './beat-reader.js'
import { BeatWriter, type CountedBeat } from './beat-writer.js'
import { encodeBeat } from './compact-beat.js'
import { OldListeners } from './old-listeners.js'
import { UnreadNodes } from './unread-nodes.js'

/**
 * The kind of envelope of a compact heartbeat. An earlier release passes over a kind that it knows
 * and does not expect, and would report a new one as refused.
 */
export const COMPACT_KIND = 'hint'

export interface BeatWireOptions {
  /** This process, where it is a node. Its name may change. */
  readonly self: NodeLife | undefined
  /** By which nodes are judged now. */
  readonly pace: () => Pace
  /** Is given the work on each heartbeat that arrives. */
  readonly inTurn: (work: () => void) => void
  readonly onBeat: (id: string, beat: Heartbeat) => void
  /** A process waits for a heartbeat of this one. A node that is about to join says its name. */
  readonly onHello: (from: NodeLife | undefined) => void
}

export class BeatWire {
  readonly unread: UnreadNodes
  readonly #context: ClusterContext
  readonly #options: BeatWireOptions
  readonly #reader: BeatReader
  readonly #writer = new BeatWriter()
  readonly #old: OldListeners
  readonly #subscriptions: Subscription[]
  #isWholeDue = false
  /** When the last plain heartbeat left, on the monotonic clock. */
  #plainAtMs = -Infinity

  constructor (context: ClusterContext, options: BeatWireOptions) {
    const { messenger, subjects, limits, ports } = this.#context = context
    this.#options = options
    this.#reader = new BeatReader(limits)
    this.#old = new OldListeners(ports.clock, () => options.onHello(undefined))
    this.unread = new UnreadNodes({
      ports,
      limits,
      pace: options.pace,
      ask: of => this.#sayHello(of === undefined ? {} : { of })
    })
    messenger.onOldAsker = () => this.#old.seen()
    this.#subscriptions = [
      messenger.on(
        subjects.heartbeats,
        ['heartbeat', COMPACT_KIND],
        (value, subject) => this.#heard(tokenFromEnd(subject, 0), value),
        options.inTurn
      ),
      messenger.on(subjects.hello, 'hello', value => this.#greeted(value))
    ]
  }

  /** Somebody may lack the base of a partial heartbeat. */
  wholeNext (): void {
    this.#isWholeDue = true
  }

  send (id: string, described: CountedBeat): void {
    const { messenger, subjects, timing, ports: { clock } } = this.#context
    const nowMs = clock.monotonicMs()
    const beat = { ...described, plainMs: this.#old.leftMs }
    const isWhole = this.#isWholeDue || beat.leaving
    this.#isWholeDue = false
    const compact = this.#writer.write(beat, isWhole, nowMs, changeSpanMs(this.#options.pace()))
    if (beat.plainMs > 0 || nowMs - this.#plainAtMs >= plainEveryMs(timing)) {
      this.#plainAtMs = nowMs
      messenger.send(subjects.heartbeat(id), 'heartbeat', beat)
    } else messenger.send(subjects.heartbeat(id), COMPACT_KIND, encodeBeat(compact))
  }

  /** Asks every node for a whole heartbeat. This process is new, renamed, or was cut off. */
  hello (): void {
    const { self } = this.#options
    this.wholeNext()
    this.#sayHello(self === undefined ? {} : { id: self.id, incarnation: self.incarnation })
  }

  #sayHello (hello: v.InferOutput<typeof Hello>): void {
    const { messenger, subjects } = this.#context
    messenger.send(subjects.hello, 'hello', { ...hello, compact: true })
  }

  #greeted (value: unknown): void {
    const { self, onHello } = this.#options
    const hello = v.safeParse(Hello, value)
    const { id, incarnation = 0, compact, of } = hello.success ? hello.output : {}
    if (hello.success && compact !== true) this.#old.seen()
    if (of !== undefined && (self === undefined || !of.includes(self.id))) return
    this.wholeNext()
    onHello(id === undefined ? undefined : { id, incarnation })
  }

  #heard (id: string, value: unknown): void {
    const { subjects, ports: { clock }, onEvent } = this.#context
    const { self, onBeat } = this.#options
    const reading = this.#reader.read(id, value, goneByMs(clock))
    if (reading.is === 'refused') {
      onEvent({ type: 'message-refused', subject: subjects.heartbeat(id), reason: 'shape' })
    } else if (reading.is === 'read') {
      this.unread.delete(id)
      this.#old.told(reading.beat.plainMs)
      onBeat(id, reading.beat)
    } else if (reading.is === 'unread' && reading.incarnation !== self?.incarnation) {
      this.unread.add({ id, incarnation: reading.incarnation })
    }
  }

  /** Forgets the nodes that are silent. No base that is older than two spans fits any more. */
  sweep (members: ReadonlyMap<string, NodeLife>): void {
    const nowMs = goneByMs(this.#context.ports.clock)
    this.#reader.forget(nowMs - 2 * changeSpanMs(this.#options.pace()), members)
    this.unread.sweep()
  }

  close (): void {
    this.unread.close()
    everyStep(this.#subscriptions.map(subscription => () => subscription.close()))
  }
}
