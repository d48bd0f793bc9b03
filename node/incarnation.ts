import type { Ports } from '../engine/ports.js'

/** Draws the id of an incarnation of a node, client or log: 32 random bits, and never 0. */
export function drawIncarnation (ports: Ports): number {
  return ports.random.uint32() || 1
}
