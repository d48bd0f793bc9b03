/**
 * Pausing and resuming a consumer group, at an in-sync replica of each placement group (SPEC C30).
 */
import { asPartialFailure } from '../../engine/calls/all-of.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { MillpondError } from '../../engine/errors.js'
import type { ReadContext } from '../context.js'
import { listGroups } from './list-groups.js'

/**
 * @param options the timeout applies to each placement group
 * @returns whether the group exists. If it does not, nothing is changed
 * @throws the errors of RequestClient.askReplica. The call is safe to repeat
 */
export async function pauseGroup (
  context: ReadContext,
  change: { readonly consumerGroup: string, readonly isPaused: boolean, readonly version: number },
  options: CallOptions
): Promise<boolean> {
  const { router, requests } = context
  const all = await listGroups(context, options)
  if (!all.some(({ name }) => name === change.consumerGroup)) return false
  for (const group of router.topology.allGroups()) {
    const request = { cache: router.cache, shape: router.topology.shape, group, ...change }
    try {
      await requests.askReplica(router, group, 'pause', request, requests.begin(options))
    } catch (error) {
      if (group === 0 || !(error instanceof MillpondError)) throw error
      throw asPartialFailure(error, 'the call has taken effect in some shards')
    }
  }
  return true
}

/** @throws the errors of RequestClient.askReplica */
export async function pausedShardsOf (
  { router, requests }: ReadContext,
  consumerGroup: string,
  options: CallOptions
): Promise<number> {
  const { cache, topology } = router
  let shards = 0
  for (const group of topology.allGroups()) {
    const request = { cache, shape: topology.shape, group, consumerGroup }
    if (await requests.askReplica(router, group, 'paused', request, requests.begin(options))) {
      shards += topology.shardsOf(group).length
    }
  }
  return shards
}
