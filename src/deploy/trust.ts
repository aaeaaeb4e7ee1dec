/** tls/trust.json: which certificates the cluster accepts, and how far a change of that has come. */
import { createHash } from 'node:crypto'
import * as v from 'valibot'
import { recordOf, texts, word } from '../common/encoding/json-shape.js'
import type { Role } from '../common/roles.js'
import type { AccessList } from '../security/access-list.js'
import { tenantsOf } from './topology-grants.js'
import { addonCertificates, instanceOf } from './layout.js'
import { formerHostNames, hostNameOf, migrated, type SharedNameRecord } from './migrations/shared-name.js'
import type { Topology } from './topology.js'

/**
 * The phases of a change of the CA. Each is recorded before its first effect.
 * - `trusting`: the hosts get a CA file with both CAs.
 * - `waiting`: the clients' certificates are from the new CA, and the operator hands them out.
 * - `switching`: the hosts get certificates from the new CA.
 * - `dropping`: the hosts get a CA file with only the new CA.
 */
export const caPhases = ['trusting', 'waiting', 'switching', 'dropping'] as const
export type CaPhase = (typeof caPhases)[number]

export interface Trust extends Omit<AccessList, 'roles'>, SharedNameRecord {
  /** Withdrawals that not all hosts have confirmed. The certificates that replace them are installed first. */
  readonly pending: AccessList['withdrawn']
  readonly caPhase: CaPhase | null
  /** The SHA-256 of each earlier CA file, which a host that was skipped may still have. */
  readonly earlierCas: readonly string[]
}

export const trustSchema = v.object({
  sharesName: v.boolean(),
  listed: recordOf(texts),
  withdrawn: recordOf(v.string()),
  withdrawnIssuers: texts,
  pending: recordOf(v.string()),
  caPhase: v.nullable(word<CaPhase>()),
  earlierCas: texts,
})

export const initialTrust: Trust = {
  ...migrated,
  withdrawnIssuers: [],
  pending: {},
  caPhase: null,
  earlierCas: [],
}

const commonNameCharsMax = 64

export const hasReached = ({ caPhase }: Trust, phase: CaPhase): boolean =>
  caPhase !== null && caPhases.indexOf(caPhase) >= caPhases.indexOf(phase)

/** The hosts' names are matched by their beginning, so a host that was down while another was added accepts it too. */
export const accessText = (trust: Trust, topology: Topology): string => {
  const { withdrawn, withdrawnIssuers } = trust
  const admin = [...formerHostNames(trust), 'node-*', 'tidb@*']
  const writers = topology.hosts.some(host => host.addons.includes('api')) && { 'read-write': ['api@*'] }
  const list: AccessList = { roles: { admin, ...writers, 'read-only': ['monitor@*'] }, withdrawn, withdrawnIssuers }
  return `${JSON.stringify(list, null, 2)}\n`
}

/** X.509 limits a common name, so a long one ends in a digest. */
const fitted = (name: string): string =>
  name.length <= commonNameCharsMax
    ? name
    : `${name.substring(0, commonNameCharsMax - 17)}.${createHash('sha256').update(name).digest('hex').substring(0, 16)}`

/**
 * TiDB's status port checks only common names, so it must stop listing one that is withdrawn. TiDB and Prometheus need that port, and
 * therefore get a new name after each withdrawal: `tidb@10.0.0.1#2`, and `tidb@#2` for the client `tidb`. The access list admits these
 * names by their beginning.
 */
function unusedNameOf({ withdrawn, pending }: Trust, first: string): string {
  for (let count = 1; ; count++) {
    const name = fitted(count === 1 ? first : `${first.includes('@') ? first : `${first}@`}#${count}`)
    if (!Object.hasOwn(withdrawn, name) && !Object.hasOwn(pending, name)) return name
  }
}

/** The name that `unusedNameOf` began with. */
export const firstNameOf = (commonName: string): string => commonName.replace(/@?#\d+$/, '')

export interface WantedCertificate {
  /** Its name in the folder. */
  readonly name: string
  readonly commonName: string
  /** Its subject alternative names. */
  readonly hosts: readonly string[]
  /** The host on which it is installed. Absent for a client's, which the operator hands out. */
  readonly address?: string
}

export function wantedCertificates(topology: Topology, trust: Trust): WantedCertificate[] {
  const ofHost = (name: string, commonName: string, address: string): WantedCertificate => ({
    name,
    commonName: fitted(commonName),
    hosts: [address],
    address,
  })
  const hostsOf = (name: string): readonly string[] => [
    ...(name === 'tidb' ? topology.tidbHosts : []),
    ...(topology.clientHosts.get(name) ?? []),
  ]
  return [
    ...topology.hosts.map(({ address }) =>
      ofHost(instanceOf(address, 'node'), hostNameOf(trust, instanceOf(address, 'node')), address),
    ),
    ...addonCertificates(topology).map(({ name, kind, address }) =>
      ofHost(name, kind === 'exporter' ? `${kind}@${address}` : unusedNameOf(trust, `${kind}@${address}`), address),
    ),
    ...[...Object.values(topology.clients).flat(), ...tenantsOf(topology.grants)].map(name => ({
      name,
      commonName: name === 'tidb' ? unusedNameOf(trust, name) : name,
      hosts: hostsOf(name),
    })),
  ]
}

/** The common names of the addons that have a role. */
export const addonNamesOf = (topology: Topology, role: Role): string[] =>
  addonCertificates(topology).flatMap(one => (one.role === role ? fitted(`${one.kind}@${one.address}`) : []))
