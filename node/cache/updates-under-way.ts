/**
 * UnsentCalls tracks calls that read or wait before they write, so that closing can wait for their
 * writes.
 */
export class UnsentCalls {
  readonly #all = new Set<Promise<void>>()

  /** @returns a function to call once the write is sent, or there will be none */
  begin (): () => void {
    let end = (): void => {}
    const call = new Promise<void>(resolve => {
      end = resolve
    }).then(() => {
      this.#all.delete(call)
    })
    this.#all.add(call)
    return end
  }

  async ended (): Promise<void> {
    await Promise.all(this.#all)
  }
}
