// One trace from a put to its effect in a consumer (docs/monitoring.md). It needs the SDK:
// npm install @opentelemetry/api@1.9 @opentelemetry/sdk-trace-node@2
import { trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider,
  SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { connect, createNetwork, openNode } from '../index.js'

// The SDK is the program's own. A service would export to a collector, in batches.
const exporter = new InMemorySpanExporter()
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register()
const tracer = trace.getTracer('shop')

// The node needs no option: it passes on the contexts that come.
const network = createNetwork()
const node = await openNode({ cluster: 'pricing', caches: { offers: { shards: 16 } } }, { network })
const client = await connect({ cluster: 'pricing' }, { network, tracing: true })
const offers = client.cache('offers')

for (const price of [2.55, 2.65, 2.75]) {
  await tracer.startActiveSpan('feed', async span => {
    await offers.put('85123A', { price })
    span.end()
  })
}

// Three writes are one change. Its span links to all three, and continues the trace of the last.
await offers.handle({ group: 'repricer', stopWhenIdleMs: 100 }, ({ fields, traceparents }) => {
  tracer.startSpan('reprice').end()
  console.log('price', fields.price, 'stands for', traceparents?.length, 'writes')
}).ended // price 2.75 stands for 3 writes

const spans = exporter.getFinishedSpans()
const path: string[] = []
for (let span = spans.find(({ name }) => name === 'reprice'); span !== undefined;) {
  path.unshift(span.name)
  const parent = span.parentSpanContext?.spanId
  span = spans.find(each => each.spanContext().spanId === parent)
}
console.log(path.join(' > ')) // feed > put offers > process offers > reprice

await client.close()
await node.close()
