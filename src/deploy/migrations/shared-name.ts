/**
 * Migrates a cluster that karst 0.5.0 has deployed. Its folder has no trust.json, its hosts have no access list, and all their certificates
 * have the common name `node`, so none of them can be withdrawn alone.
 *
 * The next `deploy` or `upgrade` that reaches all hosts migrates it without a restart: the hosts get the access list, then certificates
 * of their own names, and then the shared name is withdrawn. The migration is complete once `withdrawn` has that name. Until then the
 * functions here keep the hosts accepting each other, so that the other code need not know about it.
 */
import type { Role } from '../../common/roles.js'
import type { AccessList } from '../../security/access-list.js'

export const sharedName = 'node'

/** The part of trust.json that records the migration. */
export interface SharedNameRecord extends Pick<AccessList, 'withdrawn'> {
  /** Whether the hosts' certificates are still issued for the shared name, because some host may lack the access list. */
  readonly sharesName: boolean
  /** The addons' names that were in the role lists when the hosts got the access list. They stay there, which saves a restart. */
  readonly listed: AccessList['roles']
}

/** A withdrawal that also covers certificates with a later date. */
export const sharedNameWithdrawal = { [sharedName]: '9999-12-31T23:59:59Z' } as const

/** The record of a new cluster. */
export const migrated: SharedNameRecord = { sharesName: false, listed: {}, withdrawn: sharedNameWithdrawal }

/** The record of a folder without trust.json. */
export const unmigrated: SharedNameRecord = { sharesName: true, listed: {}, withdrawn: {} }

export const isMigrated = ({ withdrawn }: SharedNameRecord): boolean => Object.hasOwn(withdrawn, sharedName)

/**
 * Completes a record that was read from a folder. Up to 0.8.0, a migration listed the shared name as a pending withdrawal while hosts still
 * needed it.
 * @param addonNames  the common names of the topology's addons that have a role
 */
export function decoded<Stored extends SharedNameRecord & { readonly pending: AccessList['withdrawn'] }>(
  stored: Stored,
  addonNames: (role: Role) => string[],
): Stored {
  return {
    ...stored,
    pending: Object.fromEntries(
      Object.entries(stored.pending).filter(([name]) => isOwnName(name) || isMigrated(stored)),
    ),
    ...(stored.sharesName && { listed: { admin: addonNames('admin'), 'read-only': addonNames('read-only') } }),
  }
}

/** The record of a lost folder. @param hostNames  the common names of the hosts' certificates */
export const recovered = (hostNames: readonly string[]): Pick<SharedNameRecord, 'sharesName'> => ({
  sharesName: hostNames.every(name => name === sharedName),
})

/** The common name for a host's certificate. */
export const hostNameOf = ({ sharesName }: SharedNameRecord, own: string): string => (sharesName ? sharedName : own)

/** The names that the access list must admit as hosts, besides their own. */
export const formerHostNames = (record: SharedNameRecord): string[] => (isMigrated(record) ? [] : [sharedName])

/** Whether a certificate of this name can be withdrawn without those of other hosts. */
export const isOwnName = (commonName: string): boolean => commonName !== sharedName
