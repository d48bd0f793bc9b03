/** The words of status and the page on zones and hosts. */
import test from 'ava'
import { spreadOf } from '../../../replication/membership/placement.js'

const nodesOf = (...ids: string[]) => ids.map(id => ({ id, zone: id[0], host: id[1] }))

test('nodes without zones and hosts get no word on them (SPEC R40)', t => {
  t.is(spreadOf([{ id: 'a' }, { id: 'b' }], [['a', 'b']], 2), undefined)
})

test('copies that share only what they must get no warning (SPEC R40)', t => {
  const copies = [['x1a', 'x2a', 'y1a'], ['x1a', 'x1b', 'x2a', 'y1a'], ['x1a']]
  t.deepEqual(spreadOf(nodesOf('x1a', 'x1b', 'x2a', 'y1a'), copies, 3), {
    summary: '2 zones, 3 hosts',
    warnings: []
  })
})

test('copies that share a zone or host without need are counted (SPEC R40)', t => {
  const copies = [['x1a', 'x1b'], ['x1a', 'x2a'], ['x1a', 'y1a']]
  const { warnings = [] } = spreadOf(nodesOf('x1a', 'x1b', 'x2a', 'y1a'), copies, 2) ?? {}
  t.deepEqual(warnings.map(text => text.split(' until')[0]), [
    'replicas of 2 placement groups share a zone',
    'replicas of 1 placement group share a host'
  ])
})

test('one host for all, and a node that was given no zone, are named (SPEC R40)', t => {
  t.deepEqual(spreadOf([{ id: 'a', host: 'h' }, { id: 'b', host: 'h' }], [['a', 'b']], 2), {
    summary: '1 host',
    warnings: ['all nodes have the same host, so its failure would take down every replica']
  })
  t.deepEqual(spreadOf([{ id: 'a', zone: 'x' }, { id: 'b' }], [['a', 'b']], 2)?.warnings, [
    'b has no zone, and is treated as the only node in a zone of its own'
  ])
})
