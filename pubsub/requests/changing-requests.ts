/** A request that got no answer may have been carried out. Its error says whether that matters. */
import type { ReadRequest } from './request-protocol.js'

/** Whether a request changes something at the node that is asked. */
export const CHANGES: { readonly [op in ReadRequest['op']]: boolean } = {
  get: false,
  poll: false,
  seek: false,
  lag: false,
  members: false,
  starts: false,
  beginning: true,
  pause: true,
  paused: false,
  ends: false,
  getAfter: false,
  digests: false,
  cursors: false,
  commit: true,
  alive: true,
  beat: true,
  groups: false,
  export: false,
  standing: false,
  import: true,
  scan: false,
  find: false,
  held: false,
  heat: false,
  writers: false,
  forget: true,
  place: true,
  outlook: false,
  split: true,
  merge: true,
  replicas: true,
  status: false
}
