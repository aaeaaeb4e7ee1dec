/**
 * The access list: withdrawn certificates, and roles for names that the settings do not list. It is the file karst-access.json beside
 * the CA file, and a node reloads it as it does its certificates.
 *
 * It is a file, and not state in PD, because it must hold while PD is down and before a node has reached PD. It withdraws by name and
 * date, and not by serial number as a CRL does, because nobody has a record of every certificate that was issued for a name, and
 * because a CRL needs the CA's key, which may be lost. Its place is fixed, so that a running node adopts it without a new setting.
 */
import { createHash } from 'node:crypto'
import type { X509Certificate } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isObject, parseJson } from '../common/encoding/json.js'
import { roles } from '../common/roles.js'
import type { Role } from '../common/roles.js'
import { commonNameOf, TlsConfigError } from '../transport/tls/credentials.js'

export const accessFileName = 'karst-access.json'
const fileBytesMax = 1 << 20
const timePattern = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$/

export interface AccessList {
  /** Common names by role. A final `*` stands for any text. */
  readonly roles: Readonly<Partial<Record<Role, readonly string[]>>>
  /** For a common name, a time. Its certificates that became valid until then are refused. */
  readonly withdrawn: Readonly<Record<string, string>>
  /** The subjects of CAs whose certificates are all refused, such as `CN=karst CA`. */
  readonly withdrawnIssuers: readonly string[]
}

const noAccessList: AccessList = { roles: {}, withdrawn: {}, withdrawnIssuers: [] }

const isNames = (value: unknown): boolean =>
  Array.isArray(value) && value.every(name => typeof name === 'string' && name !== '')
const isTime = (value: unknown): boolean =>
  typeof value === 'string' && timePattern.test(value) && !Number.isNaN(Date.parse(value))

/** @throws Error with the mistake */
export function parseAccessList(text: string): AccessList {
  const parsed = parseJson(text)
  if (!parsed.ok) throw new Error(parsed.error)
  if (!isObject(parsed.value)) throw new Error('it must be a JSON object')
  const { roles: names = {}, withdrawn = {}, withdrawnIssuers = [], ...rest } = parsed.value
  const [unknown] = Object.keys(rest)
  if (unknown !== undefined) throw new Error(`its keys are roles, withdrawn and withdrawnIssuers, not ${unknown}`)
  const isRoleList = ([role, list]: [string, unknown]): boolean => roles.some(one => one === role) && isNames(list)
  if (!isObject(names) || !Object.entries(names).every(isRoleList))
    throw new Error(`roles must have a list of names for some of ${roles.join(', ')}`)
  if (!isObject(withdrawn) || !Object.values(withdrawn).every(isTime))
    throw new Error('withdrawn must have a time such as "2030-01-31T12:00:00Z" for each name')
  if (!isNames(withdrawnIssuers)) throw new Error('withdrawnIssuers must be a list of subjects, such as "CN=karst CA"')
  return { roles: names, withdrawn, withdrawnIssuers } as AccessList
}

/** @returns why the certificate is refused, as the end of a sentence about it */
export function withdrawalOf(
  { withdrawn, withdrawnIssuers }: Omit<AccessList, 'roles'>,
  certificate: X509Certificate,
): string | undefined {
  if (withdrawnIssuers.includes(certificate.issuer.replaceAll('\n', ', ')))
    return 'was withdrawn with its CA: use a certificate of the new CA'
  const name = commonNameOf(certificate)
  if (!Object.hasOwn(withdrawn, name) || Date.parse(certificate.validFrom) > Date.parse(withdrawn[name]!))
    return undefined
  return `"${name}" was withdrawn: use a newer certificate`
}

/** The lowest role whose list matches the name. */
export const listedRoleOf = (list: AccessList, name: string): Role | undefined =>
  roles.find(role =>
    list.roles[role]?.some(one => (one.endsWith('*') ? name.startsWith(one.slice(0, -1)) : one === name)),
  )

/** A number that identifies the CAs, the certificate and the access list that a process uses. It is exact as a metric's value. */
export const tlsFilesChecksum = (certificates: readonly X509Certificate[], accessText: string): number =>
  createHash('sha256')
    .update(`${certificates.map(one => one.fingerprint256).join()} ${accessText}`)
    .digest()
    .readUIntBE(0, 6)

/** The list of a node. A file that has become invalid or has vanished never readmits a certificate: the earlier list stays in use. */
export class AccessFile {
  readonly path: string
  list = noAccessList
  /** '' without a file. */
  text = ''
  /** Why the latest file is not in use. */
  failure: string | undefined

  /** @throws TlsConfigError */
  constructor(caPath: string) {
    this.path = join(dirname(caPath), accessFileName)
    this.reload()
    if (this.failure !== undefined) throw new TlsConfigError(this.failure)
  }

  /** @returns whether the list has changed */
  reload(): boolean {
    this.failure = undefined
    try {
      const found = statSync(this.path, { throwIfNoEntry: false })
      if (found === undefined && this.text === '') return false
      if (found === undefined) throw new Error('it is gone. Put it back, or write {} into it')
      if (!found.isFile() || found.size > fileBytesMax)
        throw new Error(`it must be a file of at most ${fileBytesMax} bytes`)
      const text = readFileSync(this.path, 'utf8')
      if (text !== '' && text === this.text) return false
      this.list = parseAccessList(text)
      this.text = text
      return true
    } catch (error) {
      this.failure = `the TLS access list ${this.path} cannot be used: ${(error as Error).message}`
      return false
    }
  }
}
