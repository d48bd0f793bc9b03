/** Which replicas are believed. */
import test from 'ava'
import { Vote } from '../../../replication/maintenance/scrub-comparison.js'

/** Each ballot is a node, its sum, and the nodes that it has copied from. */
function believed (replicas: number, ...ballots: string[]): string | undefined {
  const given = ballots.map(([node = '', sum = '', ...sources]) => (
    { node, sum: BigInt(sum), sources }
  ))
  return new Vote(replicas).majority(given)?.map(({ node }) => node).join('')
}

test('a majority is more than half of all replicas, also of silent ones (SPEC R38)', t => {
  t.is(believed(3, 'a1', 'b2', 'c1'), 'ac')
  t.is(believed(2, 'a1', 'b2'), undefined)
  t.is(believed(4, 'a1', 'b2', 'c1', 'd2'), undefined)
  t.is(believed(5, 'a1', 'b2', 'c1'), undefined)
})

test('copies of one replica have one vote, unless that replica differs now (SPEC R38)', t => {
  t.is(believed(3, 'a1', 'b2', 'c1a'), undefined)
  t.is(believed(3, 'a1x', 'b2', 'c1x'), undefined)
  t.is(believed(3, 'a1b', 'b2', 'c1b'), 'ac')
  t.is(believed(4, 'a1', 'b2', 'c1a', 'd1'), 'acd')
  t.is(believed(4, 'a1', 'b2', 'd1', 'c1ad'), undefined)
})

test('a copy of a node that has left may descend from any other (SPEC R38)', t => {
  t.is(believed(3, 'a1x', 'b2', 'c1y'), undefined)
  t.is(believed(3, 'a1x', 'b2', 'c1'), undefined)
  t.is(believed(4, 'a1x', 'b2', 'c1', 'd1'), 'acd')
})
