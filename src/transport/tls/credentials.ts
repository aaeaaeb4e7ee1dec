import { X509Certificate, createPrivateKey } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { isIP } from 'node:net'
import {
  checkServerIdentity,
  createSecureContext,
  type ConnectionOptions,
  type SecureContext,
  type TLSSocket,
} from 'node:tls'
import { OpenConnections } from './open-connections.js'
import { encodingOf } from '../../common/encoding/bytes.js'
import { realTime } from '../../common/real-time.js'

/** Mutual TLS. Give each of the three parts as a file path or as PEM text. Files are read again when they change. */
export interface TlsOptions {
  /** A PEM file with one or more trusted CA certificates. */
  readonly caPath?: string
  /** A PEM file with the certificate, followed by any intermediate certificates. */
  readonly certPath?: string
  /** A PEM file with the unencrypted private key. */
  readonly keyPath?: string
  readonly ca?: string | Uint8Array
  readonly cert?: string | Uint8Array
  readonly key?: string | Uint8Array
}

/** The TLS settings cannot be used. The message names the cause. */
export class TlsConfigError extends Error {
  override readonly name = 'TlsConfigError'
}

export interface Pem {
  readonly ca: string
  readonly cert: string
  readonly key: string
}

export interface LoadedTls {
  readonly pem: Pem
  readonly context: SecureContext
  /** The certificate, then its intermediates. */
  readonly chain: readonly [X509Certificate, ...X509Certificate[]]
  readonly authorities: readonly X509Certificate[]
}

export interface CredentialHooks {
  /** Validates reloaded TLS files. They are used only after it has resolved. */
  readonly check?: (loaded: LoadedTls) => Promise<void>
  readonly onReloaded?: (loaded: LoadedTls) => void
  /** Called when reloading the TLS files fails, once for each new reason. The earlier files stay in use. */
  readonly onReloadFailed?: (reason: string) => void
  /** @returns why a server with this valid certificate must not be used */
  readonly serverRefusal?: (certificate: X509Certificate) => string | undefined
}

/** The files are compared with the loaded ones when they are needed, at most this often. */
export const reloadMs = 1_000
const fileBytesMax = 1 << 20
const partNames = { ca: 'CA', cert: 'certificate', key: 'private key' } as const
type Part = keyof typeof partNames

export const expiryMsOf = (certificate: X509Certificate): number => Date.parse(certificate.validTo)

/** The certificate's common name; '' if its subject has none, or several. */
export function commonNameOf(certificate: X509Certificate): string {
  const name = (certificate.toLegacyObject().subject as { readonly CN?: unknown } | undefined)?.CN
  return typeof name === 'string' ? name : ''
}

/** PEM as OpenSSL reads it, from text that was saved on Windows, concatenated with byte order marks, or indented in YAML. */
function plainPem(bytes: Buffer): string {
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes)
  if (/^308[12]/.test(bytes.toString('hex', 0, 2)) && !text.includes('-----BEGIN')) {
    throw new Error('it is DER or PKCS #12, not PEM. Convert it with openssl x509, openssl pkey or openssl pkcs12')
  }
  return text
    .split(/\r\n|\r|\n/)
    .map(line => line.trim().replace(/\s/g, ' '))
    .join('\n')
    .replace(/----- ?-----/g, '-----\n-----')
}

/** A CA, a certificate and its key. Replaced files apply to new connections, once all three fit together. */
export class TlsCredentials {
  readonly #options: TlsOptions
  readonly #hooks: CredentialHooks
  readonly #dialled = new OpenConnections<X509Certificate>()
  #loaded: LoadedTls
  #readAtMs = realTime.monotonicMs()
  #isChecking = false
  /** Why the latest files are not in use. */
  reloadFailure: string | undefined

  /** @throws TlsConfigError */
  constructor(options: TlsOptions, hooks: CredentialHooks = {}) {
    this.#options = options
    this.#hooks = hooks
    this.#loaded = this.#load(this.#readAll())
  }

