/**
 * Shutdown. A node closes because its program asks it to, or because another process has taken its
 * name. It accepts the writes of other processes until the handover rejects them (moves/drain.ts).
 */
import { runAllStepsConcurrently, runAllStepsInOrder } from '../../engine/base/every-step.js'
import { NameTakenError } from '../../engine/errors.js'
import { defaultWriteTimeoutMs } from '../../replication/deltas/write-concern.js'
import type { Membership } from '../../replication/membership/membership.js'
import type { CacheReplica } from '../replica/cache-replica.js'
import type { Caches } from '../caches.js'
import type { NodeContext } from '../node-context.js'
import { undoAll } from '../undoing.js'
import type { NodeSelf } from './node-self.js'
import type { Readiness } from './readiness.js'
import type { NodeServer } from './serving.js'

export interface ShutdownParts {
  readonly self: NodeSelf
  readonly membership: Membership
  readonly caches: Caches
  readonly replicas: ReadonlyMap<string, CacheReplica>
  readonly serving: NodeServer
  readonly readiness: Readiness
}

export class Shutdown {
  /** See MillpondNode.ended. */
  readonly ended: Promise<NameTakenError | undefined>
  readonly #context: NodeContext
  readonly #parts: ShutdownParts
  #end: (why: NameTakenError | undefined) => void = () => {}
  /**
   * Set if the node closes because it lost its name. Creates the error, with any failure of the
   * close as its cause.
   */
  #nameTaken: ((cause?: unknown) => NameTakenError) | undefined
  #closing: Promise<void> | undefined
  /** Whether a drain has finished with all data handed over. */
  #handedOver = false

  constructor (context: NodeContext, parts: ShutdownParts) {
    this.#context = context
    this.#parts = parts
    this.ended = new Promise(resolve => {
      this.#end = resolve
    })
  }

  get hasBegun (): boolean {
    return this.#closing !== undefined
  }

  /** See MillpondNode.close. */
  close (): Promise<void> {
    this.#parts.readiness.close()
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close (): Promise<void> {
    const { messenger } = this.#context
    const { caches, membership } = this.#parts
    const replicas = [...this.#parts.replicas.values()]
    const steps = runAllStepsInOrder([
      // The wait is bounded, because others wait for the data of this node.
      () => caches.close(defaultWriteTimeoutMs(membership.pace)),
      () => this.#drain(),
      ...replicas.map(replica => () => replica.stop()),
      () => membership.close(),
      () => runAllStepsConcurrently(replicas.map(replica => () => replica.close())),
      () => messenger.close(),
      () => messenger.transport.close()
    ])
    await steps.then(() => this.#end(this.#nameTaken?.()), (error: unknown) => {
      this.#end(this.#nameTaken?.(error))
      throw error
    })
  }

  /**
   * Another process has taken the name (SPEC R17). Writes that this node accepted may exist nowhere
   * else. So it continues under another id, only to hand over its data, and then closes.
   * @param incarnation that of the other process
   */
  giveWay (incarnation: number): void {
    const { self, membership, replicas, serving } = this.#parts
    const { name } = self
    if (this.#nameTaken !== undefined || this.hasBegun) return
    this.#nameTaken = cause =>
      new NameTakenError(
        `a newer process took the name ${name}, so this one closed${this.#describeHandover()}. Run only ` +
          'one of the two, or give one another name',
        cause
      )
    this.#context.onEvent({ type: 'name-lost', node: name, incarnation })
    self.giveUpName(this.#context.limits)
    serving.servePeersOnly()
    self.markLeaving()
    for (const { replicator } of replicas.values()) replicator.onNameLost()
    membership.renamed()
    void this.close().catch(() => {}) // reported by `ended` and by a later call of `close`
  }

  /** Says how much of the data was handed over, as the end of a sentence. */
  #describeHandover (): string {
    if (this.#handedOver) return ' after it had handed over its data'
    return '. Data that it could not hand over is only in its data directory, or is lost if it ' +
      'has none'
  }

  /** Lets the others take over what this node holds (SPEC R23). */
  async #drain (): Promise<void> {
    const { timing: { drainTimeoutMs }, onEvent } = this.#context
    const { self, membership, replicas } = this.#parts
    if (drainTimeoutMs === 0) return
    self.markLeaving()
    membership.heartbeatSoon()
    let handedOver = true
    await runAllStepsConcurrently(
      [...replicas].map(([cache, { replicator }]) => async () => {
        const groups = await replicator.drain(drainTimeoutMs, this.#nameTaken !== undefined)
        if (groups.length === 0) return
        handedOver = false
        onEvent({ type: 'drain-ended', cache, groups })
      })
    )
    this.#handedOver = handedOver
    membership.heartbeatNow()
  }

  /**
   * Cleans up after a failed join. The node sends and writes nothing, and frees all that it can.
   */
  async abandon (): Promise<void> {
    const { membership, replicas } = this.#parts
    await undoAll([
      () => membership.close(),
      ...[...replicas.values()].map(replica => () => replica.abandon()),
      () => this.#context.messenger.close()
    ], this.#context.ports.timers)
  }
}
