/** Reads the section `[grants]` of the topology. grants.ts applies it. */
import { grantKeyspaceMistake } from '../meta/grants.js'
import type { GrantAccess } from '../common/tenant.js'
import { nameProblem } from '../pd/core/keyspace-rules.js'
import { expected, listOf, type Expected, type Reader } from './topology-reader.js'

export interface WantedGrant {
  readonly name: string
  /** A keyspace's name, or its number. */
  readonly keyspace: string | number
  readonly access: GrantAccess
}

export const keyspaceText: Expected<string | number> = [
  "a keyspace's name or number",
  (value): value is string | number =>
    typeof value === 'string'
      ? /^\w[\w-]*$/.test(value)
      : Number.isInteger(value) && Number(value) >= 0 && grantKeyspaceMistake(Number(value)) === undefined,
]

/** @param withRoles  the names of the certificates that have a role */
export function readGrants(reader: Reader, withRoles: readonly string[], tls: boolean): WantedGrant[] {
  const names = [...new Set(reader.keysUnder('grants').map(key => key.replace(/\..*/, '')))]
  if (names.length > 0 && !tls) reader.report('[grants] needs tls = true, because a grant is for a certificate')
  return names.flatMap(name => {
    const [about, isName] = expected.client
    if (withRoles.includes(name)) reader.report(`the certificate ${name} has a role, which a grant cannot limit`)
    if (!isName(name)) reader.report(`[grants]: ${String(name)} must be ${about}`)
    const grants = (['read-write', 'read-only'] as const).flatMap(access =>
      (reader.take(`grants.${name}.${access}`, listOf(keyspaceText)) ?? []).map(keyspace => ({
        name,
        keyspace,
        access,
      })),
    )
    for (const { keyspace } of grants) {
      const problem = typeof keyspace === 'string' ? nameProblem(keyspace) : undefined
      if (problem !== undefined) reader.report(`[grants]: ${name}: ${problem}`)
    }
    if (new Set(grants.map(({ keyspace }) => keyspace)).size < grants.length)
      reader.report(`[grants]: ${name} has a keyspace in both read-write and read-only`)
    return grants
  })
}

export const tenantsOf = (grants: readonly WantedGrant[]): string[] => [...new Set(grants.map(({ name }) => name))]
