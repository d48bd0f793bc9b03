/** Applies each kind of fault to the world, and ends it again. */
import { MillpondError } from '../../engine/errors.js'
import { MERGE } from '../../engine/topology/topology.js'
import { checkReady } from './checks-replicas.js'
import type { HostileMessages } from './faults-hostile.js'
import type { Fault } from './plan.js'
import type { SimRandom } from './random.js'
import type { Environment } from './world-interfaces.js'
import { NodeMachine, type Machine, type Machines } from './world-machines.js'

/** The parts of the world that faults act on. */
export interface FaultTarget extends Environment {
  readonly machines: Machines
  readonly hostile: HostileMessages
  /**
   * Calls back once, when the next write of the cluster is acknowledged as durable. The returned
   * function cancels that.
   */
  onDurable(cluster: string, then: () => void): () => void
}

function machineOf (world: FaultTarget, name: string): Machine {
  const machine = world.machines.byName.get(name)
  if (machine === undefined) throw new TypeError(`there is no machine ${name}`)
  return machine
}

/** Schedules a later step of a fault, which is skipped if the world is healed by then. */
function later (world: FaultTarget, delayMs: number, label: string, run: () => void): void {
  world.scheduler.after(delayMs, label, () => {
    if (!world.winding) run()
  })
}

/*
 * A crash that waits until its machine is up, because a program starts only once its client is
 * open.
 */

const RETRY_EVERY_MS = 10

function crashOnceUp (world: FaultTarget, fault: Extract<Fault, { kind: 'crash' }>): void {
  const machine = machineOf(world, fault.machine)
  if (machine.up) {
    machine.crash()
    later(world, fault.forMs, `start ${machine.name}`, () => machine.start())
  } else later(world, RETRY_EVERY_MS, `crash ${machine.name}`, () => crashOnceUp(world, fault))
}

/*
 * A rolling restart, as a supervisor does it. A node is closed gracefully and restarted, and the
 * next one is closed once the restarted node reports ready (SPEC R24).
 */

function roll (world: FaultTarget, names: readonly string[], downMs: number): void {
  const [name = '', ...others] = names
  const machine = machineOf(world, name)
  if (!(machine instanceof NodeMachine)) return
  whenReady(world, machine, () => {
    machine.process?.onEnd(() =>
      later(world, downMs, `start ${name} anew`, () => {
        whenReady(world, machine, () => {
          world.coverage.hit(machine.isInMemory ? 'successor in memory' : 'successor')
          if (others.length === 0) world.coverage.hit('rolled')
          else roll(world, others, downMs)
        })
        machine.start()
      })
    )
    machine.leave()
  })
}

/**
 * Calls back once the node reports ready. It never does if another process takes the name
 * permanently.
 */
function whenReady (world: FaultTarget, machine: NodeMachine, then: () => void): void {
  const { node, process } = machine
  const again = (): void => {
    machine.whenOpen = () => whenReady(world, machine, then)
  }
  if (!machine.up || node === undefined || process === undefined) {
    again()
    return
  }
  let isOver = false
  const once = (run: () => void) => (): void => {
    if (!isOver && !world.winding) run()
    isOver = true
  }
  process.onEnd(once(again))
  process.enter(() => {
    void node.whenReady().then(
      once(() => {
        checkReady(world, machine)
        then()
      }),
      once(again)
    )
  })
}

/** The server closes a connection that does not read for this long. */
const SLOW_CONSUMER_MS = 2000

