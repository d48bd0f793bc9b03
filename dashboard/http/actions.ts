/** The actions, which need the admin token (SPEC W3). */
import type { IncomingMessage } from 'node:http'
import * as v from '../../engine/checks/schema.js'
import { limits } from '../../engine/limits.js'
import { readersOf } from '../readers.js'
import type { Monitor } from '../stats/monitor.js'
import { discardLetter, replayLetter } from '../records/letters.js'
import { RefusedRequest } from '../refusal.js'
import { cacheNamed, parsedJson } from './reads.js'

/** An action on the dashboard, for an audit log. It contains no record key. */
export interface DashboardAction {
  readonly action: 'pause' | 'resume' | 'preview' | 'reset' | 'replay' | 'discard'
  readonly cache: string
  readonly group: string
  /** The address of the viewer, or of the proxy in between. */
  readonly from: string | undefined
}

const ofGroup = { cache: v.string(), group: v.string() }
const PostedAction = v.variant('action', [
  v.object({ action: v.picklist(['pause', 'resume']), ...ofGroup }),
  v.object({
    action: v.picklist(['preview', 'reset']),
    ...ofGroup,
    to: v.union([v.picklist(['earliest', 'latest']), v.number()])
  }),
  v.object({
    action: v.picklist(['replay', 'discard']),
    ...ofGroup,
    letters: v.string(),
    key: v.string(),
    /** The version of the dead letter that the viewer has seen. */
    version: v.number()
  })
])
type PostedAction = v.InferOutput<typeof PostedAction>

/** @throws RefusedRequest */
export async function readAction (request: IncomingMessage): Promise<PostedAction> {
  // Node.js reads no more of a body than this header says.
  if (!(Number(request.headers['content-length']) <= limits.maxDashboardBodyBytes)) {
    throw new RefusedRequest(
      413,
      `give a content-length of ${limits.maxDashboardBodyBytes} at most`
    )
  }
  const parts: Buffer[] = []
  for await (const part of request) parts.push(part as Buffer)
  const parsed = v.safeParse(PostedAction, parsedJson(Buffer.concat(parts).toString(), 'the body'))
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  throw new RefusedRequest(400, `${v.getDotPath(issue) ?? 'the body'} must be ${issue.expected}`)
}

/**
 * An action continues if its viewer disconnects, because half a reset is worse than a whole one.
 */
export async function act (monitor: Monitor, posted: PostedAction): Promise<object> {
  const { group } = posted
  const cache = cacheNamed(monitor, posted.cache)
  if ('key' in posted) {
    const letters = cacheNamed(monitor, posted.letters)
    if (posted.action === 'replay') return await replayLetter(cache, letters, posted)
    await discardLetter(letters, posted)
    return { outcome: 'discarded' }
  }
  if ('to' in posted && posted.action === 'preview') {
    return { lag: await cache.resetGroup(group, posted.to, { preview: true }) }
  }
  const unknown = new RefusedRequest(404, `${group} has no committed cursors in ${cache.name}`)
  if ('to' in posted) {
    // A reset would create the group, which holds back deletes for days.
    if (!(await cache.consumerGroups()).some(({ name }) => name === group)) throw unknown
    const lag = await cache.resetGroup(group, posted.to)
    monitor.groupChanged(cache.name, group, { lag })
    return { lag }
  }
  const isPause = posted.action === 'pause'
  if (!await cache[isPause ? 'pauseGroup' : 'resumeGroup'](group)) throw unknown
  const pausedShards = isPause ? readersOf(cache).router.shape.shards : 0
  monitor.groupChanged(cache.name, group, { pausedShards })
  return { pausedShards }
}
