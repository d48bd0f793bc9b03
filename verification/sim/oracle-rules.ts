/**
 * The rules for calls of unknown outcome, which all oracles share.
 *
 * The reference model (oracle-registers.ts, oracle-fields.ts) keeps every operation, because a
 * later loss of disks can make an acknowledged write uncertain again. The simulation and the load
 * generators of the chaos suite use it. The oracle of the chaos suite's own load
 * (verification/chaos/oracle.ts) keeps a summary of each record instead, and also checks how stale
 * a read is in real time.
 */

/** What the error of a failed write proves. Unless nothing changed, it may still take effect. */
export function outcomeOfFailure (error: unknown): 'unchanged' | 'unknown' {
  return (error as { changed?: unknown }).changed === 'no' ? 'unchanged' : 'unknown'
}

/** The values that a counter may have: all certain increments, plus any of the uncertain ones. */
export class CounterRange {
  least = 0
  most = 0

  add (by: number, isCertain: boolean): void {
    if (isCertain || by < 0) this.least += by
    if (isCertain || by > 0) this.most += by
  }

  allows (value: number): boolean {
    return Number.isInteger(value) && value >= this.least && value <= this.most
  }
}
