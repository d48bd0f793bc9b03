/**
 * One cache on one node: makes the parts of replication and wires them.
 *
 *   LocalWrites --> ShardSet --(FlushSchedule)--> Outbox --> peers     Acks <-- Confirmations
 *                     ^  ^
 *                     |  +-- Inbox <-- DeltaFeed <-- peers' deltas
 *                     |        |
 *                     |        +-- batches that are missing --> Repairs <-- groups that differ --+
 *                     |                                           |                              |
 *                     +---- Exchange <----------------------------+    MemberWatch <-- heartbeats
 *                              ^                                           |
 *                              +-- GroupMoves <-- HeldGroups <-- placement-+
 */
import { everyStep } from '../engine/base/every-step.js'
import type { Topology } from '../engine/topology/topology.js'
import type { ShardSet } from '../storage/shard-set.js'
import type { ReplicatorParts } from './replicator-parts.js'
import type { Persister } from '../storage/write-behind/persister.js'
import { cacheStateOf } from './cache-state.js'
import type { CacheContext } from './contexts.js'
import { AckGate } from './deltas/ack-gate.js'
import { Acks } from './deltas/acks.js'
import { StoredConfirmations } from './deltas/stored-confirmations.js'
import { Confirmations } from './deltas/confirmations.js'
import { DeltaFeed } from './deltas/delta-feed.js'
import { FirstWrites } from './deltas/first-writes.js'
import { FlushSchedule } from './deltas/flush-schedule.js'
import { InSyncPeers } from './deltas/in-sync-peers.js'
import { Inbox } from './deltas/inbox.js'
import { logAndPublish } from './deltas/log-and-publish.js'
import { Outbox } from './deltas/outbox.js'
import { CachePeers } from './groups/cache-peers.js'
import { Drain } from './moves/drain.js'
import { GroupMoves } from './moves/group-moves.js'
import { HandOver } from './moves/hand-over.js'
import { HeldGroups } from './groups/held-groups.js'
import { NearHolders } from './groups/near-holders.js'
import type { OwnStore } from './roster/node-stores.js'
import { giveUp, type GivenUpStore } from './give-up.js'
import { Roster } from './roster/roster.js'
import { RosterWatch } from './moves/roster-watch.js'
import { MemberWatch } from './moves/member-watch.js'
import type { CacheShape } from './membership/cache-shape.js'
import type { KnownByShard } from '../storage/residency/residency.js'
import type { CacheState } from './membership/heartbeat.js'
import { Strangers } from './membership/strangers.js'
import { Brought } from './moves/brought.js'
import { BeatComparison } from './repair/beat-comparison.js'
import { CacheReadiness } from './moves/cache-readiness.js'
import { RollCall } from './moves/roll-call.js'
import { CatchUp } from './repair/catch-up.js'
import { Coverage } from './peers/coverage.js'
import { DigestWatch } from './repair/digest-watch.js'
import { Exchange } from './repair/exchange.js'
import { NamedShards } from './peers/named-shards.js'
import { PeerClient } from './peers/peer-client.js'
import { PeerServer } from './peers/peer-server.js'
import { RepairTurns } from './peers/repair-turns.js'
import { Regions } from './regions/regions.js'
import { Repairs } from './repair/repairs.js'
import { RankHistory } from './membership/rank-history.js'
import { RepairRest } from './repair/repair-rest.js'
import { Salvage } from './repair/salvage.js'
import { SketchTrips } from './rounds/sketch-trips.js'
import { RepairTally, type RepairFigures } from './rounds/repair-tally.js'
import { RecordTraces } from './tracing/record-traces.js'
import { consumerGroupNames, ForcedResets } from './upkeep/forced-resets.js'
import { Upkeep } from './upkeep/upkeep.js'
import { LocalWrites } from './writes/local-writes.js'

