/** Which stores had a placement group: who is missed, for how long, and what is written down. */
import test from 'ava'
import type { NodeStore, RosterHas, RosterNode } from '../../../replication/groups/roster-state.js'
import { Roster } from '../../../replication/groups/roster.js'

const store = (node: string, durable = true, id = `disk of ${node}`): NodeStore => ({
  id,
  node,
  durable
})
/** A node that says the same of all its groups, in its heartbeat number `count`. */
const holding = (
  of: NodeStore,
  what: RosterHas | undefined,
  count = 1
): RosterNode => ({
  store: of,
  incarnation: 1,
  lastHeartbeat: { openedMs: 0, count },
  groups: new Map(what === undefined ? [] : [[0, what]]),
  serves: what === 'ready'
})
const [a, b, c] = [store('a'), store('b'), store('c', false)]

/** The roster of another incarnation of this node, which had the given node in view. */
function textWith (gone: RosterNode): string {
  const roster = new Roster({
    self: a,
    clock: { monotonicMs: () => 0, wallMs: () => 0 },
    timing: { memoryLostAfterMs: 60, diskLostAfterMs: 600 },
    maxStores: 3
  })
  roster.update([holding(a, undefined), gone], 2)
  roster.update([holding(a, undefined)], 2)
  return roster.text()
}

function open (maxStores = 3, memoryLostAfterMs = 60) {
  let nowMs = 0
  const make = (self = a): Roster =>
    new Roster({
      self,
      clock: { monotonicMs: () => nowMs, wallMs: () => 0 },
      timing: { memoryLostAfterMs, diskLostAfterMs: 600 },
      maxStores
    })
  const roster = make()
  const update = (...nodes: RosterNode[]): boolean => roster.update(nodes, 2)
  const names = (of: readonly NodeStore[]): string => of.map(({ node }) => node).join()
  return {
    roster,
    make,
    update,
    pass: (ms: number) => {
      nowMs += ms
    },
    missing: () => {
      roster.age(() => false)
      return names(roster.missing(0))
    },
    lost: () => names(roster.lost(0))
  }
}

test('a store that is gone is missed; only one in memory is lost after a time (SPEC R22)', t => {
  const { update, pass, missing, lost } = open()
  t.true(update(holding(a, 'had-all'), holding(b, 'ready'), holding(c, 'ready')))
  t.is(missing(), '')
  update(holding(a, 'had-all'))
  t.is(missing(), 'b,c')
  pass(60)
  t.deepEqual([missing(), lost()], ['b', 'c'])
  pass(1_000_000)
  t.deepEqual([missing(), lost()], ['b', 'c'])
  update(holding(a, 'had-all'), holding(b, 'empty'))
  t.deepEqual([missing(), lost()], ['', 'c'], 'one that is back is neither')
})

test('a store that handed over, or that enough ready ones cover, is not missed', t => {
  const { update, missing } = open()
  update(holding(a, 'had-all'), holding(b, 'ready'))
  update(holding(a, 'had-all'), holding(b, undefined))
  update(holding(a, 'had-all'))
  t.is(missing(), '')
  update(holding(a, 'had-all'), holding(b, 'ready'))
  update(holding(a, 'ready'), holding(c, 'had-all'))
  t.is(missing(), 'b', 'one ready holder of two')
  update(holding(a, 'ready'), holding(c, 'ready'))
  t.is(missing(), '')
})

test('a node with a new store has lost one in memory, and not one on disk (SPEC R22)', t => {
  const { roster, update, missing, lost } = open(5)
  update(holding(a, 'had-all'), holding(b, 'ready'), holding(c, 'ready'))
  const renewed = [store('b', true, 'new disk'), store('c', false, 'new memory')]
  update(holding(a, 'had-all'), ...renewed.map(it => holding(it, 'empty')))
  t.deepEqual([missing(), lost()], ['b', 'c'])
  roster.age(() => true)
  t.deepEqual(roster.absent, [], 'a group that is served needs neither')
})

test('a group that is served stops counting a store on disk after its time (SPEC R22)', t => {
  const { roster, update, pass, missing } = open()
  update(holding(a, 'ready'), holding(b, 'ready'))
  update(holding(a, 'ready'))
  pass(599)
  roster.age(() => true)
  t.is(missing(), 'b')
  pass(1)
  roster.age(() => true)
  t.deepEqual([missing(), roster.absent], ['', []])
})

test('an operator gives a store up that is gone, and none that is there', t => {
  const { roster, update, missing, lost } = open()
  update(holding(a, 'had-all'), holding(b, 'ready'))
  t.deepEqual(roster.giveUp('b'), [])
  update(holding(a, 'had-all'))
  t.is(roster.giveUp('b').length, 1)
  t.deepEqual([missing(), lost()], ['', 'b'])
  roster.beganWithout(new Map([[0, roster.lost(0)]]))
  t.deepEqual([missing(), lost()], ['', ''])
})

