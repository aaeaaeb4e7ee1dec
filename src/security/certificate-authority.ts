import { createPrivateKey, KeyObject, randomBytes, subtle, X509Certificate } from 'node:crypto'
import { mkdirSync, readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { join, resolve } from 'node:path'
import type * as X509 from '@peculiar/x509'
import { writeFileDurably } from '../runtime/files/files.js'
import { StartupError } from '../runtime/process/startup-error.js'

export interface CertificateFiles {
  readonly caPath: string
  readonly certPath: string
  readonly keyPath: string
}

export interface IssueOptions {
  /** The certificate's common name. Default: the file name. */
  readonly commonName?: string
  /** The subject alternative names: IP addresses and DNS names. Default: loopback. */
  readonly hosts?: readonly string[]
  /** For how many days the certificate is valid. Default 365. -1 creates an expired one. */
  readonly days?: number
  readonly usages?: readonly ('serverAuth' | 'clientAuth')[]
  /** The CA that signs, as the path of its certificate within the folder, without `.pem`. Default `ca`. */
  readonly signer?: string
}

/** What distinguishes a CA's certificate from the ones that it issues. Without a `signingKey`, a certificate is self-signed. */
type Profile = (x509: typeof X509) => {
  readonly extensions: readonly X509.Extension[]
  readonly issuer?: X509.Name
  readonly signingKey?: X509.X509CertificateCreateWithKeyParams['signingKey']
}

const dayMs = 86_400_000
const caDays = 3_650

export const canSign = (key: KeyObject): boolean =>
  /^(rsa|ed25519|prime256v1|secp384r1|secp521r1)$/.test(key.asymmetricKeyDetails?.namedCurve ?? key.asymmetricKeyType!)

/** A CA in a folder. New keys are ECDSA P-256. An existing CA may also have another NIST curve, RSA or Ed25519. */
export class CertificateAuthority {
  readonly folder: string

  /** @param title  starts the common name of a new CA */
  constructor(
    folder: string,
    readonly title = 'karst CA',
  ) {
    this.folder = resolve(folder)
  }

  /** Creates the CA, or replaces it. @throws StartupError('config') */
  async create(): Promise<this> {
    await this.#write('ca', `${this.title} ${randomBytes(4).toString('hex')}`, caDays, x509 => ({
      extensions: [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      ],
    }))
    return this
  }

  filesOf(name: string): CertificateFiles {
    const { folder } = this
    return {
      caPath: join(folder, 'ca.pem'),
      certPath: join(folder, `${name}.pem`),
      keyPath: join(folder, `${name}-key.pem`),
    }
  }

  /** Writes NAME.pem and NAME-key.pem. @throws StartupError('config') */
  async issue(name: string, options: IssueOptions = {}): Promise<CertificateFiles> {
    const {
      commonName = name,
      hosts = ['127.0.0.1', 'localhost'],
      days = 365,
      usages = ['serverAuth', 'clientAuth'],
      signer = 'ca',
    } = options
    await this.#write(name, commonName, days, x509 => {
      const { certPath, keyPath } = this.filesOf(signer)
      // While the CA is being replaced the file has two certificates, and Node reads the first.
      const first = new X509Certificate(readFileSync(certPath))
      const key = createPrivateKey(readFileSync(keyPath))
      if (!first.checkPrivateKey(key)) throw new Error(`${keyPath} is not the key of ${certPath}`)
      if (!canSign(key))
        throw new Error(`${keyPath} is not an RSA, Ed25519, P-256, P-384 or P-521 key; run karst cluster replace-ca`)
      const ca = new x509.X509Certificate(first.raw)
      const caId = ca.getExtension(x509.SubjectKeyIdentifierExtension)
      const algorithm = { ...ca.publicKey.algorithm, hash: 'SHA-256' }
      return {
        issuer: ca.subjectName,
        signingKey: key.toCryptoKey(algorithm, false, ['sign']),
        extensions: [
          new x509.SubjectAlternativeNameExtension(hosts.map(value => ({ type: isIP(value) ? 'ip' : 'dns', value }))),
          new x509.ExtendedKeyUsageExtension(usages.map(usage => x509.ExtendedKeyUsage[usage])),
          ...(caId === null ? [] : [new x509.AuthorityKeyIdentifierExtension(caId.keyId)]),
        ],
      }
    })
    return this.filesOf(name)
  }

  async #write(name: string, commonName: string, days: number, profile: Profile): Promise<void> {
    // The library is slow to load, and most commands that use this class issue nothing. It needs the polyfill first.
    await import('reflect-metadata')
    const x509 = await import('@peculiar/x509')
    const { publicKey, privateKey } = await subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, true, ['sign'])
    const subject = new x509.Name([{ CN: [{ utf8String: commonName }] }])
    // X.509 allows no fractions of a second.
    const nowMs = new Date().setUTCMilliseconds(0)
    try {
      const { extensions, issuer = subject, signingKey = privateKey } = profile(x509)
      const certificate = await x509.X509CertificateGenerator.create({
        subject,
        issuer,
        publicKey,
        signingKey,
        notBefore: new Date(nowMs),
        notAfter: new Date(nowMs + days * dayMs),
        extensions: [...extensions, await x509.SubjectKeyIdentifierExtension.create(publicKey)],
      })
      const { certPath, keyPath } = this.filesOf(name)
      mkdirSync(this.folder, { recursive: true, mode: 0o700 })
      writeFileDurably(keyPath, KeyObject.from(privateKey).export({ type: 'sec1', format: 'pem' }).toString(), 0o600)
      writeFileDurably(certPath, `${certificate.toString('pem')}\n`, 0o644)
    } catch (cause) {
      const reason = (cause as Error).message
      throw new StartupError('config', `cannot create certificates in ${this.folder}: ${reason}`, { cause })
    }
  }
}
