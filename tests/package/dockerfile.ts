/**
 * Runs the steps of the Dockerfile without an engine: a directory stands for the home of the user
 * `node`, and this Node for the base image. This shows nothing of the base
 * image, of owners and users, of volumes, or of a node that is process 1.
 */
import { copyFileSync, existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { outputOfProgram, usersEnv } from './programs.js'

const HOME = '/home/node'

export interface StandInImage {
  readonly user: string
  readonly cwd: string
  readonly env: NodeJS.ProcessEnv
  readonly entrypoint: readonly string[]
  readonly cmd: readonly string[]
  readonly volume: string
}

/** @param context the directory that COPY reads. @throws on a step that fails, or is not known */
export function runDockerSteps (dockerfile: string, context: string, home: string): StandInImage {
  mkdirSync(home)
  const env: NodeJS.ProcessEnv = { ...usersEnv, npm_config_prefer_offline: 'true' }
  const image = {
    user: '',
    cwd: '',
    env,
    entrypoint: [] as string[],
    cmd: [] as string[],
    volume: ''
  }
  const steps: Record<string, (text: string) => unknown> = {
    FROM (text) {
      if (!text.startsWith('node:')) throw new Error(`no stand-in for the image ${text}`)
    },
    USER: text => image.user = text,
    WORKDIR: text => image.cwd = text,
    COPY (text) {
      const [from = '', to = ''] = text.split(' ').filter(word => !word.startsWith('--'))
      const pattern = new RegExp(`^${from.replaceAll('.', '\\.').replaceAll('*', '.*')}$`)
      const [found, ...more] = readdirSync(context).filter(name => pattern.test(name))
      if (found === undefined || more.length > 0) throw new Error(`${from} is not one file`)
      copyFileSync(join(context, found), join(image.cwd, to))
    },
    RUN: text => outputOfProgram(['sh', '-c', text], image.cwd, env),
    ENV (text) {
      const [, name = '', value = ''] = /^(\w+)=(\S*)$/.exec(text) ?? []
      env[name] = value.replaceAll(/\$(\w+)/g, (_, other: string) => env[other] ?? '')
    },
    VOLUME (text) {
      if (!existsSync(text)) throw new Error(`an engine would make ${text}, as a folder of root`)
      image.volume = text
    },
    ENTRYPOINT: text => image.entrypoint = JSON.parse(text) as string[],
    CMD: text => image.cmd = JSON.parse(text) as string[]
  }
  for (const line of dockerfile.replaceAll('\\\n', '').split('\n')) {
    if (line === '' || line.startsWith('#')) continue
    const [name = '', ...words] = line.split(' ')
    const step = steps[name]
    if (step === undefined) throw new Error(`no stand-in for the step ${line}`)
    step(words.join(' ').replaceAll(HOME, home))
  }
  return image
}
