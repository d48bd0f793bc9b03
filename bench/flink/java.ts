/** Builds the Flink connector with Maven, and runs its Java programs and tests. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync, realpathSync } from 'node:fs'
import { basename, delimiter, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import { readVersion } from '../../node/observe/metrics.js'
import type { Place } from '../cluster.js'
import { ensureServer } from '../ensure-server.js'

export const FLINK_CLIENT = join(import.meta.dirname, '../../clients/flink')
/** For a program that runs too briefly for the second compiler, or shares the processors. */
export const LIGHT_JVM = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC']
const JVM = ['-Xmx2g', '-Dorg.slf4j.simpleLogger.defaultLogLevel=error',
  '-Dorg.slf4j.simpleLogger.log.millpond=warn']
const LAST_CHARACTERS = 30_000

export interface JavaBuild {
  /** The folder of `java` and `javac`. */
  readonly bin: string
  /** The jar that users install, the programs and tests, and Flink. */
  readonly classPath: string
}

/**
 * Builds a copy, so that several builds can run at once. A compiler warning fails it.
 * @param goals of Maven, to run first
 */
export async function buildFlinkClient (
  { folder }: Pick<Place, 'folder'>,
  goals: readonly string[] = []
): Promise<JavaBuild> {
  const cwd = join(folder, 'flink')
  cpSync(FLINK_CLIENT, cwd, { recursive: true, filter: path => basename(path) !== 'target' })
  const bin = dirname(realpathSync(ensureServer('javac')))
  const env = { ...process.env, JAVA_HOME: dirname(bin), MAVEN_OPTS: LIGHT_JVM.join(' ') }
  const args = ['--batch-mode', '--quiet', ...goals, 'package', 'dependency:build-classpath',
    '-Dmdep.outputFile=class-path', '-DexcludeGroupIds=io.nats,tools.jackson.core,org.bouncycastle']
  await promisify(execFile)(ensureServer('mvn'), args, { cwd, env }).catch((error: unknown) => {
    const { message, stdout = '' } = error as Error & { stdout?: string }
    throw new Error(`${message}\n${stdout}`, { cause: error })
  })
  const built = [`millpond-flink-${readVersion()}-all.jar`, 'test-classes']
    .map(name => join(cwd, 'target', name))
  return {
    bin,
    classPath: [...built, readFileSync(join(cwd, 'class-path'), 'utf8')].join(delimiter)
  }
}

/**
 * @param onLine gets each line of standard output. A string that it returns goes to standard input
 * @returns the end of all output
 * @throws an Error with that output if the program fails
 */
export async function runJava (
  { folder, teardown }: Place,
  { bin, classPath }: JavaBuild,
  args: readonly string[],
  onLine: (line: string) => unknown
): Promise<string> {
  const child = spawn(join(bin, 'java'), [...JVM, `-Djava.io.tmpdir=${folder}`, '--class-path',
    classPath, ...args])
  const [ended, kill] = [once(child, 'close'), (): boolean => child.kill('SIGKILL')]
  process.once('exit', kill)
  teardown(() => kill() && ended)
  let output = ''
  const keep = (text: string): void => void (output = (output + text).slice(-LAST_CHARACTERS))
  child.stderr.setEncoding('utf8').on('data', keep)
  child.stdin.on('error', () => {}) // its exit status tells more
  for await (const line of createInterface(child.stdout)) {
    const answer = await onLine(line)
    if (typeof answer === 'string') child.stdin.write(`${answer}\n`)
    else if (line !== '') keep(`${line}\n`)
  }
  const [status, signal] = await ended as [number | null, string | null]
  process.off('exit', kill)
  if (status !== 0) throw new Error(`java ended with ${status ?? signal}:\n${output}`)
  return output
}
