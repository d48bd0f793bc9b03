/** A fault of a link counts as done only where the bytes on that link show its effect. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { faultOf } from '../../../verification/chaos/scenarios-storm.js'
import { Link } from '../../../verification/chaos/network-links.js'
import type { ScenarioContext } from '../../../verification/chaos/runner.js'
import { SimRandom } from '../../../verification/sim/random.js'

/** Does the fault to a link to an echo. Each pause sends a byte, and each put two records. */
async function isDone (t: ExecutionContext, name: string, isBroken: boolean): Promise<unknown> {
  const server = createServer(far => far.on('error', () => {}).pipe(far)).listen(0, '127.0.0.1')
  t.teardown(() => server.close())
  await once(server, 'listening')
  const link = await Link.to(t, (server.address() as AddressInfo).port)
  if (isBroken) Object.assign(link, { silence () {}, slow () {} })
  const socket = connect(Number(new URL(link.url).port), '127.0.0.1').on('error', () => {}).resume()
  t.teardown(() => socket.destroy())
  const isEchoed = isBroken || name === 'link-late' || name === 'link-narrow'
  const cache = {
    put: (_: string, { text }: { text: string }) => socket.write(text + text),
    delete () {}
  }
  return await faultOf(name)?.run({
    cluster: { nodes: new Map([['a', {}]]), linksOf: () => [link], onFault () {}, cache },
    chance: new SimRandom(1),
    truth: { outcomeOf () {} },
    sleep: async () => {
      socket.write('x')
      await (isEchoed ? once(socket, 'data') : sleep(50))
    }
  } as unknown as ScenarioContext)
}

for (const name of ['link-silent', 'link-one-way', 'link-late', 'link-narrow']) {
  test(`${name} is skipped where the link goes on as before`, async t => {
    t.is(await isDone(t, name, false), true)
    t.is(await isDone(t, name, true), false)
  })
}
