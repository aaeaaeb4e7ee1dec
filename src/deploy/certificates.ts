/** The folder `tls`: the CA, the certificates, and the record of those that are withdrawn. Each change can be repeated. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseJsonAs } from '../common/encoding/json-shape.js'
import { shellWord } from '../common/shell.js'
import { readFileIfThere, writeFileDurably } from '../runtime/files/files.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import { withdrawalOf } from '../security/access-list.js'
import { canSign, CertificateAuthority } from '../security/certificate-authority.js'
import { commonNameOf, expiryMsOf } from '../transport/tls/credentials.js'
import { clockOffsetMsMax, sha256Of } from './checks.js'
import { decoded, isOwnName, migrated, unmigrated } from './migrations/shared-name.js'
import type { Credentials } from './render.js'
import type { Topology } from './topology.js'
import {
  accessText,
  addonNamesOf,
  firstNameOf,
  hasReached,
  initialTrust,
  trustSchema,
  wantedCertificates,
  type Trust,
  type WantedCertificate,
} from './trust.js'

/** The folder of a new CA, until it has replaced the old one. */
const nextCa = 'next'
const secondMs = 1_000

export const certificatesIn = (pem: string): X509Certificate[] =>
  (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).map(one => new X509Certificate(one))

/** Turns a failed write into a message. */
export function writing(path: string, write: () => void): void {
  try {
    write()
  } catch (error) {
    throw new CommandError('WriteFailed', `cannot write ${path}: ${(error as Error).message}`)
  }
}

export function need(path: string, advice = 'put it back from your copy'): void {
  if (!existsSync(path)) throw new CommandError('NotFound', `${shellWord(path)} is missing: ${advice}`)
}

/** A certificate's dates are whole seconds, and a new one must be later than the withdrawal of its name. */
async function waitUntilAfter(name: string, time: string): Promise<void> {
  const waitMs = Date.parse(time) + secondMs + 50 - Date.now()
  if (waitMs > 3 * clockOffsetMsMax)
    throw new CommandError(
      'Refused',
      `the certificates of ${name} are withdrawn until ${time}: check this machine's clock`,
    )
  if (waitMs > 0) await sleep(waitMs)
}

export interface IssueOptions {
  /** Issue every certificate anew. */
  readonly renew?: boolean
  readonly days?: number
}

export class Certificates {
  readonly #folder: string
  readonly #topology: Topology

  constructor(folder: string, topology: Topology) {
    this.#folder = folder
    this.#topology = topology
  }