test('a store that is heard after it was given up is missed by all again (SPEC R22)', t => {
  const { make } = open(5)
  const [d, e] = [store('d'), store('e')]
  const [there, gone, joined] = [make(), make(d), make(e)]
  const withD = [holding(a, 'had-all'), holding(d, 'had-all')]
  const withE = [holding(a, 'had-all'), holding(e, 'had-all')]
  const misses = (roster: Roster): boolean => roster.missing(0).some(({ id }) => id === b.id)
  for (const roster of [there, gone]) {
    roster.update([...withD, holding(b, 'ready', 5)], 2)
    roster.update(withD, 2)
    t.is(roster.giveUp('b').length, 1)
  }
  for (const roster of [there, joined]) {
    roster.update([...withE, holding(b, 'ready', 6)], 2)
    roster.onHeartbeat(b.id, { openedMs: 0, count: 7 })
  }
  t.true(joined.learn(gone.text(), 'peer'), 'it had not heard of the loss')
  for (const roster of [there, joined]) {
    roster.update(withE, 2)
    const next = make(d)
    next.load(gone.text())
    t.deepEqual([misses(roster), misses(next)], [true, false])
    next.learn(roster.text(), 'peer')
    roster.learn(gone.text(), 'peer')
    t.deepEqual([misses(roster), misses(next)], [true, true])
  }
})

test('a roster that was written down misses the same stores in the next incarnation', t => {
  const { roster, make, update } = open()
  update(holding(a, 'had-all'), holding(b, 'ready'), holding(c, 'ready'))
  const next = make()
  next.load(roster.text())
  t.deepEqual(next.missing(0).map(({ id }) => id), [b.id, c.id])
  t.is(next.text(), roster.text())
  make().load(undefined)
  for (const text of ['', '{}', '[1]', '{"stores":[["x"]],"groups":{}}']) {
    t.throws(() => make().load(text), { instanceOf: SyntaxError }, text)
  }
})

test('a roster is bounded, and has itself alone only where no other was', t => {
  const { roster, update } = open()
  update(holding(a, 'ready'))
  t.true(roster.isOwn(0))
  for (let i = 0; i < 10; i++) {
    t.true(roster.learn(textWith(holding(store(`n${i}`), 'had-all')), 'peer'), `n${i}`)
  }
  t.false(roster.isOwn(0))
  t.is(roster.missing(0).length, 2, 'three, and the one in view stays')
  t.false(roster.learn(textWith(holding(store('n9'), 'had-all')), 'peer'), 'nothing new')
})

test('of a roster that is full, a store that is lost goes before one that is missed', t => {
  const { roster, update, missing, lost } = open()
  update(holding(a, 'ready'))
  roster.learn(textWith(holding(store('n1'), 'had-all')), 'peer')
  roster.learn(textWith(holding(store('n2'), 'had-all')), 'peer')
  roster.giveUp('n2')
  roster.learn(textWith(holding(store('n3'), 'had-all')), 'peer')
  t.deepEqual([missing(), lost()], ['n1,n3', ''])
})

test('a replica that has a part is waited for, and the group is as new (SPEC R22)', t => {
  const { roster, make, update, missing } = open()
  update(holding(a, 'empty'), holding(b, 'partial'))
  t.true(roster.isNew(0))
  t.false(roster.isOwn(0))
  update(holding(a, 'empty'))
  t.is(missing(), 'b')
  const next = make()
  next.load(roster.text())
  t.deepEqual([next.missing(0).length, next.isNew(0)], [1, true])
  const other = make()
  other.learn(roster.text(), 'peer')
  t.true(other.isNew(0))
  update(holding(a, 'had-all'), holding(b, 'ready'))
  update(holding(a, 'had-all'), holding(b, 'partial'))
  t.false(roster.isNew(0), 'it had all, and lost nothing of it')
})

test('what a store said last counts, not which roster is asked (SPEC R22)', t => {
  const { make } = open(4)
  const d = store('d')
  const [early, late] = [make(), make(d)]
  const both = [holding(a, 'had-all'), holding(d, 'had-all')]
  early.update([...both, holding(b, 'ready', 5)], 2)
  late.update([...both, holding(b, undefined, 6)], 2)
  for (const roster of [early, late]) roster.update(both, 2)
  t.is(early.missing(0).length, 1)
  t.false(late.learn(early.text(), 'peer'), 'it handed its groups over since')
  t.is(late.missing(0).length, 0)
  t.true(early.learn(late.text(), 'peer'))
  t.is(early.missing(0).length, 0)
})

