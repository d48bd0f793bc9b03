/**
 * Temporarily replaces methods of classes. Mutants are planted this way, and checkers use it to
 * observe what the product does not expose.
 *
 * Patches of one method are stacked, and each can be undone at any time, because two worlds that
 * run at once may end in any order.
 */

export type Undo = () => void

type Make = (method: unknown) => unknown
interface Layers {
  readonly original: unknown
  makes: readonly Make[]
}

const LAYERS = new WeakMap<object, Map<PropertyKey, Layers>>()

/** Replaces a method of a class by the one that `make` returns; `make` may be called again. */
export function patch<T extends object, K extends keyof T> (
  prototype: T,
  name: K,
  make: (original: T[K]) => T[K]
): Undo {
  const methods = LAYERS.get(prototype) ?? new Map<PropertyKey, Layers>()
  LAYERS.set(prototype, methods)
  const layers = methods.get(name) ?? { original: prototype[name], makes: [] }
  methods.set(name, layers)
  // Wrapped, so that the same function given twice is two layers.
  const layer: Make = method => make(method as T[K])
  const use = (makes: readonly Make[]): void => {
    layers.makes = makes
    prototype[name] = makes.reduce((method, top) => top(method), layers.original) as T[K]
  }
  use([...layers.makes, layer])
  return () => use(layers.makes.filter(other => other !== layer))
}

/*
 * A mutant is a bug that the product could have, planted for the duration of a run. A simulation
 * that misses the planted bug would miss the real one too.
 *
 * Mutants replace public methods of product classes, or the answers of ports. The product has no
 * switches for them.
 */

export interface Mutant {
  readonly name: string
  /** What the product does wrong with this mutant, in a few words. */
  readonly breaks: string
  /** The simulation must find the mutant within this many seeds. */
  readonly seeds: number
  /**
   * The first seed to try, which is the one that last found the mutant. A change in the order of
   * messages changes which seeds find it, so the following seeds are tried as well. Default: 1.
   */
  readonly from?: number
  /** Plants the bug. A mutant that keeps state starts with empty state each time. */
  readonly plant: () => Undo
}

export function undoAll (...undos: readonly Undo[]): Undo {
  return () => {
    for (const undo of undos) undo()
  }
}
