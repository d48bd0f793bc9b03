/**
 * Heartbeats and hellos as they travel. Everything behind this edge gives and gets whole heartbeats
 * (SPEC R35). Each leaves in one of two forms:
 *
 *   whole     the first of an incarnation, after a hello, for a member that is new or back, as the
 *             goodbye, and at least one in intervals.wholeEveryBeats
 *   partial   only what has changed lately: all others
 */
import { everyStep } from '../../../engine/base/every-step.js'
import * as v from '../../../engine/checks/schema.js'
import { goneByMs } from '../../../engine/ports.js'
import { changeSpanMs, wholeEveryMs, type Pace } from '../../../engine/timing.js'
import type { ClusterContext } from '../../contexts.js'
import { tokenFromEnd } from '../../messages/subjects.js'
import type { Subscription } from '../../transport/transport.js'
import { Hello, type Heartbeat, type NodeLife } from '../heartbeat.js'
import { BeatReader } from './beat-reader.js'
import { BeatWriter } from './beat-writer.js'
import { encodeBeat } from './compact-beat.js'
import { UnreadNodes } from './unread-nodes.js'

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
  readonly #subscriptions: Subscription[]
  #isWholeDue = false
  /** When the last whole heartbeat left, on the monotonic clock. */
  #wholeAtMs = -Infinity

  constructor (context: ClusterContext, options: BeatWireOptions) {
    const { messenger, subjects, limits, ports } = this.#context = context
    this.#options = options
    this.#reader = new BeatReader(limits)
    this.unread = new UnreadNodes({
      ports,
      limits,
      pace: options.pace,
      ask: of => this.#sayHello(of === undefined ? {} : { of })
    })
    this.#subscriptions = [
      messenger.on(
        subjects.heartbeats,
        'heartbeat',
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

  send (id: string, beat: Heartbeat): void {
    const { messenger, subjects, timing, ports: { clock } } = this.#context
    const nowMs = clock.monotonicMs()
    const isWhole = this.#isWholeDue || beat.leaving ||
      nowMs - this.#wholeAtMs >= wholeEveryMs(timing)
    this.#isWholeDue = false
    if (isWhole) this.#wholeAtMs = nowMs
    const compact = this.#writer.write(beat, isWhole, nowMs, changeSpanMs(this.#options.pace()))
    messenger.send(subjects.heartbeat(id), 'heartbeat', encodeBeat(compact))
  }

  /** Asks every node for a whole heartbeat. This process is new, renamed, or was cut off. */
  hello (): void {
    const { self } = this.#options
    this.wholeNext()
    this.#sayHello(self === undefined ? {} : { id: self.id, incarnation: self.incarnation })
  }

  #sayHello (hello: v.InferOutput<typeof Hello>): void {
    const { messenger, subjects } = this.#context
    messenger.send(subjects.hello, 'hello', hello)
  }

  #greeted (value: unknown): void {
    const { self, onHello } = this.#options
    const hello = v.safeParse(Hello, value)
    const { id, incarnation = 0, of } = hello.success ? hello.output : {}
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
