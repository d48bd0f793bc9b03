/** Renews docs/openapi.json: `node scripts/run.mjs tests/node/api/write-openapi.ts`. */
import { writeFileSync } from 'node:fs'
import { limits } from '../../../engine/limits.js'
import { openApiDocument } from '../../../node/api/openapi.js'

writeFileSync(
  new URL('../../../docs/openapi.json', import.meta.url),
  `${JSON.stringify(openApiDocument(limits), null, 2)}\n`
)
