/** `--skip-unchanged` and `--min-interval` reach the consumers of `consume` and `watch`. */
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { openNode, type Change } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { parseLines, startMillpond } from '../../support/millpond-process.js'
import { newServer } from '../settings/places.js'

test('consume and watch print less with the flags (SPEC C40, C41)', async t => {
  const { url } = await newServer(t, '')
  const node = await openNode(
    { cluster: 'millpond', nats: { servers: url }, expectNodes: 1, caches: { default: {} } },
    { onEvent () {} }
  )
  t.teardown(() => node.close())
  await node.whenReady()
  const cache = node.cache('default')
  await cache.put('k', { n: 0 })
  const printedBy = (...args: string[]): () => Change[] => {
    let text = ''
    startMillpond(t, [...args, '--nats', url]).child.stdout.on('data', chunk => text += chunk)
    return () => parseLines<Change>(text.slice(0, text.lastIndexOf('\n') + 1))
  }
  const skipping = printedBy('consume', '--group', 'g', '--commit', '--skip-unchanged', 'n')
  const spacing = printedBy('watch', '--from', 'earliest', '--min-interval', '3600000')
  await waitFor(() => skipping().length + spacing().length === 2, 'the first state', 60_000)
  for (let seen = 0; seen < 5; seen++) {
    await cache.put('k', { n: 0, seen })
    await sleep(50)
  }
  await cache.put('k', { n: 1 })
  await waitFor(() => skipping().at(-1)?.fields['n'] === 1, 'the change', 60_000)
  await cache.put('other', { n: 1 })
  await waitFor(() => spacing().at(-1)?.key === 'other', 'the other key', 60_000)
  t.is(skipping().filter(({ key }) => key === 'k').length, 2)
  t.deepEqual(spacing().map(({ key }) => key), ['k', 'other'])
})
