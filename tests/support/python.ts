/** A fresh virtual environment in which the Python client is installed as a user installs it. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { checkout } from './checkout.js'

export const PYTHON_CLIENT = join(checkout, 'clients/python')

/**
 * @returns what the program printed on standard output
 * @throws an Error with all its output if it fails
 */
export async function runPython (
  python: string,
  args: readonly string[],
  { cwd = PYTHON_CLIENT, env = {} }: { cwd?: string, env?: NodeJS.ProcessEnv } = {}
): Promise<string> {
  const options = {
    cwd,
    env: { ...process.env, PYTHONDONTWRITEBYTECODE: '1', ...env },
    timeout: 240_000
  }
  try {
    return (await promisify(execFile)(python, args, options)).stdout
  } catch (error) {
    const { message, stdout = '' } = error as Error & { stdout?: string }
    throw new Error(`${message}\n${stdout}`, { cause: error })
  }
}

/**
 * @param withTools whether to install the linter and the type checker too
 * @returns the path of the environment's `python`
 */
export async function installPythonClient (folder: string, withTools = false): Promise<string> {
  await runPython('python3.15', ['-m', 'venv', folder])
  const python = join(folder, 'bin/python')
  const tools = withTools ? ['--group', 'dev'] : []
  await runPython(python, ['-m', 'pip', 'install', '--quiet', '--no-compile', '.', ...tools])
  return python
}
