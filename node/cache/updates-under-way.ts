/** Calls that read or wait before they write. A close waits until they have written. */
export class UpdatesUnderWay {
  readonly #all = new Set<Promise<void>>()

  /** @returns what to call once it has made its write, or makes none */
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
