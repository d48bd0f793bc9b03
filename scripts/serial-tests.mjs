/**
 * Imported by a suite, so that its tests run one after the other. ava's own `--serial` would also
 * run the suites one after the other. Like ava.mjs, this reaches into the pinned version of ava.
 */
import { createRequire } from 'node:module'

// Not an import: ava does not export the file, and a top-level await would come too late.
const require = createRequire(import.meta.resolve('ava'))
const { default: Runner } = require('../lib/runner.js')

const { start } = Runner.prototype
Runner.prototype.start = function () {
  this.serial = true
  return start.call(this)
}