  /** A missing file is empty. */
  readonly pem = (name: string): string => readFileIfThere(this.#path(`${name}.pem`)) ?? ''

  /** @throws CommandError */
  get trust(): Trust {
    const path = this.#path('trust.json')
    const parsed = parseJsonAs(trustSchema, readFileIfThere(path) ?? JSON.stringify({ ...initialTrust, ...unmigrated }))
    if (parsed.ok) return decoded<Trust>(parsed.value, role => addonNamesOf(this.#topology, role))
    const message = `${path} is damaged: ${parsed.error}. Restore it from your copy of the folder`
    throw new CommandError('config', message, exitCodes.usage)
  }

  update(change: Partial<Trust>): void {
    this.#write('trust.json', `${JSON.stringify({ ...this.trust, ...change }, null, 2)}\n`)
  }

  get credentials(): Omit<Credentials, 'secret'> {
    const { trust, pem } = this
    const withdrawn = new Map(Object.entries({ ...trust.withdrawn, ...trust.pending }))
    // A CA that was created after a withdrawal has signed none of its certificates.
    const hasWithdrawnTwin = (name: string): boolean =>
      withdrawn.has(name) &&
      certificatesIn(pem('ca')).some(ca => Date.parse(ca.validFrom) <= Date.parse(withdrawn.get(name)!))
    return {
      pem,
      access: accessText(trust, this.#topology),
      earlierCas: trust.earlierCas,
      listed: trust.listed,
      hasWithdrawnTwin,
    }
  }

  get wanted(): WantedCertificate[] {
    return wantedCertificates(this.#topology, this.trust)
  }

  /** When the first certificate expires, including the CA's. */
  get expiresAtMs(): number {
    const names = ['ca', ...this.wanted.map(({ name }) => name)]
    return Math.min(...names.flatMap(name => certificatesIn(this.pem(name)).slice(0, 1)).map(expiryMsOf))
  }

  /** The certificates in the folder whose host or client has left the topology. */
  get leftOver(): { readonly name: string; readonly commonName: string }[] {
    const { wanted } = this
    return readdirSync(this.#folder)
      .flatMap(file => /^(?!ca-key)(.+)-key\.pem$/.exec(file)?.[1] ?? [])
      .filter(name => !wanted.some(one => one.name === name))
      .flatMap(name =>
        certificatesIn(this.pem(name))
          .slice(0, 1)
          .filter(one => !one.ca)
          .map(one => ({ name, commonName: commonNameOf(one) })),
      )
      .filter(
        ({ commonName }) =>
          commonName !== '' && isOwnName(commonName) && !wanted.some(one => one.commonName === commonName),
      )
  }

  /** Whether the CA at the top of ca.pem can sign. During a change that is the old one. */
  get hasCaKey(): boolean {
    try {
      const ca = new X509Certificate(this.pem('ca'))
      const key = createPrivateKey(this.pem('ca-key'))
      return expiryMsOf(ca) > Date.now() && ca.checkPrivateKey(key) && canSign(key)
    } catch {
      return false
    }
  }

  /** @param isDeployed  hosts may have the CA, so it must not be created */
  async issue(isDeployed: boolean, { renew = false, days = 365 }: IssueOptions = {}): Promise<void> {
    const authority = new CertificateAuthority(this.#folder)
    const { caPath } = authority.filesOf('ca')
    if (!isDeployed && !existsSync(caPath)) {
      this.update(migrated)
      await authority.create()
    }
    need(caPath)
    const { trust } = this
    const withdrawn = new Map(Object.entries({ ...trust.withdrawn, ...trust.pending }))
    if (renew && trust.caPhase !== null && !this.hasCaKey && !hasReached(trust, 'switching'))
      throw new CommandError(
        'Refused',
        'the old CA cannot sign. `karst cluster replace-ca --finish` renews all certificates',
      )
    for (const wanted of this.wanted) {
      const { name, commonName, hosts, address } = wanted
      // Others must trust the new CA before they meet one of its certificates.
      const needsNewCa = hasReached(trust, address === undefined ? 'waiting' : 'switching')
      const authorities = certificatesIn(this.pem(needsNewCa ? `${nextCa}/ca` : 'ca'))
      const until = withdrawn.get(commonName)
      if (!renew && this.#isUsable(wanted, authorities, until)) continue
      const signer = needsNewCa || (trust.caPhase !== null && !this.hasCaKey) ? `${nextCa}/ca` : 'ca'
      need(this.#path(`${signer}-key.pem`), 'put it back from your copy, or run `karst cluster replace-ca`')
      if (until !== undefined) await waitUntilAfter(commonName, until)
      await authority.issue(name, { commonName, days, hosts: hosts.length > 0 ? hosts : [`${name}.invalid`], signer })
    }
  }

  /** Records that all certificates which these names have now are to be withdrawn. */
  beginWithdrawal(commonNames: readonly string[]): void {
    const issued = [...this.wanted, ...this.leftOver]
    const untilOf = (commonName: string): string => {
      const own = issued.filter(one => one.commonName === commonName).flatMap(one => certificatesIn(this.pem(one.name)))
      return new Date(Math.max(Date.now(), ...own.map(one => Date.parse(one.validFrom))))
        .toISOString()
        .replace(/\.\d+/, '')
    }
    // An earlier release issued the first name again after its withdrawal, and that certificate may still be valid.
    const names = [...commonNames, ...commonNames.map(firstNameOf)]
    this.update({
      pending: { ...this.trust.pending, ...Object.fromEntries(names.map(name => [name, untilOf(name)])) },
    })
  }

  /** Moves the left-over certificates that are withdrawn into the folder `withdrawn`. */
  retire(): void {
    const { trust } = this
    for (const { name } of this.leftOver) {
      if (withdrawalOf(trust, certificatesIn(this.pem(name))[0]!) === undefined) continue
      writing(this.#path('withdrawn'), () => {
        mkdirSync(this.#path('withdrawn'), { recursive: true, mode: 0o700 })
        for (const file of [`${name}-key.pem`, `${name}.pem`])
          renameSync(this.#path(file), this.#path(`withdrawn/${file}`))
      })
    }
  }

  /** Creates a new CA unless a change is under way, and adds it to ca.pem. */
  async beginNewCa(): Promise<void> {
    need(this.#path('ca.pem'))
    if (this.trust.caPhase === null) {
      await new CertificateAuthority(this.#path(nextCa)).create()
      this.update({ caPhase: 'trusting' })
    }
    const old = this.pem('ca')
    const next = this.#nextCa()
    if (!old.includes(next)) this.#replaceCaFile(`${old.trimEnd()}\n${next}`)
  }

  /** Leaves only the new CA in ca.pem, and withdraws the others, which closes the connections that they had admitted. */
  dropOldCa(): void {
    const next = this.#nextCa()
    const subjects = certificatesIn(this.pem('ca').replace(next, '')).map(({ subject }) =>
      subject.replaceAll('\n', ', '),
    )
    this.update({ caPhase: 'dropping', withdrawnIssuers: [...new Set([...this.trust.withdrawnIssuers, ...subjects])] })
    this.#replaceCaFile(next)
    this.#write('ca-key.pem', this.pem(`${nextCa}/ca-key`), 0o600)
  }

  endNewCa(): void {
    this.update({ caPhase: null })
    rmSync(this.#path(nextCa), { recursive: true, force: true })
  }

  #nextCa(): string {
    for (const file of ['ca.pem', 'ca-key.pem']) need(this.#path(`${nextCa}/${file}`))
    return this.pem(`${nextCa}/ca`)
  }

  #replaceCaFile(text: string): void {
    this.update({ earlierCas: [...new Set([...this.trust.earlierCas, sha256Of(this.pem('ca'))])] })
    this.#write('ca.pem', text)
  }

  #path(file: string): string {
    return join(this.#folder, file)
  }

  #write(file: string, text: string, mode = 0o644): void {
    writing(this.#path(file), () => {
      mkdirSync(this.#folder, { recursive: true, mode: 0o700 })
      writeFileDurably(this.#path(file), text, mode)
    })
  }

  #isUsable(
    { name, commonName, hosts }: WantedCertificate,
    authorities: readonly X509Certificate[],
    withdrawnUntil: string | undefined,
  ): boolean {
    try {
      const certificate = new X509Certificate(this.pem(name))
      return (
        expiryMsOf(certificate) > Date.now() &&
        commonNameOf(certificate) === commonName &&
        (withdrawnUntil === undefined || Date.parse(certificate.validFrom) > Date.parse(withdrawnUntil)) &&
        authorities.some(ca => expiryMsOf(ca) > Date.now() && certificate.verify(ca.publicKey)) &&
        certificate.checkPrivateKey(createPrivateKey(this.pem(`${name}-key`))) &&
        hosts.every(host => (isIP(host) ? certificate.checkIP(host) : certificate.checkHost(host)) !== undefined)
      )
    } catch {
      return false
    }
  }
}
