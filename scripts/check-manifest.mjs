/**
 * Runs before `npm publish`. The project has no public address yet, so package.json names none. A
 * registry resolves the links of the README against `repository`, and a version is published once.
 */
import { readFileSync } from 'node:fs'

const manifest = JSON.parse(readFileSync('package.json', 'utf8'))
const missing = ['repository', 'homepage', 'bugs'].filter(field =>
  !/^(?:git\+)?https:\/\/\S+$/.test(manifest[field]?.url ?? manifest[field] ?? '')
)
if (missing.length > 0) {
  console.error(`package.json has no https address in ${missing.join(', ')}: add them first`)
  process.exit(1)
}
