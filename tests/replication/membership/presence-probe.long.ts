/** Whether a node is there that is not heard: within one process, and on a real server. */
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../engine/limits.js'
import type { Ports } from '../../../engine/ports.js'
import { systemPorts } from '../../../node/system.js'
import { patternTokens, UndiscoveredPeers } from '../../../replication/membership/presence-probe.js'
import { Messenger } from '../../../replication/transport/messenger.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'
import { InProcessNetwork } from '../../../replication/transport/in-process-network.js'
import { connectNats } from '../../../replication/nats/nats-transport.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { startNatsServer } from '../../support/nats-server.js'
import { timingWith } from '../../support/timing.js'
import { VirtualTime } from '../../support/virtual-time.js'

const subjects = subjectsOf('unit')

function strangersOn (transport: Transport, ports: Ports, incarnation: number, settleMs = 50) {
  const onEvent = () => {}
  const messenger = new Messenger({ transport, ports, limits, onEvent })
  const timing = timingWith({ settleMs })
  return new UndiscoveredPeers(
    { cache: 'prices', limits, timing, messenger, subjects, ports, onEvent },
    incarnation
  )
}

function inProcess () {
  const time = new VirtualTime(1)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  const join = (name: string, incarnation: number, isWhole = true): UndiscoveredPeers => {
    const transport = Object.assign(network.connect(name), { isWhole })
    return strangersOn(transport, time.ports(name), incarnation)
  }
  return { time, network, join }
}

async function isAlone (strangers: UndiscoveredPeers, known: readonly number[]): Promise<boolean> {
  return await strangers.find(known) === 'nobody'
}

test('a node finds any other by the first bit in which their incarnations differ', async t => {
  const { time, join } = inProcess()
  const own = 0xdead_beef
  const a = join('a', own)
  t.true(await time.wait(isAlone(a, [])))
  for (let bit = 0; bit < 32; bit++) {
    const b = join(`b${bit}`, (own ^ (1 << bit)) >>> 0)
    t.false(await time.wait(isAlone(a, [])), `bit ${bit}`)
    t.true(await time.wait(isAlone(a, [(own ^ (1 << bit)) >>> 0])), 'one that is known')
    b.close()
  }
  t.true(await time.wait(isAlone(a, [])))
})

test('a silent node is found beside hundreds that are heard (SPEC R20)', async t => {
  const { time, join } = inProcess()
  const a = join('a', time.random.uint32())
  const heard = Array.from({ length: 300 }, () => time.random.uint32())
  t.true(await time.wait(isAlone(a, heard)))
  for (let i = 0; i < 10; i++) {
    const silent = join(`silent${i}`, time.random.uint32())
    t.false(await time.wait(isAlone(a, heard)))
    silent.close()
  }
})

test('of nodes that begin at once none takes itself for the only one (SPEC R20)', async t => {
  const { time, join } = inProcess()
  for (let round = 0; round < 20; round++) {
    const ids = [time.random.uint32(), time.random.uint32()]
    const both = ids.map((id, i) => join(`${round} ${i}`, id))
    const quiet = await time.wait(Promise.all(both.map(each => isAlone(each, []))))
    t.deepEqual(quiet, [false, false])
    for (const each of both) each.close()
  }
})

test('a connection that is lost between two probes answers neither (SPEC R20)', async t => {
  const { time, network, join } = inProcess()
  const a = join('a', 7, false)
  const asked = isAlone(a, [])
  await time.advance(30)
  network.disconnect('a')
  network.reconnect('a')
  t.false(await time.wait(asked))
  t.true(await time.wait(isAlone(a, [])))
})

async function onServer (t: ExecutionContext) {
  const server = await startNatsServer()
  const open: Transport[] = []
  t.teardown(async () => {
    await Promise.all(open.map(transport => transport.close()))
    await server.stop()
  })
  return async (name: string): Promise<Transport> => {
    const transport = await connectNats({ servers: server.url, name, limits, ...systemPorts })
    open.push(transport)
    return transport
  }
}

// Serial, because the tests in virtual time block the event loop, and probes would time out.
test.serial('a server tells a node that is silent from none at all (SPEC R20)', async t => {
  const connect = await onServer(t)
  const a = strangersOn(await connect('a'), systemPorts, 0x0000_0001)
  t.true(await isAlone(a, []))
  const b = await connect('b')
  // As a stopped process: it is subscribed, and answers nothing.
  b.subscribe(subjects.presence('prices', patternTokens(2)), () => {})
  await b.flush()
  t.is(await a.find([]), 'silent')
  t.true(await isAlone(a, [2]), 'it is known')
  await b.close()
  t.true(await isAlone(a, []))
})
