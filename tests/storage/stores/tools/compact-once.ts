/** A process that compacts the store of its argument. */
import { limits } from '../../../../engine/limits.js'
import { compactStore } from '../../../../storage/stores/tools/compact.js'

compactStore(process.argv[2] ?? '', limits)