/** Starts a fault. @returns a function that ends it, for faults that do not end by themselves */
export function applyFault (
  world: FaultTarget,
  fault: Fault,
  random: SimRandom
): (() => void) | undefined {
  const { network, scheduler } = world
  switch (fault.kind) {
    case 'links': {
      const before = network.links.faults
      network.links.faults = fault.links
      return () => {
        network.links.faults = before
      }
    }
    case 'partition':
      return cut(world, fault)
    case 'clog':
      network.links.clog(fault.from, fault.to, scheduler.nowMs + fault.forMs)
      return undefined
    case 'break':
      network.breakConnections(fault.machine, fault.silentMs, fault.forMs, fault.keepsArrived)
      return undefined
    case 'crash':
      if (fault.onceUp !== true) return crash(world, fault)
      crashOnceUp(world, fault)
      return undefined
    case 'crash-all':
      return crashAll(world, fault.cluster)
    case 'crash-at-ack': {
      let end: (() => void) | undefined
      const unarm = world.onDurable(fault.cluster, () => {
        world.coverage.hit('crash-at-ack')
        end = crashAll(world, fault.cluster)
        const unlucky = fault.wiped === undefined ? undefined : machineOf(world, fault.wiped)
        if (unlucky instanceof NodeMachine) {
          world.coverage.hit('crash-at-ack wiped')
          unlucky.lose(0, true)
          for (const disk of unlucky.disks.values()) disk.wipe()
        }
      })
      return () => {
        unarm()
        end?.()
      }
    }
    case 'pause':
      pause(world, fault)
      return undefined
    case 'stall': {
      for (let atMs = 0; atMs < fault.forMs; atMs += random.between(50, 400)) {
        later(
          world,
          atMs,
          `stall ${fault.machine}`,
          () => machineOf(world, fault.machine).process?.pause(random.between(20, 300))
        )
      }
      return undefined
    }
    case 'busy': {
      const machine = machineOf(world, fault.machine)
      machine.clockReadMs = fault.clockReadMs
      return () => {
        machine.clockReadMs = 0
      }
    }
    case 'flap':
      return flap(world, fault, random)
    case 'slow-disk':
    case 'unreadable-disk':
    case 'rotting-disk':
    case 'full-disk': {
      const machine = machineOf(world, fault.machine)
      const disks = machine instanceof NodeMachine ? [...machine.disks.values()] : []
      for (const disk of disks) {
        if (fault.kind === 'full-disk') disk.full = true
        else if (fault.kind === 'unreadable-disk') disk.isUnreadable = true
        else if (fault.kind === 'rotting-disk') disk.flipBit()
        else disk.latencyMs = [20, 600]
      }
      return () => {
        for (const disk of disks) {
          disk.full = disk.isUnreadable = false
          disk.latencyMs = [0.2, 2]
        }
      }
    }
    case 'copy-disk': {
      const machine = machineOf(world, fault.machine)
      if (machine instanceof NodeMachine) {
        for (const disk of machine.disks.values()) disk.takeCopy(scheduler.nowMs)
      }
      return undefined
    }
    case 'clock-jump':
      machineOf(world, fault.machine).clock.jump(fault.byMs)
      return undefined
    case 'clock-skew': {
      const { clock } = machineOf(world, fault.machine)
      clock.skew(fault.rate)
      return () => clock.skew(1)
    }
    case 'clock-freeze': {
      const { clock } = machineOf(world, fault.machine)
      clock.freeze()
      return () => clock.thaw()
    }
    case 'leave': {
      const machine = machineOf(world, fault.machine)
      if (machine instanceof NodeMachine) machine.leave()
      return () => machine.start()
    }
    case 'join': {
      const machine = machineOf(world, fault.machine)
      machine.start()
      return () => {
        if (machine instanceof NodeMachine) machine.leaveForGood()
      }
    }
    case 'place':
      return changePlace(world, fault)
    case 'replicas':
      return changeReplicas(world, fault)
    case 'split':
      splitAt(world, fault.machine, fault.history)
      return undefined
    case 'roll':
      roll(world, fault.machines, fault.downMs)
      return undefined
    case 'twin':
      return world.machines.startTwin(fault.machine)
    case 'replace':
      return replace(world, fault, random)
    case 'hostile': {
      for (let left = fault.messages; left > 0; left--) {
        later(world, random.between(0, fault.forMs), 'hostile', () => world.hostile.send())
      }
      return undefined
    }
  }
}

/** A node that is down or leaving is not changed. */
function changePlace (
  world: FaultTarget,
  { machine: name, change, isTakenBack }: Extract<Fault, { kind: 'place' }>
): () => void {
  const machine = machineOf(world, name)
  const ask = (asked: typeof change): void => {
    machine.process?.enter(() => {
      const { self, caches } = machine.inside ?? {}
      if (!machine.up || self?.id !== name || self.weight === 0) return
      caches?.place(name, asked).catch(() => world.coverage.hit('place-refused'))
    })
  }
  const { zone = null, host = null } = machine.inside?.self ?? {}
  ask(change)
  return () => isTakenBack ? ask({ weight: 1, zone, host, isDrained: false }) : undefined
}

/**
 * Never goes below the configured number of replicas, on which the checks of write concerns rely.
 */
function changeReplicas (
  world: FaultTarget,
  { machine: name, caches, isTakenBack }: Extract<Fault, { kind: 'replicas' }>
): () => void {
  const machine = machineOf(world, name)
  const ask = (more: number): void => {
    machine.process?.enter(() => {
      if (!machine.up || machine.inside?.self?.weight === 0) return
      for (const [cache, { replicas }] of Object.entries(caches)) {
        machine.inside?.caches.setReplicas(cache, replicas + more)
          .catch(() => world.coverage.hit('place-refused'))
      }
    })
  }
  ask(1)
  return () => isTakenBack ? ask(0) : undefined
}

