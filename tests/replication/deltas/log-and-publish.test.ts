/** A flush that has to give way before all is logged. */
import test from 'ava'
import { Cluster } from '../../support/cluster.js'

// Under load there is always more to log, so publishing cannot wait for the end.
test('what a flush has logged is published, and its writers are told (SPEC B6)', async t => {
  const cluster = new Cluster(t, { seed: 1, shards: 16, groups: 16 })
  const { time } = cluster
  let [isSlow, workedMs] = [false, 0]
  const portsOf = time.ports.bind(time)
  time.ports = owner => {
    const ports = portsOf(owner)
    // While node a is slow, a millisecond passes each time that it reads its clock.
    const monotonicMs = (): number => time.nowMs + (isSlow ? ++workedMs : workedMs)
    return owner === 'a' ? { ...ports, clock: { ...ports.clock, monotonicMs } } : ports
  }
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const transport = cluster.transports.get('a')
  if (transport === undefined) return t.fail('a has no transport')
  const publish = transport.publish.bind(transport)
  let messages = 0
  transport.publish = (subject, ...rest) => {
    const isLost = subject.includes('.d.') ? ++messages > 1 : messages > 0
    if (messages > 0) isSlow = false
    return isLost || publish(subject, ...rest)
  }
  const acknowledged: string[] = []
  const puts = Array.from({ length: 100 }, async (_, i) => {
    await cluster.cache('a').put(`k${i}`, { i }, { ack: 'all' })
    acknowledged.push(`k${i}`)
  })
  isSlow = true
  await time.advance(100)
  const arrived = await cluster.scan(cluster.cache('b'), 'b')
  t.true(arrived.size > 0 && arrived.size < puts.length, `${arrived.size} records arrived`)
  t.deepEqual(acknowledged.toSorted(), [...arrived.keys()].sort())
  transport.publish = publish
  await time.wait(Promise.all(puts))
})
