/** An SDK that keeps its spans, and small clusters on real time. Tests with it run in turn. */
import { trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor, type ReadableSpan,
  type SpanProcessor } from '@opentelemetry/sdk-trace-node'
import type { ExecutionContext } from 'ava'
import { decodeCbor } from '../../../engine/base/cbor.js'
import { connect, createNetwork, limits, openNode, type Cache, type Change, type MillpondNode,
  type Network, type NodeConfig, type Wiring } from '../../../index.js'
import { decodePart } from '../../../replication/transport/envelope.js'
import { settled, TIMING } from '../../contracts/cluster-contract.js'

const exporter = new InMemorySpanExporter()
/** Set by a test of an SDK that fails. */
export const sdk = { isBroken: false }
const begun: ReadableSpan[] = []
const watching: SpanProcessor = {
  onStart: span => {
    if (sdk.isBroken) throw new Error('a broken processor')
    begun.push(span)
  },
  onEnd: () => {},
  forceFlush: () => Promise.resolve(),
  shutdown: () => Promise.resolve()
}
new NodeTracerProvider({ spanProcessors: [watching, new SimpleSpanProcessor(exporter)] }).register()

export const tracer = trace.getTracer('test')

export function spans (name?: string): ReadableSpan[] {
  return exporter.getFinishedSpans().filter(span => name === undefined || span.name === name)
}

export const idOf = (span: ReadableSpan | undefined): string => span?.spanContext().spanId ?? 'none'
/** The ids of the spans of puts, in the order of the calls. */
export const puts = (): string[] => begun.filter(({ name }) => name === 'put prices').map(idOf)
export const linksOf = (span: ReadableSpan | undefined): string[] =>
  span?.links.map(({ context }) => context.spanId) ?? []
/** The ids of the spans of the writes that a change stands for. */
export const writesOf = (change: Change | undefined): string[] =>
  change?.traceparents?.map(each => each.slice(36, 52)) ?? []

/** No node is taken for gone, and no request is given up, on a machine that is slow. */
const timing = { ...TIMING, failureTimeoutMs: 20_000, requestTimeoutMs: 20_000 }

export function traced (
  t: ExecutionContext,
  shared: Wiring,
  config: Pick<NodeConfig, 'nats'> = {}
) {
  exporter.reset()
  begun.length = 0
  const opened: Array<{ close(): Promise<void> }> = []
  const bad: string[] = []
  t.teardown(async () => {
    for (const one of opened.reverse()) await one.close()
    if (bad.length > 0) t.fail(bad.join())
  })
  const onEvent: Wiring['onEvent'] = ({ type }) => {
    if (type === 'handler-failed' || type === 'message-refused') bad.push(type)
  }
  const common = { cluster: 'traced', timing, ...config }
  const caches = { prices: { shards: 8, groups: 8, replicas: 2 } }
  const nodes: MillpondNode[] = []
  return {
    /** Resolves when all nodes so far are alike. */
    async nodes (names: readonly string[], tracing: boolean): Promise<Cache[]> {
      const wiring = { ...shared, onEvent, tracing }
      const added = await Promise.all(
        names.map(name => openNode({ ...common, name, caches, expectNodes: 1 }, wiring))
      )
      opened.push(...added)
      nodes.push(...added)
      await settled(nodes)
      return added.map(node => node.cache('prices'))
    },
    async client (name: string, tracing: boolean): Promise<Cache> {
      const wiring = { ...shared, onEvent, tracing }
      const client = await connect({ ...common, name, connectTimeoutMs: 20_000 }, wiring)
      opened.push(client)
      return client.cache('prices')
    }
  }
}

/** The next changes of a consumer group, which commits them. */
export async function next (cache: Cache, group: string, count = 1): Promise<Change[]> {
  const changes: Change[] = []
  for await (const batch of cache.consume({ group })) {
    changes.push(...batch.changes)
    await batch.commit()
    if (changes.length >= count) break
  }
  return changes
}

/** @param meet is given each message, and returns the bytes to send; undefined loses it */
export function tapped (
  meet: (value: unknown, subject: string, bytes: Uint8Array) => Uint8Array | undefined
): Network {
  const network = createNetwork()
  return {
    connect: (name, options) => {
      const transport = network.connect(name, options)
      const publish = transport.publish.bind(transport)
      transport.publish = (subject, bytes, replyTo) => {
        const sent = meet(decodeCbor(decodePart(bytes, subject, limits).content), subject, bytes)
        return sent === undefined || publish(subject, sent, replyTo)
      }
      return transport
    }
  }
}