function cut (
  { network }: FaultTarget,
  { from: side, to: others, oneWay }: Omit<
    Extract<Fault, { kind: 'partition' }>,
    'kind' | 'atMs' | 'forMs'
  >
): () => void {
  const pairs = side.flatMap(from =>
    others.flatMap(to =>
      oneWay ? [[from, to] as const] : [[from, to] as const, [to, from] as const]
    )
  )
  for (const [from, to] of pairs) network.links.partitions.cut(from, to)
  return () => {
    for (const [from, to] of pairs) network.links.partitions.restore(from, to)
  }
}

function pause (
  world: FaultTarget,
  { machine, forMs, isSuspension }: Omit<Extract<Fault, { kind: 'pause' }>, 'kind' | 'atMs'>
): void {
  const { process } = machineOf(world, machine)
  if (isSuspension === true) {
    process?.suspend(forMs)
    world.coverage.hit('suspended')
  } else process?.pause(forMs)
  if (forMs <= SLOW_CONSUMER_MS) return
  later(
    world,
    SLOW_CONSUMER_MS,
    `${machine} is cut off`,
    () => world.network.breakConnections(machine, forMs - SLOW_CONSUMER_MS, 100)
  )
}

/** Pauses or isolates a node, and meanwhile starts its replacement on another machine. */
function replace (
  world: FaultTarget,
  { machine: name, forMs, isCut, clockByMs }: Extract<Fault, { kind: 'replace' }>,
  random: SimRandom
): (() => void) | undefined {
  const { machines } = world
  const twin = machines.replace(name, clockByMs)
  if (twin === undefined) return undefined
  const others = [...machines.byName.keys()].filter(other => other !== name)
  const repair = isCut ? cut(world, { from: [name], to: others, oneWay: false }) : undefined
  if (!isCut) pause(world, { machine: name, forMs })
  later(world, random.between(0, forMs / 3), `start ${twin.name}`, () => twin.start())
  return () => {
    repair?.()
    twin.start()
  }
}

function crashAll (world: FaultTarget, cluster: string): () => void {
  const victims = [...world.machines.byName.values()].filter(machine =>
    machine.cluster === cluster && machine instanceof NodeMachine && machine.process?.alive === true
  )
  for (const machine of victims) machine.crash()
  return () => {
    for (const machine of victims) machine.start()
  }
}

function crash (
  world: FaultTarget,
  { machine: name, disk }: Extract<Fault, { kind: 'crash' }>
): () => void {
  const machine = machineOf(world, name)
  machine.crash()
  if (machine instanceof NodeMachine && !machine.isInMemory && disk !== 'kept') {
    const [first] = machine.disks.values()
    machine.lose(disk === 'old-copy' ? first?.copiedMs ?? 0 : 0, true)
    for (const ofCache of machine.disks.values()) {
      if (disk === 'bit-flip' && ofCache.flipBit()) world.coverage.hit('bit-flip')
      if (disk === 'old-copy') {
        ofCache.restoreCopy()
        world.coverage.hit('old-copy')
      }
      if (disk === 'wiped') ofCache.wipe()
    }
  }
  return () => machine.start()
}

/**
 * Cuts and restores the links from a machine repeatedly, for long enough that its peers drop it and
 * add it again.
 */
function flap (
  world: FaultTarget,
  { machine, forMs }: Extract<Fault, { kind: 'flap' }>,
  random: SimRandom
): () => void {
  const others = [...world.machines.byName.keys()].filter(name => name !== machine)
  const { network } = world
  for (let atMs = 0; atMs < forMs;) {
    const awayMs = random.between(200, 900)
    later(world, atMs, `${machine} is away`, () => {
      for (const other of others) network.links.partitions.cut(machine, other)
    })
    later(world, atMs + awayMs, `${machine} is back`, () => {
      for (const other of others) network.links.partitions.restore(machine, other)
    })
    atMs += awayMs + random.between(50, 600)
  }
  return () => {
    for (const other of others) network.links.partitions.restore(machine, other)
  }
}

/** Applies the fault `split`. */
export function splitAt (world: FaultTarget, node: string, wanted: string | undefined): void {
  const machine = machineOf(world, node)
  machine.process?.enter(() => {
    const replicas = machine.up ? machine.inside?.replicas.values() : undefined
    for (const { splits, replicator } of replicas ?? []) {
      const { shape: { shards }, topology: { history } } = replicator
      if (history !== (wanted?.slice(0, -1) ?? history)) continue
      try {
        if (wanted?.endsWith(MERGE) !== true) splits.split(2 * shards)
        else {
          splits.merge(shards / 2)
          world.coverage.hit('merge-begun')
        }
      } catch (error) {
        if (!(error instanceof MillpondError)) throw error
        world.coverage.hit('split-refused')
      }
    }
  })
}