export class Replicator {
  readonly cache: string
  readonly shape: CacheShape
  readonly topology: Topology
  readonly shards: ShardSet
  readonly roster: Roster
  readonly ranks: RankHistory
  readonly held: HeldGroups
  readonly readiness: CacheReadiness
  readonly writes: LocalWrites
  readonly outbox: Outbox
  readonly inbox: Inbox
  readonly traces: RecordTraces
  readonly peerServer: PeerServer
  readonly salvage: Salvage
  readonly upkeep: Upkeep
  readonly regions: Regions | undefined
  readonly exchange: Pick<Exchange, 'progress' | 'transfers'>
  /** How many keys were read from this replica since the node started. Readers count them. */
  keysRead = 0
  /** Of this node. */
  readonly incarnation: number
  readonly #tally: RepairTally
  readonly #repairs: Repairs
  readonly #store: OwnStore
  readonly #persister: Persister
  readonly #watch: RosterWatch
  readonly brought: Brought
  readonly #rollCall: RollCall
  readonly #acks: Acks
  readonly #confirmations: Confirmations
  readonly #feed: DeltaFeed
  readonly #time: CacheContext['membership']['time']
  readonly flushes: FlushSchedule
  readonly #members: MemberWatch
  readonly #moves: GroupMoves
  readonly #drain: Drain
  readonly #resets: ForcedResets
  readonly #backupMark: ReplicatorParts['backupMark']
  /** Everything else that stops with the replicator. */
  readonly #closing: ReadonlyArray<{ close(): void }>
  /** Calls of acceptingDamage that are under way. */
  #acceptsDamage = 0
  #closed = false

