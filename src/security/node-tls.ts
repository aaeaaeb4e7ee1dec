import type { X509Certificate } from 'node:crypto'
import { grantsOf, noGrants } from '../meta/grants.js'
import type { RegistrySource } from '../meta/registry.js'
import type { Env } from '../common/env.js'
import { Identity, roles, type Denial, type Role } from '../common/roles.js'
import { Tenant } from '../common/tenant.js'
import { TlsAcceptor, type ClientRefusal } from '../transport/tls/acceptor.js'
import {
  commonNameOf,
  expiryMsOf,
  reloadMs,
  TlsConfigError,
  TlsCredentials,
  type LoadedTls,
} from '../transport/tls/credentials.js'
import type { TlsSettings } from '../config/security-fields.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { TlsFindings } from './security-conditions.js'
import { AccessFile, listedRoleOf, tlsFilesChecksum, withdrawalOf } from './access-list.js'
import { isLoopback } from '../runtime/network/advertise.js'
import { CountedLog } from '../runtime/network/counted-log.js'
import type { GrantOptions, GrantPolicy } from './grant-checks.js'
import { caExpiryMs, certificateWarnings, checkNodeCertificate } from './node-certificate.js'

/** The TLS of one node: its certificate, the roles of its clients, and their logs and metrics. */
export class NodeTls implements TlsFindings, GrantPolicy {
  readonly credentials: TlsCredentials
  readonly acceptor: TlsAcceptor
  readonly #settings: TlsSettings
  readonly #access: AccessFile
  readonly #log: Env['log']
  readonly #refusals: CountedLog
  readonly #denials: CountedLog
  #grants = noGrants
  /** The grants in a store's copy, until PD has confirmed or replaced it. */
  #unconfirmed = noGrants
  /** While it is true, a name without a grant may have one that this node has not learned. No tenant gets a final refusal then. */
  #awaitsGrants = (): boolean => false
  #reloadTimer: NodeJS.Timeout | undefined
  #expiry: { readonly of: LoadedTls; readonly node: number; readonly ca: number } | undefined

  /** @throws StartupError('config') */
  constructor(settings: TlsSettings, log: Env['log']) {
    this.#settings = settings
    this.#log = log
    this.#refusals = new CountedLog(log, 'security.refused')
    this.#denials = new CountedLog(log, 'security.denied')
    try {
      this.credentials = this.#open()
      this.#access = new AccessFile(settings.caPath, settings.needsAccessList)
    } catch (error) {
      throw startupErrorOf(error)
    }
    this.acceptor = new TlsAcceptor(this.credentials, {
      identify: (certificate, remote) => {
        const reason = this.#withdrawal('client', certificate)
        return reason === undefined ? this.identify(commonNameOf(certificate), remote) : { code: 'Tls', reason }
      },
      onRefused: (remote, reason) => {
        this.#refusals.add({ remote, reason })
      },
    })
  }

