/** A real terminal for a test: a tmux server of its own, with one window. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ExecutionContext } from 'ava'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'

/** The path of a program, which is installed where it is missing. */
export function installed (name: string): string {
  const said = execFileSync(process.execPath, ['scripts/ensure-server.mjs', name])
  return said.toString().trim().split('\n').at(-1) ?? ''
}

export function openTerminal (t: ExecutionContext, command: readonly string[]) {
  const [path, socket] = [installed('tmux'), join(temporaryFolder(t), 'tmux')]
  const tmux = (...args: string[]): string =>
    execFileSync(path, ['-f', '/dev/null', '-S', socket, ...args], { encoding: 'utf8' })
  tmux('new-session', '-d', '-x', '100', '-y', '30', ...command)
  t.teardown(() => void tmux('kill-server'))
  const screen = (): string => tmux('capture-pane', '-p')
  return {
    tmux,
    screen,
    /** Names of keys, or text. */
    press: (...keys: string[]): void => void tmux('send-keys', ...keys),
    async shows (pattern: RegExp): Promise<void> {
      await waitFor(async () => pattern.test(screen()) || await sleep(100, false), '', 60_000)
        .catch(() => Promise.reject(new Error(`the terminal lacks ${pattern}:\n${screen()}`)))
    }
  }
}
