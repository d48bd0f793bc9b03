/** The users of the suite's nats-servers. A password is the name of its user. */
import { permissionsOf, type Role } from '../../replication/messages/permissions.js'

/** The name of the cluster. */
export const CHAOS = 'chaos'
/** The name of the cluster behind the leaf node, if a scenario has one. */
export const FAR_REGION = 'far'

export interface Login {
  readonly user: string
  readonly pass: string
}

/** The `nats` settings of a configuration, except the servers. */
export type NatsAccess = Partial<Login> & { readonly tls?: { readonly caFile: string } }

/**
 * The roles of each user. A process is named after its user, unless it uses one of SHARED_USERS.
 */
export type Users = ReadonlyMap<string, readonly Role[]>

/** For processes whose names are not known at the start. */
export const SHARED_USERS: Users = new Map([['nodes', ['node']], ['crew', ['writer', 'reader']]])
export const READER = 'reader'
/**
 * The user that forges messages. On an unsecured server, it is also the user of connections without
 * a login.
 */
export const ANYONE = 'anyone'

/**
 * @param users undefined if the servers are not secured
 * @param denied subjects on which no user may publish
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
