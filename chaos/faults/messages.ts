/** Messages and records that no healthy program would send. */
import type { Fields, Value } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'
import { connectNats } from '../../replication/transport/nats/nats-transport.js'
import type { Transport } from '../../replication/transport/transport.js'
import { systemPorts } from '../../node/system-ports.js'
import { withFormatVersion } from '../../replication/messages/envelope.js'
import { HostileMessages } from '../../sim/hostile/hostile.js'
import type { Cluster } from '../machines/cluster.js'
import { subjectsOf } from '../../replication/messages/subjects.js'
import { ANYONE, CHAOS, type Login } from '../network/logins.js'
import type { ScenarioContext } from '../scenario.js'
import type { Fault } from './fault.js'

const FORGED = 300
const PAUSE_MS = 10
const CAPTURE_MS = 1000
/** A put may still be affected by the previous fault. */
const ATTEMPTS = 4
/** Larger than any sensible field, and below the size limit of an entry. */
const LARGE_CHARS = 200_000

export const messageFaults: readonly Fault[] = [
  {
    name: 'messages-forged',
    shows: 'a client with valid credentials that sends damaged, late and forged messages does no ' +
      'harm',
    run: context => forge(context)
  },
  {
    name: 'version-unknown',
    shows: 'messages of an unknown format version are refused, and no others',
    run: context =>
      whileSent(context, 'messages of another version', async transport => {
        let left = FORGED
        const subscription = transport.subscribe('mp.chaos.>', ({ subject, bytes }) => {
          if (left-- <= 0) return // it also receives its own messages
          // Such a heartbeat would keep any node from starting (SPEC R29).
          if (!subject.includes('.hb.')) transport.publish(subject, withFormatVersion(255, bytes, subject))
        })
        await context.sleep(3000)
        subscription.close()
      })
  },
  {
    name: 'records-odd',
    shows: 'the largest and most unusual valid records reach every reader',
    run: async ({ cluster, truth, expect }) => {
      cluster.onFault('odd records are written')
      const records = {
        [`odd ${'k'.repeat(limits.maxKeyBytes - 4)}`]: { large: 'é'.repeat(LARGE_CHARS / 2) },
        'odd \u0000 key': { constructor: 1, toString: -0.5 },
        'odd deep': { value: nested(limits.maxValueDepth - 1) },
        'odd wide': Object.fromEntries(
          Array.from({ length: limits.maxFieldsPerWrite }, (_, i) => [`f${i}`, i])
        )
      }
      for (const [key, fields] of Object.entries<Fields>(records)) {
        let isDone = false
        for (let attempt = 0; attempt < ATTEMPTS && !isDone; attempt++) {
          const put = cluster.cache.put(key, fields, { ack: 'all' })
          isDone = await truth.outcomeOf('the put of an odd record', put) === 'done'
        }
        if (isDone) truth.keeps(key, fields)
        expect(isDone, `the record ${JSON.stringify(key.slice(0, 20))} is accepted`)
      }
    }
  }
]

/**
 * Captures messages, and sends damaged, delayed and forged versions of them.
 * @param login the sender's login. Default: one with all permissions
 */
export function forge (context: ScenarioContext, login?: Login): Promise<void> {
  return whileSent(context, 'hostile messages', async transport => {
    const { cluster, chance, sleep } = context
    const hostile = new HostileMessages(chance, { hit () {} }, () => ({
      limits,
      maxMessageBytes: transport.maxMessageBytes,
      inject: (subject, bytes, replyTo) => transport.publish(subject, bytes, replyTo)
    }))
    for (const name of cluster.nodes.keys()) {
      // After the last forged heartbeats a node may count as gone for a moment.
      const status = await cluster.client.statusOf(name).catch(() => undefined)
      if (status !== undefined) hostile.met(status.incarnation)
    }
    // Capture with full permissions: a restricted login would receive nothing, and so have nothing
    // to forge.
    const listener = await connectAs(cluster)
    listener.subscribe('mp.chaos.>', message => hostile.record(message))
    try {
      await sleep(CAPTURE_MS)
    } finally {
      await listener.close() // it would capture the forged messages
    }
    for (let sent = 0; sent < FORGED; sent++) {
      hostile.send()
      await sleep(PAUSE_MS)
    }
  }, login)
}

function connectAs (cluster: Cluster, login?: Login): Promise<Transport> {
  return connectNats({
    servers: cluster.nats.urls,
    name: 'forger',
    ...cluster.nats.accessOf(ANYONE),
    ...login,
    inboxPrefix: subjectsOf(CHAOS).inbox(login?.user ?? ANYONE),
    limits,
    timers: systemPorts.timers,
    random: systemPorts.random,
    onProblem: () => {}
  })
}

/** Sends over a separate connection, and expects nodes to log that they refuse the messages. */
async function whileSent (
  { cluster, expect }: ScenarioContext,
  what: string,
  send: (transport: Transport) => Promise<void>,
  login?: Login
): Promise<void> {
  const transport = await connectAs(cluster, login)
  const loggedBefore = refusals(cluster)
  cluster.onFault(`${what} are sent`)
  try {
    await send(transport)
  } finally {
    await transport.close()
  }
  cluster.onFault(`no more ${what}`, 'mend')
  expect(refusals(cluster) > loggedBefore, `nodes report that they refuse ${what}`)
}

/** Counts how often nodes have logged a refused message. */
export function refusals (cluster: Cluster): number {
  return [...cluster.nodes.keys()].reduce(
    (sum, name) => sum + cluster.eventsOf(name, 'message-refused'),
    0
  )
}

function nested (depth: number): Value {
  return depth === 0 ? 1 : { x: nested(depth - 1) }
}