test('what it said last counts, also where it was given up once and came back (SPEC R22)', t => {
  const { roster, update, missing } = open()
  update(holding(a, undefined), holding(b, 'ready', 5))
  update(holding(a, undefined))
  t.is(roster.giveUp('b').length, 1)
  update(holding(a, undefined), holding(b, undefined, 100))
  update(holding(a, undefined))
  t.is(missing(), '')
  roster.learn(textWith(holding(b, 'ready', 200)), 'peer')
  t.is(missing(), 'b', 'it took the group over since')
})

test('a store that others cover is missed by nobody who heard nothing later of it', t => {
  const { make } = open(4)
  const d = store('d')
  const [early, late] = [make(), make(d)]
  const both = [holding(a, 'had-all'), holding(d, 'had-all')]
  early.update([...both, holding(b, 'ready', 5)], 2)
  late.update([...both, holding(b, 'ready', 5)], 2)
  late.update([holding(d, 'ready'), holding(a, 'ready')], 2)
  early.update(both, 2)
  late.learn(early.text(), 'peer')
  t.is(late.missing(0).length, 0)
  early.update([...both, holding(b, 'ready', 5)], 2)
  early.onHeartbeat(b.id, { openedMs: 0, count: 9 })
  early.update(both, 2)
  late.learn(early.text(), 'peer')
  t.is(late.missing(0).length, 1, 'it went on, and may have taken something')
})

test('of a peer one learns of the stores in its view as well (SPEC R22)', t => {
  const { make } = open(4)
  const [peer, joining] = [make(), make(store('d'))]
  peer.update([holding(a, undefined), holding(b, 'ready')], 2)
  joining.update([holding(store('d'), 'empty'), holding(a, undefined)], 2)
  t.is(joining.missing(0).length, 0)
  joining.learn(peer.text(), 'peer')
  t.deepEqual(joining.missing(0).map(({ node }) => node), ['b'], 'it may have died a moment ago')
})

test('a node that was near and had nothing may have taken writes since (SPEC R22)', t => {
  const { roster, make, update, missing } = open()
  update(holding(a, 'ready'), holding(b, 'empty'))
  const next = make()
  next.load(roster.text())
  t.deepEqual(next.missing(0).map(({ node }) => node), ['b'])
  update(holding(a, 'ready'))
  t.is(missing(), 'b', 'its last heartbeat may not have been its last word')
  roster.closed(b.id)
  t.is(missing(), '', 'it said goodbye')
})

test('directories that change their nodes are no loss', t => {
  const { roster, update, missing, lost } = open()
  update(holding(a, 'had-all'), holding(b, 'ready'), holding(store('d'), 'ready'))
  update(holding(a, 'had-all'))
  update(holding(a, 'had-all'), holding({ ...b, node: 'd' }, 'had-all'))
  t.deepEqual([missing(), lost()], ['d', ''])
  t.is(roster.giveUp('d').length, 1)
})

test('all that were near when a node ended are waited for in each group (SPEC R22)', t => {
  const { roster, make, update, missing } = open(4)
  update(holding(a, 'ready'), holding(b, 'ready'), holding(c, undefined))
  const next = make()
  next.load(roster.text())
  t.deepEqual(next.missing(0).map(({ node }) => node), ['b', 'c'], 'c may have taken over from b')
  const again = make()
  again.load(next.text())
  t.is(again.missing(0).length, 2, 'nor does that end with an incarnation that saw no peer')
  again.forgetNear()
  const last = make()
  last.load(again.text())
  t.deepEqual(last.missing(0).map(({ node }) => node), ['b'], 'it had all, without c')
  next.update([holding(a, 'had-all'), holding(b, 'had-all'), holding(c, undefined)], 2)
  next.update([holding(a, 'had-all'), holding(b, 'had-all')], 2)
  t.is(next.missing(0).length, 0, 'it was back, and had taken nothing')
  update(holding(a, 'ready'), holding(b, 'ready'))
  t.is(missing(), '', 'this node heard of c to the end')
})

test('time without a connection is no absence of others (SPEC R22)', t => {
  const { roster, update, pass, missing } = open(3, 600)
  update(holding(a, 'had-all'), holding(c, 'ready'))
  update(holding(a, 'had-all'))
  pass(599)
  roster.wasCutOff(500)
  pass(500)
  t.is(missing(), 'c')
  pass(1)
  t.is(missing(), '')
})

