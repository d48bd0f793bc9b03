/**
 * Copies of the fields of a record: of the smallest size, and cheap to freeze.
 *
 * V8 gives an object another hidden class when the object is frozen. Copies of equal fields should
 * get the same class, because that decides how fast records are read:
 *
 *   Object.assign({}, fields)   one class; the object has room for four fields, and a second
 *                               object holds the others
 *   roomFor(count), then filled one class, and room for exactly the fields there are
 *
 * V8 learns from the first few objects of a constructor how much room its objects need. It does not
 * reckon with more than eight fields.
 */
const MAX_FIELDS = 8
/** More objects than V8 watches before it settles on a size. */
const LESSONS = 16

type Fresh = new() => Record<string, unknown>

/** Constructors by the number of fields. Their objects are plain objects in every respect. */
const constructors: readonly Fresh[] = Array.from({ length: MAX_FIELDS + 1 }, (_, count) => {
  const Fresh = function () {} as unknown as Fresh
  Fresh.prototype = Object.prototype
  const names = Array.from({ length: count }, (_name, i) => `field${i}`)
  for (let lesson = 0; lesson < LESSONS; lesson++) {
    const fresh = new Fresh()
    for (const name of names) fresh[name] = lesson
  }
  return Fresh
})

/** A plain object without fields, which has room for so many. */
export function roomFor (count: number): Record<string, unknown> {
  const Fresh = constructors[count]
  return Fresh === undefined ? {} : new Fresh()
}
