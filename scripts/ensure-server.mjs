/**
 * Tests and benchmarks start real servers of their own. This makes sure that there is one to start:
 * nothing is skipped when there is none. `node scripts/ensure-server.mjs <name>` prints its path.
 */
import { spawnSync } from 'node:child_process'
import { accessSync, constants, existsSync, readdirSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { root } from './install.mjs'

/** Debian puts it into /usr/sbin, which an ordinary user's PATH does not contain. */
const EXTRA_DIRECTORIES = ['/usr/sbin', '/usr/local/sbin', '/usr/local/bin', '/opt/homebrew/bin']
const EXTENSION = process.platform === 'win32' ? '.exe' : ''
/** Debian's package of a program, where it has another name. */
const PACKAGES = {
  postgres: 'postgresql',
  promtool: 'prometheus',
  javac: 'openjdk-25-jdk-headless',
  mvn: 'maven'
}
/** Debian has a folder there for each version, and puts none of them on the PATH. */
const POSTGRES = '/usr/lib/postgresql'
/** By the name of the program. */
const ELSEWHERE = {
  'nats-server':
    'macOS: brew install nats-server; others: https://github.com/nats-io/nats-server/releases',
  'redis-server': 'macOS: brew install redis',
  postgres: 'macOS: brew install postgresql',
  promtool: 'macOS: brew install prometheus',
  chromium: 'macOS: brew install chromium',
  javac: 'macOS: brew install openjdk@25',
  mvn: 'macOS: brew install maven',
  tmux: 'macOS: brew install tmux',
  zsh: 'macOS has it',
  fish: 'macOS: brew install fish'
}

/** No distribution has these versions yet, so Go builds them, once. */
const NEW_NATS = {
  name: 'nats-server-2.15',
  program: 'nats-server',
  module: 'github.com/nats-io/nats-server/v2@v2.15.3'
}
const NATS_CLI = { name: 'nats', program: 'nats', module: 'github.com/nats-io/natscli/nats@v0.5.1' }

/** Debian has no Helm, and building it takes minutes. */
const HELM = { name: 'helm', spec: 'kubernetes-helm=4' }

function find (name) {
  const versions = existsSync(POSTGRES) ? readdirSync(POSTGRES) : []
  const extra = [...EXTRA_DIRECTORIES, ...versions.map(version => join(POSTGRES, version, 'bin'))]
  for (const directory of [...(process.env.PATH ?? '').split(delimiter), ...extra]) {
    if (directory === '') continue
    try {
      const path = join(directory, name)
      accessSync(path, constants.X_OK)
      return path
    } catch {
      // look in the next one
    }
  }
  return undefined
}

function install (name) {
  const apt = find('apt-get')
  if (apt === undefined || process.getuid?.() !== 0) return `${name} is not installed`
  console.log(`== ${name}: apt-get install ${name}`)
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' }
  for (
    const args of [['update', '-qq'], ['install', '-y', '-qq', '--no-install-recommends', name]]
  ) {
    // Two files of tests may install at once, and apt does not wait for its lock.
    const done = spawnSync('flock', [apt, apt, ...args], {
      env,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'pipe']
    })
    if (done.status !== 0) {
      console.error(`${done.stdout ?? ''}${done.stderr ?? ''}`)
      return `apt-get ${args[0]} failed`
    }
  }
  return `apt-get installed ${name}, but it is nowhere to be found`
}

function ensureBuilt ({ name, program, module }) {
  const GOBIN = join(root, 'node_modules', '.cache', module.replaceAll('/', '-'))
  const path = join(GOBIN, `${program}${EXTENSION}`)
  if (existsSync(path)) return path
  console.log(`== ${name}: go install ${module}`)
  const done = spawnSync('go', ['install', module], {
    env: { ...process.env, GOBIN },
    stdio: ['ignore', 'inherit', 'inherit']
  })
  if (done.status === 0) return path
  throw new Error(
    `${name} could not be built: ${
      done.error === undefined ? 'go install failed' : 'Go is not installed'
    }. ` +
      `Install Go, or put that version of ${program} into ${GOBIN}.`
  )
}

function ensureFromConda ({ name, spec }) {
  const prefix = join(root, 'node_modules', '.cache', name)
  const path = find(name + EXTENSION) ?? join(prefix, 'bin', name)
  if (existsSync(path)) return path
  console.log(`== ${name}: micromamba create ${spec}`)
  const done = spawnSync('micromamba', ['create', '-yq', '-p', prefix, '-c', 'conda-forge', spec], {
    stdio: ['ignore', 'inherit', 'inherit']
  })
  if (done.status === 0) return path
  throw new Error(`micromamba is missing, or could not install ${spec}. Put ${name} on the PATH.`)
}

/**
 * @returns {string} the path of the program
 * @throws an Error whose message is one line that says how to get it, when there is none to be had
 */
function ensureServer (name) {
  const built = [NEW_NATS, NATS_CLI].find(it => it.name === name)
  if (built !== undefined) return ensureBuilt(built)
  if (name === HELM.name) return ensureFromConda(HELM)
  let path = find(name + EXTENSION)
  if (path === undefined) {
    const debian = PACKAGES[name] ?? name
    const problem = install(debian)
    path = find(name + EXTENSION)
    if (path === undefined) {
      throw new Error(
        `${problem}: tests and benchmarks start servers of their own. Install it (Debian, ` +
          `Ubuntu: apt-get install ${debian}; ${ELSEWHERE[name]}) and put it on the PATH.`
      )
    }
  }
  return path
}

/** A PATH on which `nats-server` is that program, for processes that start it by its bare name. */
export function pathWithNatsServer (name = 'nats-server') {
  const directory = dirname(ensureServer(name))
  const path = process.env.PATH ?? ''
  return (name === NEW_NATS.name ? [directory, path] : [path, directory]).join(delimiter)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  try {
    console.log(ensureServer(process.argv[2] ?? 'nats-server'))
  } catch (error) {
    console.error(error.message)
    process.exitCode = 1
  }
}
