/** A process that compacts the store of its argument. */
import { limits } from '../../../../engine/limits.js'
import { compactStore } from '../../../../storage/stores/sqlite-tools.js'

compactStore(process.argv[2] ?? '', limits)
