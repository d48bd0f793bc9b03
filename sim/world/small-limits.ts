/**
 * Limits that are small enough to be reached within seconds, which gives full buffers, compacted
 * stores, multi-part diffs and dropped resend batches. The relations between the limits are
 * validated as for the real ones.
 */
import { limits, limitsWith, type Limits } from '../../engine/limits.js'

const KIB = 1024
const SMALL: Limits = limitsWith({
  maxPendingEntries: 48,
  maxElementLength: 32,
  maxClaimsPerEntry: 8,
  maxSequencedBytes: KIB,
  maxDocumentBytes: 64 * KIB,
  retryMarginMs: 4000,
  minClaimsToCompact: 2,
  maxRowsPerSummary: 12,
  maxEntryBytes: 4 * KIB,
  maxDeltaBytes: 8 * KIB,
  maxBatchOverheadBytes: 2 * KIB,
  maxPartBytes: 16 * KIB,
  minMessageBytes: 8 * KIB,
  maxUpdateBytes: 512 * KIB,
  maxRecordBytes: 512 * KIB,
  maxWholeMessageBytes: 1536 * KIB,
  maxDiffReplyBytes: 4 * KIB,
  firstAnswerBytes: KIB,
  minAnswerBytes: 512,
  maxGapBufferBytes: 8 * KIB,
  maxItemsPerRequest: 3,
  maxShardsPerCollection: 3,
  maxCursorsPerCommit: 2,
  maxResendBatches: 4,
  maxResendBytes: 32 * KIB,
  maxWritesPerBatch: 8,
  maxTombstonesPerPage: 4,
  maxTombstonePagesPerStep: 2,
  maxCachedTombstonePages: 2,
  maxTombstonesPerReply: 6,
  maxAckWaiters: 64,
  maxSlotsPerChunk: 8,
  minHolesToPack: 2,
  maxStoredDeltas: 12,
  minStoredDeltaBytes: 2 * KIB,
  minGrowingTailBytes: 4 * KIB,
  maxSnapshotsPerFlush: 1,
  maxBlockBytes: 320,
  maxColdBlockBytes: 200,
  maxItemsPerStep: 1,
  maxKeysPerPage: 3,
  maxAskingConsumers: 1,
  maxStepsPerTurn: 16,
  maxFoldAheadBytes: 512,
  maxCommitBytes: KIB,
  maxShardsPerPoll: 3,
  maxShardsPerHint: 2,
  maxPollReplyBytes: 8 * KIB,
  largeRecordBytes: 200,
  maxKeysPerTable: 2,
  maxQueryBytes: 8 * KIB,
  maxKeysPerGet: 3,
  maxExpiredPerSweep: 4,
  maxExcerptItems: 12,
  maxBlockLooksPerPage: 8,
  minGuestBytes: 4 * KIB,
  maxColdDeltas: 8,
  maxCalmDeltas: 16,
  maxHydrations: 2,
  maxCheckedStoreBytes: KIB,
  minPressureBytes: 64 * KIB
})

const SHORT_VECTORS = { maxEndedIncarnations: 1, membersPerEra: 2, maxPromptDiffBytes: 8 * KIB }

/** Returns the limits that a plan asks for. */
export function limitsOf (which: 'usual' | 'small', hasShortVectors = false): Limits {
  const chosen = which === 'small' ? SMALL : limits
  return hasShortVectors ? limitsWith({ ...chosen, ...SHORT_VECTORS }) : chosen
}
