/**
 * The heartbeats of a large cluster as one process hears them. Each node is the real edge of its
 * membership, with a made-up state. The listener is the real membership of one further node,
 * without caches behind it. The others do not hear each other: that would be the same work 200
 * times. Bytes are counted at the transport, with their envelope and without the framing of NATS.
 */
import { hashOfText, hexOf } from '../../engine/base/hash.js'
import { limits } from '../../engine/limits.js'
import { TimingConfig, timingOf } from '../../engine/timing.js'
import * as v from '../../engine/checks/schema.js'
import type { ClusterContext } from '../../replication/contexts.js'
import { HeartbeatWire } from '../../replication/membership/heartbeat-wire.js'
import { bytesOfIncarnations, type Heartbeat } from '../../replication/membership/heartbeat.js'
import { Membership } from '../../replication/membership/membership.js'
import { Placement } from '../../replication/membership/placement.js'
import { Messenger } from '../../replication/transport/messenger.js'
import { subjectsOf } from '../../replication/transport/subjects.js'
import type { IncomingMessage, Transport } from '../../replication/transport/transport.js'

export interface HeartbeatScene {
  readonly nodes: number
  /** Whether the sequence and both roots of every placement group change with each heartbeat. */
  readonly isBusy: boolean
}

export interface HeartbeatCost {
  readonly sentBytesPerSecond: number
  readonly receivedBytesPerSecond: number
  /** Processor time of the listener, from the bytes of a heartbeat to its member. */
  readonly heardUs: number
  /** The share of the heartbeats that the listener made a member of. */
  readonly heardShare: number
}

const SHAPE = { shards: 32_768, groups: 1024, replicas: 3 }
const START_MS = Date.UTC(2027, 0, 1)
/** Until the first partial heartbeats, and a little longer. */
const WARM_UP_HEARTBEATS = 20
const timing = timingOf(v.parse(TimingConfig, {}))
const subjects = subjectsOf('bench')

type Handlers = Map<string, (message: IncomingMessage) => void>

function contextOf (nowMs: () => number, handlers: Handlers, sent: IncomingMessage[]) {
  const transport: Transport = {
    inbox: 'inbox',
    maxMessageBytes: limits.maxPartBytes,
    connected: true,
    dropped: 0,
    publish: (subject, bytes) => sent.push({ subject, bytes }) > 0,
    subscribe (pattern, onMessage) {
      handlers.set(pattern, onMessage)
      return { close: () => void handlers.delete(pattern) }
    },
    onConnection: () => ({ close: () => {} }),
    flush: async () => {},
    close: async () => {}
  }
  const ports = {
    clock: { wallMs: () => START_MS + nowMs(), monotonicMs: nowMs },
    // Only the waits for a next turn end: the listener never sweeps.
    timers: {
      after (delayMs: number, call: () => void) {
        const turn = delayMs === 0 ? setImmediate(call) : undefined
        return { cancel: () => clearImmediate(turn) }
      }
    },
    random: { uint32: () => 1 }
  }
  const onEvent = (): void => {}
  const messenger = new Messenger({ transport, ports, limits, onEvent })
  return { limits, timing, ports, messenger, subjects, onEvent } satisfies ClusterContext
}

/** The heartbeats of each node by their count, as a node in its second hour has them. */
function statesOf (
  { nodes, isBusy }: HeartbeatScene
): Array<[string, (count: number) => Heartbeat]> {
  const places = Array.from({ length: nodes }, (_, i) => ({ id: `node-${i}`, weight: 1 }))
  const owners = new Placement('offers', SHAPE).among(places)
  const incarnationOf = (id: string): number => Number(hashOfText(id) & 0xffffffffn)
  return places.map(({ id }, i) => {
    const groups = owners.flatMap((ids, group) => ids.includes(id) ? [group] : [])
    const hears = bytesOfIncarnations(
      places.filter(other => other.id !== id).map(it => incarnationOf(it.id))
    )
    const store = { id: hexOf(hashOfText(id)), durable: true, openedMs: START_MS }
    return [id, count => {
      const step = isBusy ? count : 0
      const root = (group: number, of: string): string => hexOf(hashOfText(`${of}${group} ${step}`))
      const held = groups.map((
        group
      ): [number, number, string, string, 'ready'] => [group, 100_000 + 100 * step,
        root(group, 'shards'), root(group, 'cursors'), 'ready']
      )
      const wallMs = START_MS + count * timing.heartbeatMs
      return {
        incarnation: incarnationOf(id),
        count: 7200 + count,
        beganMs: START_MS,
        leaving: false,
        hears,
        timing: { heartbeatMs: timing.heartbeatMs, failureTimeoutMs: timing.failureTimeoutMs },
        wallMs,
        timeMs: wallMs,
        weight: 1,
        zone: `zone-${i % 3}`,
        host: `host-${i}`,
        caches: { offers: { ...SHAPE, store, isStored: !isBusy, keepsFetched: true, held } }
      }
    }]
  })
}

/** @param heartbeats of each node that are counted: a multiple of intervals.heartbeatsPerFull */
export async function heartbeatCost (
  scene: HeartbeatScene,
  heartbeats: number
): Promise<HeartbeatCost> {
  let nowMs = 0
  const sent: IncomingMessage[] = []
  const nodes = statesOf(scene).map(([id, stateAt]) => {
    const context = contextOf(() => nowMs, new Map(), sent)
    const ignore = (): void => {}
    const wire = new HeartbeatWire(context, {
      self: undefined,
      pace: () => timing,
      inTurn: ignore,
      onHeartbeat: ignore,
      onHello: ignore
    })
    return (count: number) => wire.send(id, stateAt(count))
  })
  const handlers: Handlers = new Map()
  const listener = new Membership(contextOf(() => nowMs, handlers, []), {
    id: 'listener',
    incarnation: 1,
    describe: () => ({ weight: 1, caches: {} })
  })
  listener.start()
  let [bytes, heard, spentUs] = [0, 0, 0]
  listener.onHeartbeat(() => heard++)
  for (let count = 1; count <= WARM_UP_HEARTBEATS + heartbeats; count++) {
    if (count === WARM_UP_HEARTBEATS + 1) bytes = heard = spentUs = 0
    nowMs += timing.heartbeatMs
    for (const heartbeat of nodes) heartbeat(count)
    const before = process.cpuUsage()
    for (const message of sent.splice(0)) {
      bytes += message.bytes.length
      handlers.get(subjects.heartbeats)?.(message)
    }
    await listener.readAll(timing.heartbeatMs)
    const { user, system } = process.cpuUsage(before)
    spentUs += user + system
  }
  listener.close()
  const receivedBytesPerSecond = bytes / (heartbeats * timing.heartbeatMs / 1000)
  return {
    sentBytesPerSecond: receivedBytesPerSecond / scene.nodes,
    receivedBytesPerSecond,
    heardUs: spentUs / heard,
    heardShare: heard / (heartbeats * scene.nodes)
  }
}
