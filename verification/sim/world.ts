/**
 * The world of one run: a network, clusters of machines on it, the workloads that run on them, and
 * the reference model. The world applies the faults of its plan until `heal` is called.
 */
import type { Limits } from '../../engine/limits.js'
import type { MillpondEvent } from '../../node/events.js'
import { replicasOf, type HeldRecord } from './inspection.js'
import { Coverage, Resends, type Trace, Violation } from './findings.js'
import { applyFault, type FaultTarget } from './faults.js'
import { HostileMessages } from './faults-hostile.js'
import { Monitor, type MonitoredWorld } from './checks-monitor.js'
import { Machines, NodeMachine } from './world-machines.js'
import { PermissiveModel, type CustomPrograms } from './workload-programs.js'
import { Model, type Op } from './oracle-registers.js'
import { SimNetwork, type SentMessage } from './world-network.js'
import { CALM, describeFault, slowestPace, type Plan, limitsOf } from './plan.js'
import { SimRandom } from './random.js'
import { isMemberHeartbeat } from './checks-per-step.js'
import { Scheduler } from './world-time.js'
import type { Host } from './world-interfaces.js'
import { ConsumerGroup } from './workload-consumers.js'
import { Writer } from './workload-writer.js'
import { WRITES } from './workload-writes.js'
import { generationsOf } from './plan-swarm.js'

const WRITE_TIMEOUT_MS = 1500

export class World implements FaultTarget, MonitoredWorld {
  readonly limits: Limits
  readonly scheduler: Scheduler
  readonly random: SimRandom
  readonly network: SimNetwork
  readonly model: Model
  readonly coverage = new Coverage()
  readonly hostile: HostileMessages
  readonly machines: Machines
  readonly consumers: ConsumerGroup[] = []
  /** Subjects of the messages sent since the last call of `takeSubjects`. */
  #subjects = new Set<string>()
  winding = false
  hasSilentDamage = false
  #failure: Violation | undefined
  #touched: Host | undefined
  readonly #plan: Plan
  readonly #programs: CustomPrograms | undefined
  readonly #monitor: Monitor
  readonly #resends: Resends
  /** By cluster: called once its next durable write is acknowledged. */
  readonly #whenDurable = new Map<string, () => void>()
  readonly #undo = new Map<number, () => void>()

  /** @param programsOf creates custom programs, whose writes the caller must check itself */
  constructor (plan: Plan, trace: Trace, programsOf?: (world: World) => CustomPrograms) {
    this.limits = limitsOf(plan.limits, plan.hasShortVectors)
    this.model = programsOf === undefined ? new Model() : new PermissiveModel()
    this.#plan = plan
    this.random = new SimRandom(plan.seed)
    this.scheduler = new Scheduler({
      onEvent: (atMs, label) => trace.add(atMs, label),
      afterEvent: () => this.#afterEvent()
    })
    this.hostile = new HostileMessages(
      this.random.fork('hostile'),
      this.coverage,
      () => this.network,
      (cluster, node) => !this.nodesOf(cluster).some(({ nodeName, up }) => nodeName === node && up)
    )
    this.#monitor = new Monitor(this, plan)
    this.#resends = new Resends(this.coverage, this.limits)
    this.network = new SimNetwork({
      limits: this.limits,
      scheduler: this.scheduler,
      random: this.random.fork('network'),
      maxMessageBytes: plan.maxMessageBytes,
      onSend: message => this.#sent(message)
    })
    this.machines = new Machines(this, plan)
    for (const consumer of plan.consumers) {
      this.consumers.push(
        new ConsumerGroup({
          world: this,
          plan: consumer,
          generations: generationsOf(plan, consumer),
          hosts: () => this.machines.of(consumer.cluster)
        })
      )
    }
    plan.faults.forEach((fault, i) =>
      this.scheduler.at(fault.atMs, `fault ${describeFault(fault)}`, () => this.#fault(i))
    )
    this.#monitor.scheduleChecks()
    this.#programs = programsOf?.(this)
  }

  nodesOf (cluster: string): NodeMachine[] {
    return this.machines.nodesOf(cluster)
  }

  #fault (i: number): void {
    const fault = this.#plan.faults[i]
    if (fault === undefined || this.winding) return
    this.coverage.hit(`fault ${fault.kind}`)
    const undo = applyFault(this, fault, this.random.fork(`fault ${i}`))
    if (undo === undefined) return
    this.#undo.set(i, undo)
    this.scheduler.after(fault.forMs, `end of fault ${i} ${fault.kind}`, () => this.#endFault(i))
  }

  #endFault (i: number): void {
    this.#undo.get(i)?.()
    this.#undo.delete(i)
  }

