/**
 * Exchanges the placement groups that were cut off with each holder that was met again (SPEC R19).
 *
 * Among busy nodes a trip takes up to half a second, so a few holders are asked side by side. One
 * of them is fetched from first: the others have mostly the same, and need not send it then.
 * Repairs that run beside this may still fetch it from each of them (repair/repairs.ts).
 *
 *   first    roster -> fetch -> catch up
 *   others   roster ----------> fetch -> catch up
 */
import { everyStepAtOnce } from '../../engine/base/every-step.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { Limits } from '../../engine/limits.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { FetchAgain } from '../repair/catch-up.js'

export interface ReuniteParts {
  readonly held: Pick<HeldGroups, 'reunions' | 'contactLosses'>
  /** Whether the peer was heard, and this node is not closed. */
  readonly canAsk: (peer: string) => boolean
  /** @returns whether the peer has told it */
  readonly learnRoster: (peer: string) => Promise<boolean>
  /** @returns the groups that were fetched */
  readonly fetch: (peer: string, groups: readonly number[]) => Promise<number[]>
  /** @returns those that lack nothing which a holder published meanwhile */
  readonly whole: (
    fetched: readonly number[],
    contactLosses: number,
    fetchAgain: FetchAgain
  ) => Promise<Set<number>>
}

export async function reunite (parts: ReuniteParts, { maxPeersAtOnce }: Limits): Promise<void> {
  const { held, held: { reunions }, canAsk, learnRoster, fetch, whole } = parts
  for (const some of piecesOf([...reunions.apart()], maxPeersAtOnce)) {
    let first: Promise<unknown> | undefined
    await everyStepAtOnce(some.map(([peer, awaited]) => async () => {
      if (!canAsk(peer)) return
      if (reunions.needsRoster(peer, awaited) && await learnRoster(peer)) reunions.told(peer)
      if (first !== undefined) await first
      const groups = reunions.waitingFor(peer, awaited)
      if (!canAsk(peer) || groups.length === 0 || reunions.needsRoster(peer, groups)) return
      const { contactLosses } = held
      const fetched = fetch(peer, groups)
      first ??= fetched
      for (const group of await whole(await fetched, contactLosses, again => fetch(peer, again))) {
        reunions.exchanged(group, peer)
      }
    }))
  }
}
