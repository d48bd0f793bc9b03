/** A kind of call that never succeeds is a mistake, however many others do. */
import test from 'ava'
import { makeEveryCall, scanned } from '../../../verification/chaos/oracle-final-checks.js'
import { LoadOracle } from '../../../verification/chaos/oracle.js'
import { UnavailableError } from '../../../engine/errors.js'
import type { Cache } from '../../../node/cache/cache.js'
import { openNode } from '../../../node/open-node.js'

async function mistakesWith (replaced: Partial<Cache>): Promise<string> {
  const node = await openNode(
    { cluster: 'calls', caches: { offers: { replicas: 1 } } },
    { onEvent: () => {} }
  )
  try {
    const cache = node.cache('offers')
    const truth = new LoadOracle()
    await makeEveryCall([Object.assign(cache, replaced)], truth)
    return [...truth.wrong, ...truth.check(await scanned(cache, truth.wrong))].join('\n')
  } finally {
    await node.close()
  }
}

test.serial('a cluster that takes each kind of call makes no mistake', async t => {
  t.is(await mistakesWith({}), '')
})

test.serial('a call that is refused, or does nothing, is a mistake', async t => {
  const refused = () => Promise.reject(new UnavailableError('no holder'))
  t.regex(await mistakesWith({ raiseTo: refused }), /recovered cluster refuses raiseTo/)
  t.regex(await mistakesWith({ get: refused }), /recovered cluster does not return last0/)
  t.regex(
    await mistakesWith({ removeFromSet: () => Promise.resolve() }),
    /is .* after removeFromSet/
  )
  t.regex(await mistakesWith({ delete: () => Promise.resolve() }), /is {"a":1} after delete/)
})
