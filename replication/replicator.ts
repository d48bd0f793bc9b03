/**
 * Replication of one cache on one node. The Replicator creates the components and connects them.
 *
 *   LocalWrites --> ShardSet --(FlushSchedule)--> Outbox --> peers     Acks <-- Confirmations
 *                     ^  ^
 *                     |  +-- Inbox <-- DeltaFeed <-- peers' deltas
 *                     |        |
 *                     |        +-- missing batches --> RepairScheduler <-- groups that differ --+
 *                     |                                       |                                 |
 *                     +---- Exchange <------------------------+       MemberWatch <-- heartbeats
 *                              ^                                           |
 *                              +-- GroupMoves <-- HeldGroups <-- placement-+
 */
import { runAllSteps } from '../engine/async/concurrency.js'
import type { Topology } from '../engine/topology/topology.js'
import type { KnownByShard } from '../storage/residency.js'
import type { ShardSetListener } from '../storage/shard-set-context.js'
import type { ShardSet } from '../storage/shard-set.js'
import type { StoredSetting } from '../storage/store.js'
import type { Persister } from '../storage/write-behind.js'
import type { CacheContext } from './contexts.js'
import { AckGate, Acks, Confirmations, InSyncPeers, StoredConfirmations } from './deltas/acks.js'
import { FirstWrites, FlushSchedule, logAndPublish } from './deltas/flush.js'
import { DeltaFeed, Inbox } from './deltas/inbox.js'
import { Outbox } from './deltas/outbox.js'
import { CachePeers, NearReplicas } from './groups/cache-peers.js'
import { HeldGroups } from './groups/held-groups.js'
import { UNNAMED, type OwnStore } from './groups/roster-state.js'
import { Roster } from './groups/roster.js'
import { consumerGroupNames, ForcedResets } from './maintenance/consumer-groups.js'
import { Maintenance } from './maintenance/maintenance.js'
import type { CopySources } from './maintenance/scrub-comparison.js'
import type { Scrub } from './maintenance/scrub.js'
import type { CacheShape } from './membership/cache-config.js'
import { bytesOfStores, type CacheState } from './membership/heartbeat.js'
import { UndiscoveredPeers } from './membership/presence-probe.js'
import { RankHistory } from './membership/router.js'
import { Coverage, PeerClient } from './peers/peer-client.js'
import { OfferedShards, PeerServer } from './peers/peer-server.js'
import { Drain } from './rebalance/drain.js'
import { GroupMoves } from './rebalance/group-moves.js'
import { HandOver } from './rebalance/handover.js'
import { MemberWatch } from './rebalance/member-watch.js'
import { PresenceCheck } from './rebalance/presence-check.js'
import { CacheReadiness, RecoveredState } from './rebalance/recovered-state.js'
import { RosterWatch } from './rebalance/roster-watch.js'
import { Regions } from './regions/regions.js'
import { Exchange, RepairBackoff } from './repair/exchange.js'
import { CatchUp, DigestWatch, HeartbeatComparison, PeerOrder,
  RepairScheduler } from './repair/repair-scheduler.js'
import { Salvage } from './repair/salvage.js'
import { RepairCounters, SketchRoundTrips, type RepairStats } from './repair/sketch-round.js'
import { RecordTraces } from './transport/tracing.js'
import { LocalWrites } from './writes/local-writes.js'

/* How the heartbeats of a node describe one of its caches. */

interface CacheStateParts {
  readonly shape: CacheShape
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly outbox: Outbox
  readonly recovered: RecoveredState
  readonly roster: Roster
  readonly readiness: CacheReadiness
  readonly maintenance: Maintenance
  readonly regions: Regions | undefined
}

function cacheStateOf (
  { shape, shards, held, outbox, recovered, roster, readiness, maintenance, regions }:
    CacheStateParts,
  store: OwnStore,
  persister: Persister,
  drain: Drain
): CacheState {
  const without = recovered.isEmpty ? new Set<string>() : roster.awayAtLastEnd
  return {
    ...shape,
    store: { ...store },
    isStored: persister.unstoredBytes === 0,
    ...regions?.election.isStoreFailing === true && { isStoreFailing: true },
    keepsFetched: readiness.keepsFetched,
    ...maintenance.idleGroups.wish,
    ...without.size === 0 ? {} : { broughtWithout: bytesOfStores(without) },
    held: held.all.filter(group => !drain.gaveUp(group)).map(
      // A group that is being handed over reports no digest: peers would take an equal digest as a
      // confirmation from this replica.
      group => [group, outbox.sequence(group),
        held.isAboutToDrop(group) ? '' : shards.loggedRoot(group), shards.cursorRoot(group),
        held.phase(group) ?? 'syncing']
    )
  }
}

/* A store that an operator has declared lost for good. */

interface GivenUpStore {
  readonly id: string
  readonly node: string
}

/**
 * Stops the three components that may be waiting for a store from waiting for it.
 * @param named the id of the store, or the name of its node
 * @returns the stores that this node was waiting for. The scrub knows only node names
 */
