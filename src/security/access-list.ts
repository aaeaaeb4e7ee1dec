/**
 * The access list: withdrawn certificates, and roles for names that the settings do not list. It is the file karst-access.json beside
 * the CA file, and a node reloads it as it does its certificates.
 *
 * It is a file, and not state in PD, because it must hold while PD is down and before a node has reached PD. It withdraws by name and
 * date, and not by serial number as a CRL does, because nobody has a record of every certificate that was issued for a name, and
 * because a CRL needs the CA's key, which may be lost. Its place is fixed, so that a running node adopts it without a new setting.
 */
import { createHash, type X509Certificate } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isObject, parseJson } from '../common/encoding/json.js'
import { roles, type Role } from '../common/roles.js'
import { accessMarkerName } from '../runtime/files/data-folder.js'
import { writeFileDurably } from '../runtime/files/files.js'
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

/**
 * The list of a node. A file that has become invalid or has vanished never readmits a certificate. While the node runs, the earlier list
 * stays in use. A marker in the data folder keeps it from starting again without a file. A copy of the list there would lack the
 * withdrawals that were made while the node was down.
 */
export class AccessFile {
  readonly path: string
  list = noAccessList
  /** '' without a file. */
  text = ''
  #readFailure: string | undefined
  #markerFailure: string | undefined
  /** The data folder, until it has the marker. */
  #unmarked: string | undefined

  /** @param isNeeded  the file must exist @throws TlsConfigError */
  constructor(caPath: string, isNeeded = false) {
    this.path = join(dirname(caPath), accessFileName)
    this.reload()
    if (this.failure !== undefined) throw new TlsConfigError(this.failure)
    if (isNeeded && !this.isInUse) throw this.#missing('its node uses one')
  }

  get isInUse(): boolean {
    return this.text !== ''
  }

  /** Why the latest file is not in use, or why the data folder does not know of it. */
  get failure(): string | undefined {
    return this.#readFailure ?? this.#markerFailure
  }

  /** @throws TlsConfigError if there is no file, although one of these data folders has been used with one */
  checkAgainst(folders: readonly string[]): void {
    const marked = this.isInUse ? undefined : folders.find(folder => existsSync(join(folder, accessMarkerName)))
    if (marked !== undefined) throw this.#missing(`the server in ${marked} has used one`)
  }

  /** Checks a data folder that this process has locked, and marks it as soon as there is a list. @throws TlsConfigError */
  bindTo(folder: string): void {
    this.checkAgainst([folder])
    this.#unmarked = existsSync(join(folder, accessMarkerName)) ? undefined : folder
    this.#mark()
  }

  #missing(evidence: string): TlsConfigError {
    return new TlsConfigError(
      `the TLS access list ${this.path} is missing, but ${evidence}. Put it back; \`karst cluster deploy\` does that on its hosts. ` +
        'To accept all withdrawn certificates again, write {} into it',
    )
  }

  /** A full disk must not delay a withdrawal, so a failure is only reported, and the next reload tries again. */
  #mark(): void {
    if (this.#unmarked === undefined || !this.isInUse) return
    try {
      writeFileDurably(
        join(this.#unmarked, accessMarkerName),
        `With TLS, this server needs ${accessFileName} to start.\n`,
      )
      this.#unmarked = this.#markerFailure = undefined
    } catch (error) {
      this.#markerFailure = `the use of the TLS access list cannot be recorded in ${this.#unmarked}: ${(error as Error).message}`
    }
  }

  /** @returns whether the list has changed */
  reload(): boolean {
    const hasChanged = this.#read()
    this.#mark()
    return hasChanged
  }

  #read(): boolean {
    this.#readFailure = undefined
    try {
      const found = statSync(this.path, { throwIfNoEntry: false })
      if (found === undefined && !this.isInUse) return false
      if (found === undefined) throw new Error('it is gone. Put it back, or write {} into it')
      if (!found.isFile() || found.size > fileBytesMax)
        throw new Error(`it must be a file of at most ${fileBytesMax} bytes`)
      const text = readFileSync(this.path, 'utf8')
      if (text !== '' && text === this.text) return false
      this.list = parseAccessList(text)
      this.text = text
      return true
    } catch (error) {
      this.#readFailure = `the TLS access list ${this.path} cannot be used: ${(error as Error).message}`
      return false
    }
  }
}
