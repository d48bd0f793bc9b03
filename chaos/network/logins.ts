/** The users of the suite's nats-servers. A password is the name of its user. */
import { permissionsOf, type Role } from '../../replication/messages/permissions.js'

/** The name of the cluster. */
export const CHAOS = 'chaos'
/** Of the cluster behind the leaf node, where a scenario has one. */
export const FAR_REGION = 'far'

export interface Login {
  readonly user: string
  readonly pass: string
}

/** All of `nats` in a configuration, but for the servers. */
export type NatsAccess = Partial<Login> & { readonly tls?: { readonly caFile: string } }

/** By user, its roles. Its process has the same name, unless the user is among the shared ones. */
export type Users = ReadonlyMap<string, readonly Role[]>

/** For processes whose names are not known at the start. */
export const SHARED_USERS: Users = new Map([['nodes', ['node']], ['crew', ['writer', 'reader']]])
export const READER = 'reader'
/** It forges messages. On a server that is not secured, it is everybody without a login. */
export const ANYONE = 'anyone'

/**
 * @param users undefined where the servers are not secured
 * @param denied nobody may publish on these
 */
export function authorizationOf (users: Users | undefined, denied: readonly string[]): string {
  const roles: Users = new Map([[READER, ['reader']], ...users ? [...SHARED_USERS, ...users] : []])
  const granted = [...roles].map(([user, its]) => {
    const name = SHARED_USERS.has(user) ? '*' : user
    const grantee = { cluster: CHAOS, name, roles: its, regions: [FAR_REGION] }
    return { user, permissions: permissionsOf({ ...grantee, groups: 'all' }) }
  })
  const all = [{ user: ANYONE, permissions: { publish: { allow: ['>'] } } }, ...granted]
    .map(({ user, permissions }) => ({
      user,
      password: user,
      permissions: { ...permissions, publish: { ...permissions.publish, deny: denied } }
    }))
  const open = users === undefined ? `no_auth_user: ${ANYONE}\n` : ''
  return `${open}authorization { users: ${JSON.stringify(all)} }\n`
}
