/** Argument checks that several field kinds share. */
import { isCount } from '../checks/decoded-values.js'
import { ValueError } from '../errors.js'
import { describe } from '../checks/plain.js'

/** @throws TypeError when it is not a number, ValueError when it is not finite */
export function numberOf (value: unknown, field: string): number {
  if (typeof value !== 'number') {
    throw new TypeError(`field ${field} needs a number, got ${describe(value)}`)
  }
  if (!Number.isFinite(value)) {
    throw new ValueError(`field ${field} cannot take ${value}; only finite numbers can be stored`)
  }
  return value === 0 ? 0 : value // -0 would read back as 0
}

/**
 * Copies the named optional integers from a raw operation to the validated one.
 * @throws TypeError if one is not a non-negative safe integer
 */
export function copyCounts<Name extends string, T extends object> (
  raw: { readonly [name: string]: unknown },
  names: readonly Name[],
  checked: T
): T & { [name in Name]?: number } {
  const to: { [name in Name]?: number } = checked
  for (const name of names) {
    const given = raw[name]
    if (given === undefined) continue
    if (!isCount(given)) {
      throw new TypeError(`${name} of an operation is invalid: ${describe(given)}`)
    }
    to[name] = given
  }
  return checked
}