test('a node that others saw leave is near no longer', t => {
  const { roster, make, update } = open(4)
  const d = store('d')
  update(holding(a, 'had-all'), holding(b, undefined), holding(d, undefined))
  const next = make()
  next.load(roster.text())
  t.deepEqual(next.missing(0).map(({ node }) => node), ['b', 'd'])
  const other = make(d)
  const both = [holding(a, 'had-all'), holding(d, undefined)]
  other.update([...both, holding(b, undefined, 5)], 2)
  other.update(both, 2)
  next.update(both, 2)
  next.learn(other.text(), 'peer')
  t.is(next.missing(0).length, 0)
})

test('a directory that starts under the name of another node does not replace its store', t => {
  const { roster, make, update } = open(4)
  update(holding(a, 'ready'), holding(b, 'ready'))
  const moved = make({ ...a, node: 'b' })
  moved.load(roster.text())
  t.deepEqual([moved.missing(0).length, moved.lost(0).length], [1, 0])
  const again = make({ ...a, node: 'b' })
  again.load(moved.text())
  t.deepEqual([again.missing(0).length, again.lost(0).length], [1, 0])
})

test('a store that was back and ready has its whole time again (SPEC R22)', t => {
  const { update, pass, missing, lost } = open(3, 600)
  update(holding(a, undefined), holding(c, 'ready'))
  update(holding(a, 'empty'))
  pass(590)
  update(holding(a, 'empty'), holding(c, 'ready'))
  pass(5)
  update(holding(a, 'empty'))
  pass(599)
  t.deepEqual([missing(), lost()], ['c', ''])
  pass(1)
  t.deepEqual([missing(), lost()], ['', 'c'])
})

test('the time in which a store was there is no absence (SPEC R22)', t => {
  const { update, pass, missing, lost } = open(3, 600)
  update(holding(a, undefined), holding(c, 'ready'))
  update(holding(a, 'empty'))
  pass(10)
  update(holding(a, 'empty'), holding(c, 'had-all'))
  pass(1000)
  update(holding(a, 'empty'))
  pass(589)
  t.deepEqual([missing(), lost()], ['c', ''])
})

test('the absences of a node that crashes again and again add up (SPEC R22)', t => {
  const { update, pass, missing, lost } = open(3, 600)
  update(holding(a, 'had-all'), holding(c, 'ready'))
  update(holding(a, 'had-all'))
  for (let i = 0; i < 6; i++) {
    t.deepEqual([missing(), lost()], ['c', ''])
    pass(100)
    update(holding(a, 'had-all'), holding(c, 'empty'))
    pass(10)
    update(holding(a, 'had-all'))
  }
  t.deepEqual([missing(), lost()], ['', 'c'])
})

test('a store that is given up, or gone for too long, is so in the next incarnation as well', t => {
  const { roster, make, update, pass } = open()
  update(holding(a, 'had-all'), holding(b, 'ready'), holding(c, 'ready'))
  update(holding(a, 'had-all'))
  t.deepEqual(roster.age(() => false), { isChanged: false, nextMs: 60 })
  pass(60)
  t.deepEqual(roster.age(() => false), { isChanged: true, nextMs: 540 })
  roster.giveUp('b')
  t.deepEqual(roster.age(() => false), { isChanged: false, nextMs: Infinity })
  const next = make()
  next.load(roster.text())
  t.deepEqual([next.missing(0).length, next.lost(0).length], [0, 2])
  roster.learn(textWith(holding(b, 'ready', 9)), 'peer')
  t.is(roster.lost(0).length, 2, 'an operator has said so, whatever others knew')
})

test('a store is not lost while its node is there without the cache (SPEC R22)', t => {
  const without = new Map<string, string | null | undefined>()
  let nowMs = 0
  const roster = new Roster({
    self: a,
    clock: { monotonicMs: () => nowMs, wallMs: () => 0 },
    timing: { memoryLostAfterMs: 60, diskLostAfterMs: 600 },
    maxStores: 9,
    without: () => without
  })
  const missing = (): string[] => {
    roster.age(() => false)
    return roster.missing(0).map(({ node }) => node)
  }
  roster.update([holding(a, 'had-all'), holding(b, 'ready'), holding(c, 'ready')], 2)
  without.set('b', b.id).set('c', null).set('own', undefined).set('new', 'another')
  roster.update([holding(a, 'had-all')], 2)
  t.deepEqual(missing(), ['b', 'c', 'new'], 'new may have anything')
  nowMs += 100_000
  t.deepEqual(missing(), ['b', 'new'], 'c had it in memory')
  t.is(roster.giveUp('new').length, 1)
  without.delete('b')
  roster.update([holding(a, 'had-all')], 2)
  nowMs += 599
  roster.age(() => true)
  t.deepEqual(missing(), ['b'], 'it is away from now on')
  nowMs += 1
  roster.age(() => true)
  t.deepEqual(missing(), [])
})
