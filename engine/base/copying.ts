/**
 * Objects for the fields of a record that are as small as possible and cheap to freeze.
 *
 * V8 gives an object another hidden class when the object is frozen. Copies with the same fields
 * should get the same class, because that decides how fast records are read. `Object.assign({},
 * fields)` yields one class, but the object has slots for four fields, and a second object holds
 * the others. Filling the result of `objectWithCapacity` yields one class with exactly the slots
 * needed.
 *
 * V8 learns from the first few objects of a constructor how many slots to allocate. This works for
 * up to eight fields.
 */
const MAX_FIELDS = 8
/** More objects than V8 watches before it settles on a size. */
const WARMUP_OBJECTS = 16

type Fresh = new() => Record<string, unknown>

/** Constructors by the number of fields. Their objects are plain objects in every respect. */
const constructors: readonly Fresh[] = Array.from({ length: MAX_FIELDS + 1 }, (_, count) => {
  const Fresh = function () {} as unknown as Fresh
  Fresh.prototype = Object.prototype
  const names = Array.from({ length: count }, (_name, i) => `field${i}`)
  for (let round = 0; round < WARMUP_OBJECTS; round++) {
    const fresh = new Fresh()
    for (const name of names) fresh[name] = round
  }
  return Fresh
})

/** Returns an empty plain object with slots for `count` fields. */
export function objectWithCapacity (count: number): Record<string, unknown> {
  const Fresh = constructors[count]
  return Fresh === undefined ? {} : new Fresh()
}
