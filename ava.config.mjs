/**
 * How tests run. Few files run at a time, so those that take longest begin first:
 * one that begins last would keep a processor waiting.
 */
import { existsSync } from 'node:fs'

/** `npm test` runs in a compiled copy of this tree. */
const isCompiled = existsSync(new URL('index.js', import.meta.url))

const LONGEST = ['tests/real/', 'tests/sim/run/seeds.', 'tests/package/', 'tests/node/',
  'tests/storage/', 'tests/replication/', 'tests/engine/', 'tests/pubsub/']

/** @param {string} file of the tests, compiled or not */
function rankOf (file) {
  const at = LONGEST.findIndex(path => file.includes(path))
  return at === -1 ? LONGEST.length : at
}

/**
 * @param {string} a
 * @param {string} b
 */
function inOrder (a, b) {
  return rankOf(a) - rankOf(b) || (a < b ? -1 : 1)
}

export default {
  ...isCompiled
    ? {
      files: ['tests/**/*.{suite,test,long}.js'],
      nodeArguments: ['--enable-source-maps']
    }
    : {
      files: ['tests/**/*.test.ts', 'tests/**/*.long.ts'],
      extensions: ['ts'],
      nodeArguments: [`--import=${import.meta.resolve('tsx')}`] // for commands in other directories
    },
  workerThreads: false,
  concurrency: 2,
  timeout: '2m',
  sortTestFiles: inOrder
}
