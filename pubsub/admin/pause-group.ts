/** Pauses or resumes a consumer group, at a proven holder of each placement group (SPEC C30). */
import { besides } from '../../engine/calls/all-of.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { MillpondError } from '../../engine/errors.js'
import type { ReadContext } from '../context.js'
import { listGroups } from './list-groups.js'

/**
 * @param options the time is for each placement group
 * @returns whether there is such a group; where there is none, nothing is changed
 * @throws as RequestClient.askHolder: the call may be repeated
 */
export async function pauseGroup (
  context: ReadContext,
  wish: { readonly consumerGroup: string, readonly isPaused: boolean, readonly version: number },
  options: CallOptions
): Promise<boolean> {
  const { router, requests } = context
  const all = await listGroups(context, options)
  if (!all.some(({ name }) => name === wish.consumerGroup)) return false
  for (const group of router.topology.allGroups()) {
    const request = { cache: router.cache, shape: router.topology.shape, group, ...wish }
    try {
      await requests.askHolder(router, group, 'pause', request, requests.begin(options))
    } catch (error) {
      if (group === 0 || !(error instanceof MillpondError)) throw error
      throw besides(error, 'the call has taken effect in some shards')
    }
  }
  return true
}

/** @throws as RequestClient.askHolder */
export async function pausedShardsOf (
  { router, requests }: ReadContext,
  consumerGroup: string,
  options: CallOptions
): Promise<number> {
  const { cache, topology } = router
  let shards = 0
  for (const group of topology.allGroups()) {
    const request = { cache, shape: topology.shape, group, consumerGroup }
    if (await requests.askHolder(router, group, 'paused', request, requests.begin(options))) {
      shards += topology.shardsOf(group).length
    }
  }
  return shards
}
