/** Requests whose answers wait for a store, as commits and imports do. */
import test from 'ava'
import { NodeServer, type NodeServerParts } from '../../../node/lifecycle/node-server.js'
import type { NodeContext } from '../../../node/context.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('requests count against their bound until they are answered (SPEC B1)', async t => {
  const handlers = new Map<string, () => Promise<unknown>>()
  const subjects = subjectsOf('test')
  const context = {
    subjects,
    limits: { maxWaitingRequests: 2 },
    ports: new VirtualTime(1).ports('a'),
    messenger: { serve: handlers.set.bind(handlers) }
  }
  const parts = { self: { name: 'a', id: 'a' }, requests: { answer: () => Promise.resolve() } }
  new NodeServer(context as unknown as NodeContext, parts as unknown as NodeServerParts).start()
  const serve = handlers.get(subjects.requests('a')) as (...all: unknown[]) => Promise<unknown>
  const ask = () => serve({}, subjects.requests('a'))
  const taken = [ask(), ask()]
  await t.throwsAsync(ask(), { code: 'TOO_BUSY' })
  await Promise.all(taken)
  await t.notThrowsAsync(ask())
})
