/** Prints whether prom-client is loaded: after the imports of the package, and after its use. */
import { createRequire } from 'node:module'
import { connectorMetrics } from '../../../connectors/index.js'
import { createMetrics } from '../../../index.js'

const { cache } = createRequire(import.meta.url)
const isLoaded = (): boolean => Object.keys(cache).some(path => path.includes('prom-client'))
process.stdout.write(`${isLoaded()}\n`)
createMetrics()
process.stdout.write(`${isLoaded()}\n`)
await connectorMetrics({})
