/** Three nodes whose answers to each other a test can watch and change. */
import type { ExecutionContext } from 'ava'
import { decodeCbor, encodeCbor } from '../../../engine/base/cbor.js'
import type { PeerRequest } from '../../../replication/peers/peer-protocol.js'
import { decodeRoundAnswer } from '../../../replication/groups/sketches.js'
import { CACHE, startCluster, type ClusterOptions } from '../../support/cluster.js'

export const SHARDS = 1000
export const FIELDS = { text: 'x'.repeat(180) }

/** Three nodes with a record in each shard. */
export async function together (t: ExecutionContext, options: ClusterOptions = {}) {
  const shape = { shards: SHARDS, groups: 16, replicas: 3, expectNodes: 3 }
  const cluster = await startCluster(t, ['a', 'b', 'c'], { seed: 1, ...shape, ...options })
  const replicator = (name: string) => {
    const found = cluster.insides.get(name)?.replicas.get(CACHE)?.replicator
    if (found === undefined) throw new Error(`${name} does not run`)
    return found
  }
  const { topology } = replicator('a')
  const keys = new Map<number, string>()
  for (let i = 0; keys.size < SHARDS; i++) keys.set(topology.shardOf(`k${i}`), `k${i}`)
  const put = (name: string, k: number) =>
    cluster.time.wait(
      cluster.cache(name).putMany([...keys.values()].slice(0, k).map(key => [key, FIELDS])),
      'the puts'
    )
  const roots = (name: string): string =>
    replicator(name).describe().held.map(([, , root, , phase]) => root + phase).join()
  /** Until all are the same, and have heard that of each other. */
  const settle = async (): Promise<void> => {
    await cluster.time.until(() => new Set(['a', 'b', 'c'].map(roots)).size === 1, 'equal roots')
    await cluster.time.advance(2000)
  }
  await put('a', SHARDS)
  await settle()
  /** The operations that a and b answer from now on; of a round, its finding. */
  const roundTrips: string[] = []
  const hooks = {
    before: (_: PeerRequest): unknown => undefined,
    after: (_: PeerRequest, answer: unknown): unknown => answer
  }
  for (const name of ['a', 'b']) {
    const server = replicator(name).peerServer
    const answer = server.answer.bind(server)
    server.answer = async value => {
      const { op } = value as PeerRequest
      await hooks.before(value as PeerRequest)
      const given = decodeCbor(Buffer.from(encodeCbor(await answer(value))))
      const kind = op === 'round' ? decodeRoundAnswer(given as Uint8Array).finding.kind : op
      if (op !== 'vectors') roundTrips.push(`${kind} at ${name}`)
      return hooks.after(value as PeerRequest, given)
    }
  }
  const lose = (name: string, subjects: RegExp): void => {
    const transport = cluster.transports.get(name)
    const publish = transport?.publish.bind(transport)
    if (transport === undefined || publish === undefined) throw new Error(`${name} does not run`)
    transport.publish = (subject, ...rest) => subjects.test(subject) || publish(subject, ...rest)
  }
  const stats = (name: string) => replicator(name).repairStats
  /** Writes at c that reach a alone, and waits until b has them. */
  const differ = async (k: number): Promise<void> => {
    await put('c', k)
    await settle()
  }
  return { cluster, replicator, roundTrips, hooks, stats, differ, put, keys, settle, lose }
}

/** Node b hears only the heartbeats of c, and has to find the writes of c at a. */
export async function apart (t: ExecutionContext, options: ClusterOptions = {}) {
  const nodes = await together(t, options)
  nodes.replicator('b').inbox.receive = () => 'whole'
  nodes.lose('b', /\.ae\.c\./)
  nodes.lose('c', /\.ae\.b\./)
  return nodes
}
