/**
 * Which tests each command runs, and what may run at the same time.
 *
 * Stages run one after the other. The runs of a stage are side by side, and all but the first have
 * the lowest priority. A run is `{ files, options, server }`: patterns in the compiled tree,
 * options of ava, and the name of its nats-server in ensure-server.mjs.
 */
import { matchesGlob } from 'node:path'

/** The folders that test the tools of verification instead of the product. */
const HARNESSES = '{bench,chaos,sim,tooling}'
const LONG = 'tests/**/*.long.js'
/** These call the library, and start no Millpond process. */
const LIBRARY = 'tests/{engine,node,pubsub,replication}/**/*.long.js'
/** Clusters of real processes under faults and load. A second one would be a fault of its own. */
const ALONE = ['tests/real/{scenarios,planted}.long.js', 'tests/chaos/**/*.long.js',
  'tests/storage/killed.long.js', 'tests/package/installed.long.js', 'tests/cli/chaos.long.js',
  'tests/examples/pipeline.long.js']
/** These have virtual time, so they can live on the processor time that others leave. */
const VIRTUAL = 'tests/{sim,fuzz}/**/*.long.js'
/** These use features that nats-server 2.9 lacks. */
const ONLY_NEW_SERVER = 'tests/**/*.nats215.long.js'
/** These depend on how the server behaves, so they run on both versions. */
const BOTH_SERVERS = ['tests/replication/{transport,messages}/**/*.long.js',
  'tests/replication/membership/presence-probe.long.js',
  'tests/replication/regions/gateway.long.js', 'tests/node/{nats,connection}.long.js',
  'tests/node/observe/health.long.js', 'tests/node/cache/fields-nats.long.js',
  'tests/node/tracing/over-nats.long.js', 'tests/{acceptance,cli,real}/**/*.long.js']

/** What CI has no time for: the longest files, and those that only show that a tool still runs. */
const NOT_IN_CI = ['tests/{bench,chaos}/**/*.long.js', 'tests/real/planted.long.js',
  'tests/sim/{many/run-mutants,run/outages,run/seeds}.long.js', 'tests/cli/{chaos,demo}.long.js',
  'tests/dashboard/browser.long.js', 'tests/examples/{into-databases,pipeline}.long.js',
  'tests/package/installed.long.js', 'tests/node/api/nats-command.long.js']
/** CI runs these on one version of the server only. */
const NOT_TWICE_IN_CI = ['tests/{acceptance,cli,real}/**']

/**
 * Several test processes leave V8's helper threads no processor, and most code runs too briefly to
 * pay for being optimized.
 */
const LOW_CPU_V8 = '--node-arguments=--invocation-count-for-turbofan=30000 ' +
  '--single-threaded-gc --min-semi-space-size=16'
/** Twice as many processes as CI has processors: many tests wait for timers or the disk. */
const SUITE_OPTIONS = ['--concurrency=4', LOW_CPU_V8]

const not = patterns => patterns.map(pattern => `!${pattern}`)

/** `npm test` */
export const QUICK_STAGES = [
  [{ files: ['tests/*/*.suite.js', `!tests/${HARNESSES}/*`], options: SUITE_OPTIONS }]
]

/** `npm run test:real`, or the part of it that CI runs. */
export function realStages (isCi) {
  const skipped = not([ONLY_NEW_SERVER, ...isCi ? NOT_IN_CI : []])
  const skippedOnNewServer = not(isCi ? [...NOT_IN_CI, ...NOT_TWICE_IN_CI] : [])
  // ava runs a file that is named in full even if a pattern excludes it.
  const alone = ALONE.filter(pattern =>
    !isCi || !NOT_IN_CI.some(each => matchesGlob(pattern, each))
  )
  const server = 'nats-server-2.15'
  return [
    [{ files: [`tests/${HARNESSES}/*.suite.js`], options: SUITE_OPTIONS }],
    [{ files: [LIBRARY, ...skipped], options: [LOW_CPU_V8] }],
    [{ files: [LONG, ...not([LIBRARY, ...ALONE, VIRTUAL]), ...skipped] }],
    [{ files: [ONLY_NEW_SERVER, ...BOTH_SERVERS, ...not(ALONE), ...skippedOnNewServer], server }],
    [
      { files: [...alone, ...skipped], options: ['--concurrency=1'] },
      { files: [VIRTUAL, ...skipped], options: [LOW_CPU_V8] }
    ],
    ...isCi ? [] : [[{ files: ALONE, options: ['--concurrency=1'], server }]]
  ]
}