function giveUp (
  named: string,
  [watch, probe, scrub]: readonly [RosterWatch, PresenceCheck, Scrub]
): GivenUpStore[] {
  const given = [...watch.giveUp(named), ...probe.giveUp(named)]
  const wasBlocked = scrub.giveUp(given[0]?.node ?? named)
  if (wasBlocked && given.length === 0) return [{ id: UNNAMED, node: named }]
  return given.map(({ id, node }) => ({ id, node }))
}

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
  readonly maintenance: Maintenance
  readonly regions: Regions | undefined
  readonly exchange: Pick<Exchange, 'progress' | 'transfers'>
  /** How many keys were read from this replica since the node started. Readers increment it. */
  keysRead = 0
  /** The incarnation of this node. */
  readonly incarnation: number
  readonly #counters: RepairCounters
  readonly #repairs: RepairScheduler
  readonly #store: OwnStore
  readonly #persister: Persister
  readonly #watch: RosterWatch
  readonly recovered: RecoveredState
  readonly #probe: PresenceCheck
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
  /** The number of running calls of acceptingDamage. */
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
        if (!outbox.isEmpty) flushes.soon() // a flush that failed half-way left deltas behind
      }
    }, context.metering?.of(context.cache).flush)
    const shards = this.shards = createShards({
      onPending: () => flushes.soon(),
      onLoss: shard => {
        const group = this.topology.groupOf(shard)
        acks.damaged(group, shard)
        digests.lost(group)
        recovered.lost(shard, child => this.shards.known(child))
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
    const blocksHandOver = (group: number): boolean => this.maintenance.scrub.blocksHandOver(group)
    const held = this.held = new HeldGroups(context, peers, roster, blocksHandOver)
    const firstWrites = new FirstWrites(context, held)
    const backoff = new RepairBackoff(context, shards)
    const offered = new OfferedShards(context.topology)
    const merging = { shards, held, stored, gaps: backoff, traces }
    const inbox = this.inbox = new Inbox(context, merging)
    const stores = { shards, persister, sources }
    const counters = this.#counters = new RepairCounters(context)
    const roundTrips = new SketchRoundTrips(context, { client, shards, held, counters })
    const roundParts = { client, roundTrips, counters }
    const exchange = new Exchange(context, {
      ...stores,
      ...roundParts,
      held,
      inbox,
      rest: backoff,
      named: offered
    })
    this.exchange = exchange
    const coverage = new Coverage(context, client, shards)
    const recovered = this.recovered = new RecoveredState(context, client, roundTrips)
    const readiness = this.readiness = new CacheReadiness(context, { held, recovered, persister })
    const digests = new DigestWatch()
    const near = new NearReplicas(context, peers)
    const repairing = { client, inbox, exchange, rest: backoff, digests, held, shards }
    const repairs = new RepairScheduler(context, {
      ...repairing,
      peerOrder: new PeerOrder(near, held)
    })
    this.#repairs = repairs
    const feed = this.#feed = new DeltaFeed(context, { peers, inbox, repairs })
    held.listen({
      taken: () => feed.groupTaken(),
      dropped: group => {
        shards.drop(group)
        acks.handedOver(group)
        digests.lost(group)
        inbox.forgetPlacementGroup(group)
        recovered.forget(group)
      },
      synced: group => {
        recovered.forget(group)
        readiness.fetched()
      }
    })
    const undiscovered = new UndiscoveredPeers(context, context.self.incarnation)
    const watch = this.#watch = new RosterWatch(context, {
      roster,
      held,
      peers,
      client,
      inSync,
      persister,
      onUpdate: () => acks.review(),
      keepsFetched: () => readiness.keepsFetched,
      onLoss: groups => this.#resets.afterLoss(groups),
      saveRoster
    })
    const probe = new PresenceCheck(context, { held, peers, roster, undiscovered, watch })
    this.#probe = probe
    const flush = (): void => this.flush()
    const handOver = new HandOver(context, { held, peers, coverage, watch, flush, blocksHandOver })
    const catchUp = new CatchUp(context, { peers, inbox, repairs, rest: backoff })
    const fetching = { shards, held, peers, near, exchange, catchUp }
    const syncParts = { handOver, recovered, probe, roster, watch }
    const moves = this.#moves = new GroupMoves(context, { ...fetching, ...syncParts })
    const compared = {
      shards,
      peers,
      held,
      inbox,
      outbox,
      acks,
      digests,
      named: offered,
      repairs,
      flushes
    }
    this.#members = new MemberWatch(context, {
      peers,
      held,
      moves,
      comparison: new HeartbeatComparison(compared),
      remembering: [repairs, backoff, digests, inbox, offered, acks],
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
      undiscovered,
      flush
    })
    this.peerServer = new PeerServer(context, {
      shards,
      outbox,
      held,
      roster,
      persister,
      named: offered,
      consumerGroups: () => consumerGroupNames({ shards, held }),
      salvages: shard => this.salvage.salvages(shard),
      scrub: request => this.maintenance.scrub.answer(request),
      written: () => watch.written(),
      fetch: (peer, group) => repairs.differing(peer, group, true),
      isFetching: peer => exchange.isTakingFrom(peer)
    })
    const maintenanceParts = {
      shards,
      held,
      peers,
      roster,
      coverage,
      persister,
      writes: this.writes
    }
    const regions = this.regions = context.regions &&
      new Regions(context, context.regions, maintenanceParts)
    this.maintenance = new Maintenance(context, { ...stores, ...maintenanceParts, client, regions })
    this.#resets = new ForcedResets(context, { ...maintenanceParts, client })
    this.#backupMark = parts.backupMark
    this.salvage = new Salvage(context, { ...stores, client, held, peers, roster, exchange })
    this.#closing = [this.writes, flushes, this.maintenance, this.#members, repairs, exchange,
      moves, acks, feed, stored, confirmations, undiscovered, watch, this.#drain, this.salvage,
      roundTrips, this.#resets]
  }

  /** Whether the time is agreed among several nodes, and not just this node's own clock. */
  get hasSharedTime (): boolean {
    return this.#time.isShared
  }

  /**
   * Restores the placement groups of which the store had data.
   * @param stored the state vector of each stored shard
   * @param damaged groups that have lost records, which the roster may not know yet
   */
  restore (stored: KnownByShard, damaged: readonly number[] = []): void {
    if (damaged.length > 0) this.#watch.damaged(damaged)
    // Include damaged groups with no data left: their owners learn of the damage from their
    // replicas.
    const groups = new Set(this.roster.damagedGroups)
    stored.forEach((known, shard) => {
      this.recovered.add(shard, known)
      groups.add(this.topology.groupOf(shard))
    })
    for (const group of groups) this.held.apply(group, 'restored')
    this.exchange.transfers.restore()
  }

  /**
   * Starts to take part in the cluster. Call it once the shards are loaded and peers are
   * discovered.
   */
  start (): void {
    this.ranks.start()
    this.#resets.afterRestore(this.#backupMark)
    this.readiness.loaded()
    this.#members.start()
  }

  /** Stops waiting for a store. See giveUp. */
  giveUpStore (offered: string): GivenUpStore[] {
    const given = giveUp(offered, [this.#watch, this.#probe, this.maintenance.scrub])
    this.#moves.step()
    return given
  }

  /**
   * Runs `work`. Meanwhile all damage in this store counts as a loss that an operator has accepted.
   */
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

  /** The groups that, in this incarnation, went on without a store that had held them. */
  get lostGroups (): number[] {
    return [...this.#watch.lostGroups].sort((a, b) => a - b)
  }

  /**
   * Another process has taken this node's name, so this one stops acting as a replica (SPEC R17).
   */
  onNameLost (): void {
    this.#confirmations.mute()
    this.#feed.renamed()
  }

  /** Recomputes placement after the weight, zone or host of this node has changed. */
  placeGroups (): void {
    this.#members.placeGroups()
  }

  /**
   * Hands the placement groups over. Call it once the weight of this node is 0.
   * @param expectsSuccessors see Drain.run
   * @returns the groups of which the other nodes may lack something
   */
  drain (timeoutMs: number, expectsSuccessors: boolean): Promise<number[]> {
    this.#members.placeGroups()
    return this.#drain.run(timeoutMs, expectsSuccessors)
  }

  /** The cache as this node's heartbeats describe it. */
  describe (): CacheState {
    return cacheStateOf(this, this.#store, this.#persister, this.#drain)
  }

  /** Anti-entropy statistics, for the status. */
  get repairStats (): RepairStats & { readonly waitingGroups: number } {
    return { ...this.#counters.stats, waitingGroups: this.#repairs.waitingGroups }
  }

  /** Queue sizes, for checks that the queues stay bounded and drain. */
  get queues () {
    const { outbox: { kept, isEmpty } } = this
    const { waiting: ackWaiters } = this.#acks
    return { keptBatches: kept.batches, keptBytes: kept.bytes, ackWaiters, unpublished: !isEmpty }
  }

  /** Logs and publishes everything buffered, without waiting for the flush interval. */
  flush (): void {
    this.flushes.now()
  }

  /** Publishes everything buffered, saves the roster and stops. The shards stay readable. */
  close (): void {
    if (this.#closed) return
    runAllSteps([() => this.flush(), () => this.#watch.flush(), () => this.abandon()])
  }

  /** Stops at once. Writes that wait for a flush are neither logged nor published. */
  abandon (): void {
    if (this.#closed) return
    this.#closed = true
    runAllSteps([this.regions, ...this.#closing].map(part => () => part?.close()))
  }
}

/* What the node that owns the store of a cache passes to its Replicator. */

interface ReplicatorParts {
  /** Saves the roster for the next incarnation of this node. @throws StoreError */
  readonly saveRoster: (text: string) => void
  readonly persister: Persister
  /** Creates the shards. They notify the listener of deltas and of writes that wait for a flush. */
  readonly createShards: (listener: Omit<ShardSetListener, 'onChange'>) => ShardSet
  readonly sources: CopySources
  /** The BACKUP setting of the store. */
  readonly backupMark: StoredSetting
}
