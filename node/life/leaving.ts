/**
 * How a node leaves, because its program closes it or because another process has its name.
 *
 *   end its own program's calls -> hand over -> publish -> goodbye -> make durable -> disconnect
 *
 * The writes of others are taken until the hand-over refuses them (moves/drain.ts).
 */
import { everyStepAtOnce, everyStepInTurn } from '../../engine/base/every-step.js'
import { NameTakenError } from '../../engine/errors.js'
import { defaultWriteTimeoutMs } from '../../replication/deltas/write-concern.js'
import type { Membership } from '../../replication/membership/membership.js'
import type { CacheReplica } from '../replica/cache-replica.js'
import type { Caches } from '../caches.js'
import type { NodeContext } from '../node-context.js'
import { undoAll } from '../undoing.js'
import type { NodeSelf } from './node-self.js'
import type { Readiness } from './readiness.js'
import type { Serving } from './serving.js'

export interface LeavingParts {
  readonly self: NodeSelf
  readonly membership: Membership
  readonly caches: Caches
  readonly replicas: ReadonlyMap<string, CacheReplica>
  readonly serving: Serving
  readonly readiness: Readiness
}

export class Leaving {
  /** As MillpondNode.ended. */
  readonly ended: Promise<NameTakenError | undefined>
  readonly #context: NodeContext
  readonly #parts: LeavingParts
  #end: (why: NameTakenError | undefined) => void = () => {}
  /** Why this node closes by itself, and what failed while it did. */
  #nameTaken: ((cause?: unknown) => NameTakenError) | undefined
  #closing: Promise<void> | undefined
  /** Whether a drain has ended in which others took over everything. */
  #handedOver = false

  constructor (context: NodeContext, parts: LeavingParts) {
    this.#context = context
    this.#parts = parts
    this.ended = new Promise(resolve => {
      this.#end = resolve
    })
  }

  get hasBegun (): boolean {
    return this.#closing !== undefined
  }

  /** As MillpondNode.close. */
  close (): Promise<void> {
    this.#parts.readiness.close()
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close (): Promise<void> {
    const { messenger } = this.#context
    const { caches, membership } = this.#parts
    const replicas = [...this.#parts.replicas.values()]
    const steps = everyStepInTurn([
      // The wait is bounded, because others wait for the data of this node.
      () => caches.close(defaultWriteTimeoutMs(membership.pace)),
      () => this.#drain(),
      ...replicas.map(replica => () => replica.stop()),
      () => membership.close(),
      () => everyStepAtOnce(replicas.map(replica => () => replica.close())),
      () => messenger.close(),
      () => messenger.transport.close()
    ])
    await steps.then(() => this.#end(this.#nameTaken?.()), (error: unknown) => {
      this.#end(this.#nameTaken?.(error))
      throw error
    })
  }

  /**
   * Another process has the name (SPEC R17). A write that was taken here may be nowhere else: this
   * node goes on under another id, only to hand over what it has, and closes.
   * @param incarnation the process that has the name
   */
  giveWay (incarnation: number): void {
    const { self, membership, replicas, serving } = this.#parts
    const { name } = self
    if (this.#nameTaken !== undefined || this.hasBegun) return
    this.#nameTaken = cause =>
      new NameTakenError(
        `a newer process took the name ${name}, so this one closed${this.#left()}. Run only ` +
          'one of the two, or give one another name',
        cause
      )
    this.#context.onEvent({ type: 'name-lost', node: name, incarnation })
    self.giveUpName(this.#context.limits)
    serving.peersOnly()
    self.takeNoMore()
    for (const { replicator } of replicas.values()) replicator.gaveWay()
    membership.renamed()
    void this.close().catch(() => {}) // told by `ended`, and to a program that calls close
  }

  /** How much of what this node had is with others, as the end of a sentence. */
  #left (): string {
    if (this.#handedOver) return ' after it had handed over its data'
    return '. Data that it could not hand over is only in its data directory, or is lost if it ' +
      'has none'
  }

  /** Lets the others take over what this node holds (SPEC R23). */
  async #drain (): Promise<void> {
    const { timing: { drainTimeoutMs }, onEvent } = this.#context
    const { self, membership, replicas } = this.#parts
    if (drainTimeoutMs === 0) return
    self.takeNoMore()
    membership.beatSoon()
    let handedOver = true
    await everyStepAtOnce(
      [...replicas].map(([cache, { replicator }]) => async () => {
        const groups = await replicator.drain(drainTimeoutMs, this.#nameTaken !== undefined)
        if (groups.length === 0) return
        handedOver = false
        onEvent({ type: 'drain-ended', cache, groups })
      })
    )
    this.#handedOver = handedOver
    membership.beatNow()
  }

  /** Undoes a join that failed: the node says and writes nothing, and frees all that it can. */
  async abandon (): Promise<void> {
    const { membership, replicas } = this.#parts
    await undoAll([
      () => membership.close(),
      ...[...replicas.values()].map(replica => () => replica.abandon()),
      () => this.#context.messenger.close()
    ], this.#context.ports.timers)
  }
}