  get clocksAreRight (): boolean {
    return !this.#plan.faults.some(fault =>
      fault.kind.startsWith('clock') || ('clockByMs' in fault && fault.clockByMs !== 0)
    )
  }

  get expires (): boolean {
    return this.#plan.writes.some(({ kind }) => kind === 'expiring')
  }

  /**
   * Ends every fault, starts everything that should run, and stops the writers. Messages in flight
   * may still arrive.
   */
  heal (): void {
    this.winding = true
    for (const i of [...this.#undo.keys()]) this.#endFault(i)
    this.network.heal()
    // Wrong clocks may stay wrong, unless the run waits for records to expire.
    if (this.expires) {
      for (const { clock } of this.machines.byName.values()) clock.setRight()
    }
    for (const machine of this.machines.byName.values()) {
      machine.process?.resume()
      if (!(machine instanceof NodeMachine) || machine.wanted) machine.start()
    }
    for (const consumer of this.consumers) consumer.speedUp()
  }

  wentUp (host: Host): void {
    this.#programs?.wentUp(host)
    for (const [i, plan] of this.#plan.writes.entries()) {
      if (plan.host !== host.name) continue
      const cluster = this.#plan.clusters.find(({ name }) => name === plan.cluster)
      const replicas = cluster?.caches[plan.cache]?.replicas ?? 1
      const writer = new Writer(this, host, this.random.fork(`writes ${i} ${host.starts}`), {
        cache: plan.cache,
        replicas,
        concerns: plan.concerns ?? this.#plan.concerns,
        timeoutMs: WRITE_TIMEOUT_MS
      })
      void WRITES[plan.kind](writer, plan).catch((error: unknown) =>
        this.fail('workloads run', String(error))
      )
    }
  }

  startPausesMs (machine: string): number[] {
    if (this.winding || !this.#plan.slowStarts.includes(machine)) return []
    this.coverage.hit('fault slow-start')
    const random = this.random.fork(`slow start ${machine} ${this.scheduler.nowMs}`)
    return Array.from({ length: random.int(1, 6) }, () => random.between(50, 700))
  }

  ran (host: Host): void {
    this.#touched = host
  }
  gone (host: Host): void {
    this.#monitor.gone(host)
  }

  onDurable (cluster: string, then: () => void): () => void {
    this.#whenDurable.set(cluster, then)
    return () => {
      if (this.#whenDurable.get(cluster) === then) this.#whenDurable.delete(cluster)
    }
  }

  acknowledged (opId: number): void {
    const op = this.model.ops[opId]
    if (op === undefined) return
    const cluster = op.place.split('/')[0] ?? ''
    const then = op.concern === 'buffered' ? undefined : this.#whenDurable.get(cluster)
    if (then !== undefined) {
      this.#whenDurable.delete(cluster)
      this.scheduler.after(0, `${cluster} crashes after write ${op.id}`, then)
    }
    try {
      this.#monitor.acknowledged(op, cluster)
    } catch (error) {
      this.#failWith(error)
    }
  }

  hostsOf (cluster: string): readonly Host[] {
    return this.machines.of(cluster)
  }

  replicasOf (cluster: string, cache: string, key: string): HeldRecord[] {
    return replicasOf(this.machines.of(cluster), cache, key)
  }

  mayHaveStartedEmpty (cluster: string, cache: string, { key, ackedMs = Infinity }: Op): boolean {
    return this.nodesOf(cluster).every(node =>
      node.newClusterSinceMs > ackedMs ||
      !replicasOf([node], cache, key).some(({ answers }) => answers)
    )
  }

  reported (host: Host, event: MillpondEvent): void {
    // A reported loss counts as real: a store was away for too long, or another store has taken its
    // node's name.
    for (const name of event.type === 'data-lost' ? event.nodes : []) {
      for (const machine of this.machines.byName.values()) {
        if (machine instanceof NodeMachine && machine.nodeName === name) {
          machine.saidLost(host)
        }
      }
    }
    this.#monitor.reported(host, event)
  }

  fail (invariant: string, detail: string): void {
    this.#failure ??= new Violation(invariant, detail)
  }

  #failWith (error: unknown): void {
    this.#failure ??= error instanceof Violation
      ? error
      : new Violation('checkers run', String(error))
  }

  #sent (message: SentMessage): void {
    if (!isMemberHeartbeat(message)) this.#subjects.add(message.subject)
    this.hostile.record(message)
    this.#resends.check(message)
  }

  takeSubjects (): Set<string> {
    const subjects = this.#subjects
    this.#subjects = new Set()
    return subjects
  }

  #afterEvent (): void {
    const touched = this.#touched
    this.#touched = undefined
    if (touched !== undefined) touched.afterRun()
    if (this.#failure !== undefined) throw this.#failure
  }

  get isCalm (): boolean {
    return this.#plan.faults.every(({ kind }) => CALM.includes(kind))
  }

  get hasSoundDisks (): boolean {
    return !this.#plan.faults.some(({ kind }) => kind === 'slow-disk' || kind === 'full-disk')
  }

  get lagMs (): number {
    return 2.5 * this.heartbeatMs
  }

  get hasCuts (): boolean {
    return !this.network.links.partitions.isEmpty
  }

  get heartbeatMs (): number {
    return slowestPace(this.#plan).heartbeatMs
  }
}
