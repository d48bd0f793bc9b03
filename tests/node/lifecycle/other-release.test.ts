/** A node of an earlier format cannot be read, and may have all the records. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { checksum32, hash32 } from '../../../engine/base/hash.js'
import { connect, createNetwork, openNode } from '../../../index.js'
import { CONFIG as RELEASED, unpack } from '../../storage/released/directories.js'

const SUBJECT = 'mp.released.hb.earlier'
const CONFIG = { cluster: 'released', caches: { c: { shards: 1, replicas: 1 } } }
const message =
  /^a node of another release .*earlier.* format 1, but this release reads format 8.*Stop all/

/** A network on which heartbeats come in the envelope of format 1. */
function withEarlierNode (t: ExecutionContext) {
  const heartbeat = Buffer.from('4d500101000000000000000000000001a0', 'hex')
  heartbeat.writeInt32BE(checksum32(heartbeat.subarray(8)) ^ 0x9e3779b1 ^ hash32(SUBJECT), 4)
  const network = createNetwork()
  const transport = network.connect('earlier', { onProblem: () => {} })
  const timer = setInterval(() => transport.publish(SUBJECT, heartbeat), 10)
  t.teardown(async () => {
    clearInterval(timer)
    await transport.close()
  })
  return { network, onEvent: () => {} }
}

test('a node does not start beside one of another format (SPEC R29)', async t => {
  await t.throwsAsync(openNode(CONFIG, withEarlierNode(t)), { code: 'CONFIG_CONFLICT', message })
})

test('a client says that the nodes have another format (SPEC R29)', async t => {
  await t.throwsAsync(connect({ cluster: 'released' }, withEarlierNode(t)), { message })
})

test('a start that is refused leaves a store of schema 1 to its release (SPEC S23)', async t => {
  const dataDir = unpack(t, 'schema-1/stopped')
  const before = readFileSync(join(dataDir, 'offers.sqlite'))
  await t.throwsAsync(openNode({ ...RELEASED, dataDir }, withEarlierNode(t)), { message })
  t.true(readFileSync(join(dataDir, 'offers.sqlite')).equals(before))
})