  constructor (context: CacheContext, parts: ReplicatorParts) {
    const { persister, createShards, saveRoster, sources } = parts
    this.cache = context.cache
    this.incarnation = context.self.incarnation
    this.shape = context.shape
    this.topology = context.topology
    this.#time = context.membership.time
    this.#store = context.store
    this.#persister = persister
    this.ranks = new RankHistory(context)
    const peers = new CachePeers(context)
    const roster = this.roster = new Roster({
      migrated: context.migrated?.groups,
      self: { ...context.store, node: context.self.id },
      clock: context.ports.clock,
      timing: context.timing,
      maxStores: context.limits.maxRosterStores,
      without: () => peers.without()
    })
    const client = new PeerClient(context)
    const outbox = this.outbox = new Outbox(context, peers)
    const inSync = new InSyncPeers(context, peers, outbox)
    const remembered = (): Promise<void> | undefined => watch.remembered.waiting
    const gate = new AckGate(context, () => this.held)
    const acks = this.#acks = new Acks(context, { peers: inSync, gate, persister, remembered })
    const confirmations = this.#confirmations = new Confirmations(context, acks)
    const stored = new StoredConfirmations(context, persister, confirmations)
    const traces = this.traces = new RecordTraces(context.limits)
    const flushes = this.flushes = new FlushSchedule(context, isOver => {
      try {
        return logAndPublish({ shards, outbox, acks }, isOver)
      } finally {
        traces.flushed(shards)
        if (!outbox.isEmpty) flushes.soon() // left over where a flush failed half-way
      }
    }, context.metering?.of(context.cache).flush)
    const shards = this.shards = createShards({
      onPending: () => flushes.soon(),
      onLoss: shard => {
        const group = this.topology.groupOf(shard)
        acks.damaged(group, shard)
        digests.lost(group)
        brought.lost(shard, heir => this.shards.known(heir))
        inbox.forgetPlacementGroup(group)
        held.damaged(group)
        watch.damaged([group])
        if (this.#acceptsDamage > 0) roster.acceptOwnDamage()
        moves.step()
      },
      onDelta: (shard, delta) => {
        outbox.addDelta(shard, delta, traces.logged(shard, delta))
        firstWrites.logged(shard)
        if (!flushes.running) flushes.soon()
      }
    })
    const keepsBack = (group: number): boolean => this.upkeep.scrub.keepsBack(group)
    const held = this.held = new HeldGroups(context, peers, roster, keepsBack)
    const firstWrites = new FirstWrites(context, held)
    const rest = new RepairRest(context, shards)
    const named = new NamedShards(context.topology)
    const merging = { shards, held, stored, gaps: rest, traces }
    const inbox = this.inbox = new Inbox(context, merging)
    const stores = { shards, persister, sources }
    const tally = this.#tally = new RepairTally(context)
    const trips = new SketchTrips(context, { client, shards, held, tally })
    const asking = { client, trips, tally }
    const exchange = new Exchange(context, { ...stores, ...asking, held, inbox, rest, named })
    this.exchange = exchange
    const coverage = new Coverage(context, client, shards)
    const brought = this.brought = new Brought(context, client, trips)
    const readiness = this.readiness = new CacheReadiness(context, { held, brought, persister })
    const digests = new DigestWatch()
    const near = new NearHolders(context, peers)
    const repairing = { client, inbox, exchange, rest, digests, held, shards }
    const repairs = new Repairs(context, { ...repairing, turns: new RepairTurns(near, held) })
    this.#repairs = repairs
    const feed = this.#feed = new DeltaFeed(context, { peers, inbox, repairs })
    held.listen({
      taken: () => feed.groupTaken(),
      dropped: group => {
        shards.drop(group)
        acks.handedOver(group)
        digests.lost(group)
        inbox.forgetPlacementGroup(group)
        brought.forget(group)
      },
      proven: group => {
        brought.forget(group)
        readiness.fetched()
      }
    })
    const strangers = new Strangers(context, context.self.incarnation)
    const watch = this.#watch = new RosterWatch(context, {
      roster,
      held,
      peers,
      client,
      inSync,
      persister,
      onLook: () => acks.review(),
      keepsFetched: () => readiness.keepsFetched,
      onLoss: groups => this.#resets.afterLoss(groups),
      saveRoster
    })
    const rollCall = new RollCall(context, { held, peers, roster, strangers, watch })
    this.#rollCall = rollCall
    const flush = (): void => this.flush()
    const handOver = new HandOver(context, { held, peers, coverage, watch, flush, keepsBack })
    const catchUp = new CatchUp(context, { peers, inbox, repairs, rest })
    const fetching = { shards, held, peers, near, exchange, catchUp }
    const proving = { handOver, brought, rollCall, roster, watch }
    const moves = this.#moves = new GroupMoves(context, { ...fetching, ...proving })
    const compared = { shards, peers, held, inbox, outbox, acks, digests, named, repairs, flushes }
    this.#members = new MemberWatch(context, {
      peers,
      held,
      moves,
      comparison: new BeatComparison(compared),
      remembering: [repairs, rest, digests, inbox, named, acks],
      watch,
      flush
    })
    const local = { shards, held, outbox, acks, gate, inSync, flushes, persister, traces }
    this.writes = new LocalWrites(context, { ...local, remembered: watch.remembered })
    this.#drain = new Drain(context, {
      held,
      handOver,
      moves,
      writes: this.writes,
      confirmations,
      peers,
      roster,
      strangers,
      flush
    })
    this.peerServer = new PeerServer(context, {
      shards,
      outbox,
      held,
      roster,
      persister,
      named,
      consumerGroups: () => consumerGroupNames({ shards, held }),
      salvages: shard => this.salvage.salvages(shard),
      scrub: question => this.upkeep.scrub.answer(question),
      written: () => watch.written(),
      fetch: (peer, group) => repairs.differing(peer, group, true),
      isFetching: peer => exchange.isTakingFrom(peer)
    })
    const keeping = { shards, held, peers, roster, coverage, persister, writes: this.writes }
    const regions = this.regions = context.regions && new Regions(context, context.regions, keeping)
    this.upkeep = new Upkeep(context, { ...stores, ...keeping, client, regions })
    this.#resets = new ForcedResets(context, { ...keeping, client })
    this.#backupMark = parts.backupMark
    this.salvage = new Salvage(context, { ...stores, client, held, peers, roster, exchange })
    this.#closing = [this.writes, flushes, this.upkeep, this.#members, repairs, exchange, moves,
      acks, feed, stored, confirmations, strangers, watch, this.#drain, this.salvage, trips,
      this.#resets]
  }

  /** Whether the time is that of several nodes, and not of this one's own clock. */
  get hasSharedTime (): boolean {
    return this.#time.isShared
  }

  /**
   * Takes back the placement groups of which the store had something.
   * @param stored by shard, the entries that it had
   * @param damaged the groups of which it has lost records that the roster may not know of
   */
  restore (stored: KnownByShard, damaged: readonly number[] = []): void {
    if (damaged.length > 0) this.#watch.damaged(damaged)
    // Also those of which nothing is left: their owners learn of the damage from their holders.
    const groups = new Set(this.roster.damagedGroups)
    stored.forEach((known, shard) => {
      this.brought.add(shard, known)
      groups.add(this.topology.groupOf(shard))
    })
    for (const group of groups) this.held.tell(group, 'restored')
    this.exchange.transfers.restore()
  }

  /** Takes its place in the cluster: call it when the shards are loaded and members were heard. */
  start (): void {
    this.ranks.start()
    this.#resets.afterRestore(this.#backupMark)
    this.readiness.loaded()
    this.#members.start()
  }

  /** As giveUp. */
  giveUpStore (named: string): GivenUpStore[] {
    const given = giveUp(named, [this.#watch, this.#rollCall, this.upkeep.scrub])
    this.#moves.step()
    return given
  }

  /** While the work runs, an operator accepts the loss of all that is damaged in this store. */
  async acceptingDamage<T> (work: () => Promise<T>): Promise<T> {
    this.#acceptsDamage++
    try {
      this.roster.acceptOwnDamage()
      this.#moves.step()
      return await work()
    } finally {
      this.#acceptsDamage--
    }
  }

  /** The groups that began without a store that had held them, in this life of the node. */
  get lostGroups (): number[] {
    return [...this.#watch.lostGroups].sort((a, b) => a - b)
  }

  /** Another process has the name of this one, which counts as a replica no more (SPEC R17). */
  gaveWay (): void {
    this.#confirmations.mute()
    this.#feed.renamed()
  }

  /** The weight, zone or host of this node has changed. */
  placeGroups (): void {
    this.#members.placeGroups()
  }

  /**
   * Hands the placement groups over, once the weight of this node is 0.
   * @param waitsForTakers as in Drain.run
   * @returns the groups that the others may not have all of
   */
  drain (timeoutMs: number, waitsForTakers: boolean): Promise<number[]> {
    this.#members.placeGroups()
    return this.#drain.run(timeoutMs, waitsForTakers)
  }

  /** The cache as this node's heartbeats describe it. */
  describe (): CacheState {
    return cacheStateOf(this, this.#store, this.#persister, this.#drain)
  }

  /** The figures of anti-entropy, for the status. */
  get repairFigures (): RepairFigures & { readonly waitingGroups: number } {
    return { ...this.#tally.figures, waitingGroups: this.#repairs.waitingGroups }
  }

  /** How full the queues are, for checks that they stay within bounds and run empty. */
  get queues () {
    const { outbox: { kept, isEmpty } } = this
    const { waiting: ackWaiters } = this.#acks
    return { keptBatches: kept.batches, keptBytes: kept.bytes, ackWaiters, unpublished: !isEmpty }
  }

  /** Logs and publishes everything buffered, without waiting for the flush interval. */
  flush (): void {
    this.flushes.now()
  }

  /** Publishes everything buffered, writes the roster down and stops. The shards stay readable. */
  close (): void {
    if (this.#closed) return
    everyStep([() => this.flush(), () => this.#watch.flush(), () => this.abandon()])
  }

  /** Stops at once: what waits for a flush is neither logged nor published. */
  abandon (): void {
    if (this.#closed) return
    this.#closed = true
    everyStep([this.regions, ...this.#closing].map(part => () => part?.close()))
  }
}