  get current(): LoadedTls {
    if (realTime.monotonicMs() - this.#readAtMs >= reloadMs) void this.reload()
    return this.#loaded
  }

  /** Options for `tls.connect` and `https.get`. The server's certificate must name `host`. */
  dialOptions(host: string): ConnectionOptions {
    const { serverRefusal } = this.#hooks
    // rejectUnauthorized is explicit, so that NODE_TLS_REJECT_UNAUTHORIZED cannot turn verification off.
    return {
      host,
      secureContext: this.current.context,
      rejectUnauthorized: true,
      ...(isIP(host) === 0 && { servername: host }),
      ...(serverRefusal && {
        checkServerIdentity: (name, peer) => {
          const refusal = serverRefusal(new X509Certificate(peer.raw))
          return refusal === undefined ? checkServerIdentity(name, peer) : new Error(refusal)
        },
      }),
    }
  }

  /** Registers a long-lived outgoing connection, so that `closeRefusedServers` covers it. */
  follow(socket: TLSSocket): void {
    if (this.#hooks.serverRefusal === undefined) return
    socket.once('secureConnect', () => {
      const raw = (socket.getPeerCertificate() as { readonly raw?: Buffer } | null)?.raw
      if (raw !== undefined) this.#dialled.add(socket, new X509Certificate(raw))
    })
  }

  closeRefusedServers(): void {
    this.#dialled.closeWhere(certificate => this.#hooks.serverRefusal?.(certificate) !== undefined)
  }

  /** Reloads the files. Never rejects. Without a `check` hook, new files are in use when this returns. */
  async reload(): Promise<void> {
    if (this.#isChecking) return
    this.#isChecking = true
    this.#readAtMs = realTime.monotonicMs()
    try {
      const pem = this.#readAll()
      const old = this.#loaded.pem
      if (pem.ca !== old.ca || pem.cert !== old.cert || pem.key !== old.key) {
        const loaded = this.#load(pem)
        if (this.#hooks.check !== undefined) await this.#hooks.check(loaded)
        this.#loaded = loaded
        this.#hooks.onReloaded?.(loaded)
      }
      this.reloadFailure = undefined
    } catch (error) {
      const { message } = error as Error
      if (message !== this.reloadFailure) this.#hooks.onReloadFailed?.(message)
      this.reloadFailure = message
    } finally {
      this.#isChecking = false
    }
  }

  #describe(part: Part): string {
    return `the TLS ${partNames[part]} ${this.#options[`${part}Path`] ?? `in tls.${part}`}`
  }
  #readAll(): Pem {
    return { ca: this.#read('ca'), cert: this.#read('cert'), key: this.#read('key') }
  }

  #read(part: Part): string {
    const { [part]: text, [`${part}Path` as const]: path } = this.#options
    if ((text === undefined) === (path === undefined)) {
      throw new TlsConfigError(
        `TLS needs a CA, a certificate and a key: set exactly one of tls.${part}Path and tls.${part}`,
      )
    }
    return this.#attempt(part, 'cannot be read', () => {
      if (path === undefined) return plainPem(Buffer.from(text!))
      const found = statSync(path)
      if (!found.isFile() || found.size > fileBytesMax)
        throw new Error(`it must be a file of at most ${fileBytesMax} bytes`)
      return plainPem(readFileSync(path))
    })
  }

  #attempt<T>(part: Part, problem: string, run: () => T): T {
    try {
      return run()
    } catch (error) {
      throw new TlsConfigError(`${this.#describe(part)} ${problem}: ${(error as Error).message}`, { cause: error })
    }
  }

  #certificates(part: 'ca' | 'cert', pem: Pem): LoadedTls['chain'] {
    return this.#attempt(part, 'is not valid', () => {
      const [first, ...rest] = pem[part]
        .split(/(?=-----BEGIN )/)
        .filter(block => block.startsWith('-----BEGIN CERTIFICATE'))
        .map(block => new X509Certificate(block))
      if (first === undefined) throw new Error('it contains no PEM certificate')
      return [first, ...rest]
    })
  }

  #load(pem: Pem): LoadedTls {
    const authorities = this.#certificates('ca', pem)
    const chain = this.#certificates('cert', pem)
    const key = this.#attempt('key', 'is not an unencrypted PEM key', () => {
      if (!pem.key.includes('PRIVATE KEY-----')) throw new Error('it contains no PEM private key')
      if (/BEGIN ENCRYPTED|,ENCRYPTED/.test(pem.key))
        throw new Error('it has a passphrase. Remove that with openssl pkey')
      return createPrivateKey(pem.key)
    })
    const [own] = chain
    if (!own.checkPrivateKey(key))
      throw new TlsConfigError(`${this.#describe('key')} does not belong to ${this.#describe('cert')}`)
    if (expiryMsOf(own) < realTime.wallMs())
      throw new TlsConfigError(`${this.#describe('cert')} expired on ${own.validTo}: renew it`)
    if (new realTime.Date(own.validFrom) > new realTime.Date()) {
      throw new TlsConfigError(`${this.#describe('cert')} is not valid before ${own.validFrom}: check the clock`)
    }
    this.#checkRoots(authorities)
    return { pem, chain, authorities, context: this.#attempt('cert', 'cannot be used', () => createSecureContext(pem)) }
  }

  /** OpenSSL accepts a certificate only if it leads to a self-signed one that is valid now. */
  #checkRoots(authorities: readonly X509Certificate[]): void {
    const roots = authorities.filter(({ issuer, subject }) => issuer === subject)
    const problems = roots.map(root =>
      expiryMsOf(root) < realTime.wallMs()
        ? `expired on ${root.validTo}: renew it`
        : new realTime.Date(root.validFrom) > new realTime.Date()
          ? `is not valid before ${root.validFrom}: check the clock`
          : undefined,
    )
    if (problems.includes(undefined)) return
    const noRoot = `has only an intermediate CA: append the root certificate, ${authorities[0]?.issuer.replace(/\n/g, ', ')}`
    throw new TlsConfigError(`${this.#describe('ca')} ${problems[0] ?? noRoot}`)
  }
}
