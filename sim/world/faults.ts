/** How each kind of fault changes the world, and how it ends. */
import type { Fault } from '../plan/plan.js'
import { crashAtWork } from './crash-at-work.js'
import { NodeMachine } from './node-machine.js'
import type { SimRandom } from '../random.js'
import { roll } from './rolling.js'
import { later, machineOf, type Stage } from './stage.js'
import { MillpondError } from '../../engine/errors.js'
import { MERGE } from '../../engine/topology/generations.js'

/** A connection that does not read for so long is cut by its server. */
const SLOW_CONSUMER_MS = 2000

/** Starts a fault. @returns a function that ends it, for faults that do not end by themselves */
export function applyFault (
  stage: Stage,
  fault: Fault,
  random: SimRandom
): (() => void) | undefined {
  const { network, scheduler } = stage
  switch (fault.kind) {
    case 'links': {
      const before = network.links.faults
      network.links.faults = fault.links
      return () => {
        network.links.faults = before
      }
    }
    case 'partition':
      return cut(stage, fault)
    case 'clog':
      network.links.clog(fault.from, fault.to, scheduler.nowMs + fault.forMs)
      return undefined
    case 'break':
      network.breakConnections(fault.machine, fault.silentMs, fault.forMs, fault.keepsArrived)
      return undefined
    case 'crash':
      if (fault.onceUp !== true) return crash(stage, fault)
      crashAtWork(stage, fault)
      return undefined
    case 'crash-all':
      return crashAll(stage, fault.cluster)
    case 'crash-at-ack': {
      let end: (() => void) | undefined
      const unarm = stage.onDurable(fault.cluster, () => {
        stage.coverage.hit('crash-at-ack')
        end = crashAll(stage, fault.cluster)
        const unlucky = fault.wiped === undefined ? undefined : machineOf(stage, fault.wiped)
        if (unlucky instanceof NodeMachine) {
          stage.coverage.hit('crash-at-ack wiped')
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
      pause(stage, fault)
      return undefined
    case 'stall': {
      for (let atMs = 0; atMs < fault.forMs; atMs += random.between(50, 400)) {
        later(
          stage,
          atMs,
          `stall ${fault.machine}`,
          () => machineOf(stage, fault.machine).process?.pause(random.between(20, 300))
        )
      }
      return undefined
    }
    case 'busy': {
      const machine = machineOf(stage, fault.machine)
      machine.lookMs = fault.lookMs
      return () => {
        machine.lookMs = 0
      }
    }
    case 'flap':
      return flap(stage, fault, random)
    case 'slow-disk':
    case 'unreadable-disk':
    case 'rotting-disk':
    case 'full-disk': {
      const machine = machineOf(stage, fault.machine)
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
      const machine = machineOf(stage, fault.machine)
      if (machine instanceof NodeMachine) {
        for (const disk of machine.disks.values()) disk.takeCopy(scheduler.nowMs)
      }
      return undefined
    }
    case 'clock-jump':
      machineOf(stage, fault.machine).clock.jump(fault.byMs)
      return undefined
    case 'clock-skew': {
      const { clock } = machineOf(stage, fault.machine)
      clock.skew(fault.rate)
      return () => clock.skew(1)
    }
    case 'clock-freeze': {
      const { clock } = machineOf(stage, fault.machine)
      clock.freeze()
      return () => clock.thaw()
    }
    case 'leave': {
      const machine = machineOf(stage, fault.machine)
      if (machine instanceof NodeMachine) machine.leave()
      return () => machine.start()
    }
    case 'join': {
      const machine = machineOf(stage, fault.machine)
      machine.start()
      return () => {
        if (machine instanceof NodeMachine) machine.leaveForGood()
      }
    }
    case 'place':
      return changePlace(stage, fault)
    case 'replicas':
      return changeReplicas(stage, fault)
    case 'split':
      splitAt(stage, fault.machine, fault.history)
      return undefined
    case 'roll':
      roll(stage, fault.machines, fault.downMs)
      return undefined
    case 'twin':
      return stage.machines.startTwin(fault.machine)
    case 'replace':
      return replace(stage, fault, random)
    case 'hostile': {
      for (let left = fault.messages; left > 0; left--) {
        later(stage, random.between(0, fault.forMs), 'hostile', () => stage.hostile.send())
      }
      return undefined
    }
  }
}

/** A node that is down or leaving is not changed. */
function changePlace (
  stage: Stage,
  { machine: name, change, isTakenBack }: Extract<Fault, { kind: 'place' }>
): () => void {
  const machine = machineOf(stage, name)
  const ask = (asked: typeof change): void => {
    machine.process?.enter(() => {
      const { self, caches } = machine.inside ?? {}
      if (!machine.up || self?.id !== name || self.weight === 0) return
      caches?.place(name, asked).catch(() => stage.coverage.hit('place-refused'))
    })
  }
  const { zone = null, host = null } = machine.inside?.self ?? {}
  ask(change)
  return () => isTakenBack ? ask({ weight: 1, zone, host, isDrained: false }) : undefined
}

/** No cache gets fewer than its settings say: the checks of write concerns count on these. */
function changeReplicas (
  stage: Stage,
  { machine: name, caches, isTakenBack }: Extract<Fault, { kind: 'replicas' }>
): () => void {
  const machine = machineOf(stage, name)
  const ask = (more: number): void => {
    machine.process?.enter(() => {
      if (!machine.up || machine.inside?.self?.weight === 0) return
      for (const [cache, { replicas }] of Object.entries(caches)) {
        machine.inside?.caches.setReplicas(cache, replicas + more)
          .catch(() => stage.coverage.hit('place-refused'))
      }
    })
  }
  ask(1)
  return () => isTakenBack ? ask(0) : undefined
}

function cut (
  { network }: Stage,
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
  for (const [from, to] of pairs) network.links.cut(from, to)
  return () => {
    for (const [from, to] of pairs) network.links.mend(from, to)
  }
}

function pause (
  stage: Stage,
  { machine, forMs, isSuspension }: Omit<Extract<Fault, { kind: 'pause' }>, 'kind' | 'atMs'>
): void {
  const { process } = machineOf(stage, machine)
  if (isSuspension === true) {
    process?.suspend(forMs)
    stage.coverage.hit('suspended')
  } else process?.pause(forMs)
  if (forMs <= SLOW_CONSUMER_MS) return
  later(
    stage,
    SLOW_CONSUMER_MS,
    `${machine} is cut off`,
    () => stage.network.breakConnections(machine, forMs - SLOW_CONSUMER_MS, 100)
  )
}

/** The other process starts meanwhile, on a machine that the first one does not hear. */
function replace (
  stage: Stage,
  { machine: name, forMs, isCut, clockByMs }: Extract<Fault, { kind: 'replace' }>,
  random: SimRandom
): (() => void) | undefined {
  const { machines } = stage
  const twin = machines.replace(name, clockByMs)
  if (twin === undefined) return undefined
  const others = [...machines.byName.keys()].filter(other => other !== name)
  const mend = isCut ? cut(stage, { from: [name], to: others, oneWay: false }) : undefined
  if (!isCut) pause(stage, { machine: name, forMs })
  later(stage, random.between(0, forMs / 3), `start ${twin.name}`, () => twin.start())
  return () => {
    mend?.()
    twin.start()
  }
}

function crashAll (stage: Stage, cluster: string): () => void {
  const victims = [...stage.machines.byName.values()].filter(machine =>
    machine.cluster === cluster && machine instanceof NodeMachine && machine.process?.alive === true
  )
  for (const machine of victims) machine.crash()
  return () => {
    for (const machine of victims) machine.start()
  }
}

function crash (
  stage: Stage,
  { machine: name, disk }: Extract<Fault, { kind: 'crash' }>
): () => void {
  const machine = machineOf(stage, name)
  machine.crash()
  if (machine instanceof NodeMachine && !machine.isInMemory && disk !== 'kept') {
    const [first] = machine.disks.values()
    machine.lose(disk === 'old-copy' ? first?.copiedMs ?? 0 : 0, true)
    for (const ofCache of machine.disks.values()) {
      if (disk === 'bit-flip' && ofCache.flipBit()) stage.coverage.hit('bit-flip')
      if (disk === 'old-copy') {
        ofCache.restoreCopy()
        stage.coverage.hit('old-copy')
      }
      if (disk === 'wiped') ofCache.wipe()
    }
  }
  return () => machine.start()
}

/** Seen and not seen: long enough gone to be given up, long enough back to be taken in. */
function flap (
  stage: Stage,
  { machine, forMs }: Extract<Fault, { kind: 'flap' }>,
  random: SimRandom
): () => void {
  const others = [...stage.machines.byName.keys()].filter(name => name !== machine)
  const { network } = stage
  for (let atMs = 0; atMs < forMs;) {
    const awayMs = random.between(200, 900)
    later(stage, atMs, `${machine} is away`, () => {
      for (const other of others) network.links.cut(machine, other)
    })
    later(stage, atMs + awayMs, `${machine} is back`, () => {
      for (const other of others) network.links.mend(machine, other)
    })
    atMs += awayMs + random.between(50, 600)
  }
  return () => {
    for (const other of others) network.links.mend(machine, other)
  }
}

/** As the fault `split`. */
export function splitAt (stage: Stage, node: string, wanted: string | undefined): void {
  const machine = machineOf(stage, node)
  machine.process?.enter(() => {
    const replicas = machine.up ? machine.inside?.replicas.values() : undefined
    for (const { splits, replicator } of replicas ?? []) {
      const { shape: { shards }, topology: { history } } = replicator
      if (history !== (wanted?.slice(0, -1) ?? history)) continue
      try {
        if (wanted?.endsWith(MERGE) !== true) splits.split(2 * shards)
        else {
          splits.merge(shards / 2)
          stage.coverage.hit('merge-begun')
        }
      } catch (error) {
        if (!(error instanceof MillpondError)) throw error
        stage.coverage.hit('split-refused')
      }
    }
  })
}
