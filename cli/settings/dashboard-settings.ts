import { readFileSync } from 'node:fs'
import type { DashboardOptions } from '../../dashboard/dashboard.js'
import { checkAccess } from '../../dashboard/http/access.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { ConfigError } from '../../engine/errors.js'
import { oneOf } from '../flags.js'
import { isAt, nameOfSetting, type GivenSetting } from './layers.js'
import type { Settings } from './sources.js'

/**
 * Turns the settings below `dashboard` into the dashboard options of `millpond node` (SPEC W2).
 * @returns undefined if the dashboard is off
 * @throws ConfigError, which never contains the token
 */
export function dashboardOptionsOf (settings: Settings): DashboardOptions | undefined {
  const given = settings.at('dashboard', 'show')
  const show = given === undefined
    ? 'status'
    : oneOf(nameOfSetting(given), ['status', 'records', 'off'] as const)(String(given.value))
  if (show === 'off') return undefined
  const names = settings.at('dashboard', 'hosts')?.value ?? []
  const hosts = typeof names === 'string' ? names.split(',').map(it => it.trim()) : names
  const adminToken = tokenOf(settings)
  const options = { show, hosts, ...adminToken !== undefined && { adminToken } } as DashboardOptions
  checkAccess(options)
  assertHasPort(settings)
  return options
}

/** Only flags are refused: a file or a variable may be shared with nodes that have a port. */
function assertHasPort (settings: Settings): void {
  const flag = settings.all.find(it => isAt(it, 'dashboard') && it.source.startsWith('--'))
  if (flag === undefined || settings.at('metrics', 'port') !== undefined) return
  throw new ConfigError(`${flag.source}: the dashboard needs a port; give --metrics-port too`)
}

/** If both the token and a token file are set, the later source wins. */
function tokenOf (settings: Settings): unknown {
  const isFile = (it: GivenSetting): boolean => isAt(it, 'dashboard', 'adminTokenFile')
  const given = settings.all.findLast(it => isFile(it) || isAt(it, 'dashboard', 'adminToken'))
  if (given === undefined || !isFile(given)) return given?.value
  try {
    return readFileSync(String(given.value), 'utf8').trim()
  } catch (error) {
    // The value is left out: it may be the token itself, given in the wrong place.
    throw new ConfigError(
      `${nameOfSetting(given)}: the file cannot be read (${
        errorCodeOf(error)
      }); give the path of a ` +
        'file that has the token'
    )
  }
}
