/** `millpond permissions`: a block for a user in the configuration of nats-server (SPEC N5). */
import { ConfigError } from '../../engine/errors.js'
import { listedNames } from '../../node/replica/region-settings.js'
import { permissionsOf, ROLES, type Role } from '../../replication/messages/permissions.js'
import { checkToken } from '../../replication/messages/subjects.js'
import { groupArgument, oneOf } from '../flags.js'
import type { Settings } from './sources.js'

export interface PermissionFlags {
  readonly role: readonly Role[]
  readonly name?: string
  readonly group?: readonly string[]
  readonly allGroups?: boolean
  readonly regions?: string
  readonly json?: boolean
}

export function parseRoles (text: string, earlier: readonly Role[] = []): Role[] {
  return [...earlier, ...text.split(',').map(oneOf('--role', ROLES))]
}

export function parseGroups (text: string, earlier: readonly string[] = []): string[] {
  return [...earlier, groupArgument(text)]
}

/**
 * The name is never taken from a file or a context, because the permissions are usually for another
 * user.
 */
export function textOfPermissions (
  { role, name, group, allGroups, regions, json }: PermissionFlags,
  settings: Settings
): string {
  if (name === undefined && !role.includes('node')) {
    throw new ConfigError(
      '--name is missing. Give the name that the client connects with, so that no other user ' +
        'can read its replies'
    )
  }
  if ((group !== undefined || allGroups === true) && !role.includes('reader')) {
    throw new ConfigError('--group and --all-groups apply only to the role reader')
  }
  const permissions = permissionsOf({
    cluster: checkToken('cluster name', settings.at('cluster')?.value as string),
    name: name === undefined ? '*' : checkToken('--name', name),
    roles: role,
    groups: allGroups === true ? 'all' : group,
    regions: listedNames(regions ?? []).map(region => checkToken('--regions', region))
  })
  if (json === true) return `${JSON.stringify(permissions)}\n`
  const block = (operation: keyof typeof permissions): string => {
    const subjects = permissions[operation].allow.map(subject => `    "${subject}"\n`)
    return `  ${operation}: { allow: [\n${subjects.join('')}  ] }\n`
  }
  return `permissions: {\n${block('publish')}${block('subscribe')}}\n`
}