  #open(): TlsCredentials {
    return new TlsCredentials(this.#settings, {
      serverRefusal: certificate => this.#withdrawal('server', certificate),
      check: loaded => this.#check(loaded),
      onReloaded: ({ chain: [own] }) => {
        this.#log('info', 'security.reloaded', { name: commonNameOf(own), expires: own.validTo })
      },
      onReloadFailed: reason => {
        this.#log('warn', 'security.reload-failed', { reason })
      },
    })
  }

  #withdrawal(whose: 'client' | 'server', certificate: X509Certificate): string | undefined {
    const reason = withdrawalOf(this.#access.list, certificate)
    return reason && `the ${whose}'s TLS certificate ${reason}`
  }

  /** Applies a changed access list, also to the connections that are open. */
  #reloadAccess(): void {
    const [access, { failure, list: before }] = [this.#access, this.#access]
    const hasChanged = access.reload()
    if (access.failure !== undefined && access.failure !== failure)
      this.#log('warn', 'security.reload-failed', { reason: access.failure })
    if (!hasChanged) return
    this.#log('info', 'security.access-reloaded', { withdrawn: Object.keys(access.list.withdrawn).length })
    this.credentials.closeRefusedServers()
    this.acceptor.disconnect(({ commonName: name }, certificate, remote) => {
      const hasOtherRole = this.#standingOf(name, before) !== this.#standingOf(name)
      const reason =
        this.#withdrawal('client', certificate) ?? (hasOtherRole ? `the role of "${name}" has changed` : undefined)
      if (reason !== undefined) this.#refusals.add({ remote, reason })
      return reason !== undefined
    })
  }

  /** Checks the files, and from then on watches them. Await it before the node listens. @throws StartupError('config') */
  async start(): Promise<void> {
    // Reload on a timer. Checking new files takes a TLS handshake, which is too slow to do when a connection needs them.
    this.#reloadTimer = setInterval(() => {
      this.#reloadAccess()
      void this.credentials.reload()
    }, reloadMs).unref()
    await this.#check(this.credentials.current).catch((error: unknown) => {
      throw startupErrorOf(error)
    })
  }

  /** Call it before the server listens. @param folder  undefined for data in memory @throws StartupError('config') */
  useDataFolder(folder: string | undefined): void {
    if (folder !== undefined) atStartup(() => this.#access.bindTo(folder))
  }

  /** For `karst node`, whose stores each use their own folder. Call it before the node listens. @throws StartupError('config') */
  checkDataFolders(folders: readonly string[]): void {
    atStartup(() => this.#access.checkAgainst(folders))
  }

  get hasAccessList(): boolean {
    return this.#access.isInUse
  }

  close(): void {
    clearInterval(this.#reloadTimer)
  }

  async #check(loaded: LoadedTls): Promise<void> {
    await checkNodeCertificate(loaded, this.#settings)
    for (const text of certificateWarnings(loaded, this.#settings)) this.#log('warn', 'config.warning', { text })
  }

  /** For a PD member, whose own state may be behind while it has no leader. */
  awaitGrantsWhile(isBehind: () => boolean): void {
    this.#awaitsGrants = isBehind
  }

  /**
   * Follows the cluster's grants. A tenant that loses a right loses its connections, which ends its streams, watches and forwarded calls.
   * @param source  a store's copy counts only once it is current, because it may have missed a withdrawal
   */
  followGrants(source: RegistrySource): void {
    if (source.isCurrent !== undefined) this.#awaitsGrants = () => source.isCurrent === false
    const update = (): void => {
      const before = this.#grants
      this.#unconfirmed = source.isCurrent === false ? grantsOf(source.registry) : noGrants
      const grants = (this.#grants = source.isCurrent === false ? noGrants : grantsOf(source.registry))
      if (grants === before) return
      this.acceptor.disconnect(({ commonName: name, standing }, _certificate, remote) => {
        const had = before.tenant(name)
        const has = grants.tenant(name)
        if (had === undefined && has === undefined) return false
        const isKept = this.#standingOf(name) === standing && (standing !== 'tenant' || !had || has!.includes(had))
        if (!isKept) this.#refusals.add({ remote, reason: `the grants of "${name}" have changed` })
        return !isKept
      })
    }
    source.onRegistryChange(update)
    update()
  }

  grantRefusal(name: string, { despiteRoles }: GrantOptions = {}): string | undefined {
    if (!this.#isAllowed(name)) return `security.cert-allowed-cn does not list "${name}": add it there first`
    const listed = this.#listedRole(name)
    if (listed !== undefined && despiteRoles !== true)
      return (
        `"${name}" has the role ${listed} for all keyspaces, which a grant cannot limit: use another name, ` +
        'or pass --despite-role and then remove the role'
      )
    return this.#hasRoleLists
      ? undefined
      : 'the role lists are empty, so every certificate is an admin: set security.admin-cn first'
  }

  /** @returns the client with this name, or why it is refused */
  identify(name: string, remote: string): Identity | ClientRefusal {
    const standing = this.#standingOf(name)
    if (standing !== undefined) {
      const onDenied = (denial: Denial): void => {
        this.#denials.add({ remote, ...denial })
      }
      return new Identity(name, standing, onDenied, one => this.#tenantOf(one))
    }
    const keys = this.#isAllowed(name)
      ? 'security.admin-cn, read-write-cn or read-only-cn, or give it keyspaces with karst ctl grant'
      : 'security.cert-allowed-cn'
    if (this.#awaitsGrants() && this.#isAllowed(name))
      return { code: 'Other', reason: `${startingText(name)}. If it is a node's name, add it to security.admin-cn` }
    return {
      code: 'NameRefused',
      reason: `the name "${name}" of the client's TLS certificate is not allowed: add it to ${keys}`,
    }
  }

  /** Another node may forward a tenant's calls before this one knows its grants. */
  #tenantOf(name: string): Tenant {
    return (
      this.#grants.tenant(name) ?? new Tenant(name, new Map(), this.#awaitsGrants() ? startingText(name) : undefined)
    )
  }

  #isAllowed(name: string): boolean {
    return this.#settings.allowedNames.length === 0 || this.#settings.allowedNames.includes(name)
  }

  get #hasRoleLists(): boolean {
    return roles.some(role => this.#settings.names[role].length > 0)
  }

  #listedRole(name: string, access = this.#access.list): Role | undefined {
    if (name !== '' && name === commonNameOf(this.credentials.current.chain[0])) return 'admin'
    if (!this.#isAllowed(name)) return undefined
    return roles.find(role => this.#settings.names[role].includes(name)) ?? listedRoleOf(access, name)
  }

  /** @returns undefined if the name is refused */
  #standingOf(name: string, access = this.#access.list): Identity['standing'] | undefined {
    const listed = this.#listedRole(name, access)
    if (listed !== undefined || !this.#isAllowed(name)) return listed
    if (this.#grants.tenant(name) !== undefined) return 'tenant'
    // Without role lists every other allowed certificate may do everything, as in TiKV. config/any-name.ts asks for the consent.
    return this.#hasRoleLists || this.#unconfirmed.tenant(name) !== undefined ? undefined : 'admin'
  }

  get reloadFailure(): string | undefined {
    return this.credentials.reloadFailure ?? this.#access.failure
  }

  get expiryMs(): TlsFindings['expiryMs'] {
    const loaded = this.credentials.current
    // Finding the CA's path verifies signatures, which is too slow for every heartbeat.
    if (this.#expiry?.of !== loaded)
      this.#expiry = { of: loaded, node: Math.min(...loaded.chain.map(expiryMsOf)), ca: caExpiryMs(loaded) }
    return this.#expiry
  }

  metrics(): Record<string, number> {
    const [{ node, ca }, { authorities, chain }] = [this.expiryMs, this.credentials.current]
    const secondsLeft = (expiryMs: number): number => Math.round((expiryMs - Date.now()) / 1_000)
    return {
      'tls_certificate_expiry_seconds{certificate="node"}': secondsLeft(node),
      'tls_certificate_expiry_seconds{certificate="ca"}': secondsLeft(ca),
      tls_reload_failing: this.reloadFailure === undefined ? 0 : 1,
      tls_files_checksum: tlsFilesChecksum([...authorities, ...chain], this.#access.text),
      tls_refused_connections_total: this.#refusals.count,
      tls_denied_requests_total: this.#denials.count,
    }
  }
}

const startingText = (name: string): string =>
  `the name "${name}" has no role here, and the server has not received the grants from PD's leader yet`

const startupErrorOf = (error: unknown): unknown =>
  error instanceof TlsConfigError ? new StartupError('config', error.message, { cause: error }) : error

function atStartup(check: () => void): void {
  try {
    check()
  } catch (error) {
    throw startupErrorOf(error)
  }
}

/** Logs one warning if a node without TLS listens beyond loopback. @param addresses  '': that listener is off */
export function warnIfExposed(env: Pick<Env, 'log'>, addresses: readonly string[]): void {
  const exposed = [...new Set(addresses)].filter(address => address !== '' && !isLoopback(address))
  if (exposed.length === 0) return
  env.log('warn', 'security.no-tls', {
    addresses: exposed.join(','),
    advice: 'anyone who can reach these addresses can read and change all data; see docs/deploy/tls.md',
  })
}
