/** A node of an earlier format cannot be read, and may have all the records. */
import test, { type ExecutionContext } from 'ava'
import { checksum32, hash32 } from '../../../engine/base/hash.js'
import { connect, createNetwork, openNode } from '../../../index.js'

const SUBJECT = 'mp.old.hb.earlier'
const CONFIG = { cluster: 'old', caches: { c: { shards: 1, replicas: 1 } } }
const message = /^a node of another release .*earlier.* format 1, and this release 6.*UPGRADING/

/** A network on which heartbeats come in the envelope of format 1. */
function withEarlierNode (t: ExecutionContext) {
  const beat = Buffer.from('4d500101000000000000000000000001a0', 'hex')
  beat.writeInt32BE(checksum32(beat.subarray(8)) ^ 0x9e3779b1 ^ hash32(SUBJECT), 4)
  const network = createNetwork()
  const transport = network.connect('earlier', { onProblem: () => {} })
  const timer = setInterval(() => transport.publish(SUBJECT, beat), 10)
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
  await t.throwsAsync(connect({ cluster: 'old' }, withEarlierNode(t)), { message })
})
