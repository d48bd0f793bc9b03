/**
 * Heartbeats and hellos as they travel. Everything behind this edge gives and gets whole heartbeats
 * (SPEC R35). Each leaves in one of two forms:
 *
 *   whole     the first of an incarnation, after a hello, for a member that is new or back, as the
 *             goodbye, and at least one in intervals.wholeEveryBeats
 *   partial   only what has changed lately: all others
 */
import { runAllSteps } from '../../../engine/base/every-step.js'
import * as v from '../../../engine/checks/schema.js'
import { elapsedWithSuspendMs } from '../../../engine/ports.js'
import { changeSpanMs, fullHeartbeatEveryMs, type Pace } from '../../../engine/timing.js'
import type { ClusterContext } from '../../contexts.js'
import { tokenFromEnd } from '../../messages/subjects.js'
import type { Subscription } from '../../transport/transport.js'
import { Hello, type Heartbeat, type NodeIncarnation } from '../heartbeat.js'
import { HeartbeatReader } from './beat-reader.js'
import { HeartbeatWriter } from './beat-writer.js'
import { encodeHeartbeat } from './compact-beat.js'
import { UndecodedNodes } from './unread-nodes.js'

export interface HeartbeatWireOptions {
  /** This process, if it is a node. Its name may change. */
  readonly self: NodeIncarnation | undefined
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /** Schedules the work for each heartbeat that arrives. */
  readonly inTurn: (work: () => void) => void
  readonly onHeartbeat: (id: string, heartbeat: Heartbeat) => void
  /**
   * Called when a process asks for a heartbeat of this one. `from` is set if the hello names its
   * node.
   */
  readonly onHello: (from: NodeIncarnation | undefined) => void
}

export class HeartbeatWire {
  readonly unread: UndecodedNodes
  readonly #context: ClusterContext
  readonly #options: HeartbeatWireOptions
  readonly #reader: HeartbeatReader
  readonly #writer = new HeartbeatWriter()
  readonly #subscriptions: Subscription[]
  #isFullDue = false
  /** When the last full heartbeat was sent, on the monotonic clock. */
  #fullAtMs = -Infinity

  constructor (context: ClusterContext, options: HeartbeatWireOptions) {
    const { messenger, subjects, limits, ports } = this.#context = context
    this.#options = options
    this.#reader = new HeartbeatReader(limits)
    this.unread = new UndecodedNodes({
      ports,
      limits,
      pace: options.pace,
      ask: of => this.#sayHello(of === undefined ? {} : { of })
    })
    this.#subscriptions = [
      messenger.on(
        subjects.heartbeats,
        'heartbeat',
        (value, subject) => this.#onHeartbeat(tokenFromEnd(subject, 0), value),
        options.inTurn
      ),
      messenger.on(subjects.hello, 'hello', value => this.#onHello(value))
    ]
  }

  /**
   * Makes the next heartbeat a full one, because a receiver may lack the base for a partial one.
   */
  sendFullNext (): void {
    this.#isFullDue = true
  }

  send (id: string, heartbeat: Heartbeat): void {
    const { messenger, subjects, timing, ports: { clock } } = this.#context
    const nowMs = clock.monotonicMs()
    const isFull = this.#isFullDue || heartbeat.leaving ||
      nowMs - this.#fullAtMs >= fullHeartbeatEveryMs(timing)
    this.#isFullDue = false
    if (isFull) this.#fullAtMs = nowMs
    const compact = this.#writer.write(heartbeat, isFull, nowMs, changeSpanMs(this.#options.pace()))
    messenger.send(subjects.heartbeat(id), 'heartbeat', encodeHeartbeat(compact))
  }

  /**
   * Asks every node for a full heartbeat. Call it if this process is new, renamed, or was cut off.
   */
  hello (): void {
    const { self } = this.#options
    this.sendFullNext()
    this.#sayHello(self === undefined ? {} : { id: self.id, incarnation: self.incarnation })
  }

  #sayHello (hello: v.InferOutput<typeof Hello>): void {
    const { messenger, subjects } = this.#context
    messenger.send(subjects.hello, 'hello', hello)
  }

  #onHello (value: unknown): void {
    const { self, onHello } = this.#options
    const hello = v.safeParse(Hello, value)
    const { id, incarnation = 0, of } = hello.success ? hello.output : {}
    if (of !== undefined && (self === undefined || !of.includes(self.id))) return
    this.sendFullNext()
    onHello(id === undefined ? undefined : { id, incarnation })
  }

  #onHeartbeat (id: string, value: unknown): void {
    const { subjects, ports: { clock }, onEvent } = this.#context
    const { self, onHeartbeat } = this.#options
    const reading = this.#reader.read(id, value, elapsedWithSuspendMs(clock))
    if (reading.is === 'refused') {
      onEvent({ type: 'message-refused', subject: subjects.heartbeat(id), reason: 'shape' })
    } else if (reading.is === 'read') {
      this.unread.delete(id)
      onHeartbeat(id, reading.beat)
    } else if (reading.is === 'unread' && reading.incarnation !== self?.incarnation) {
      this.unread.add({ id, incarnation: reading.incarnation })
    }
  }

  /**
   * Forgets silent nodes. No partial heartbeat applies to a base that is older than two change
   * spans.
   */
  sweep (members: ReadonlyMap<string, NodeIncarnation>): void {
    const nowMs = elapsedWithSuspendMs(this.#context.ports.clock)
    this.#reader.forget(nowMs - 2 * changeSpanMs(this.#options.pace()), members)
    this.unread.sweep()
  }

  close (): void {
    this.unread.close()
    runAllSteps(this.#subscriptions.map(subscription => () => subscription.close()))
  }
}
