import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { StartupError } from '../runtime/process/startup-error.js'

export interface CertificateFiles {
  readonly caPath: string
  readonly certPath: string
  readonly keyPath: string
}

export interface IssueOptions {
  /** The certificate's common name. Default: the file name. */
  readonly commonName?: string
  /** Subject alternative names. Default: loopback. */
  readonly hosts?: string
  /** For how many days the certificate is valid. Default 365. -1 creates an expired one. */
  readonly days?: number
  readonly usages?: string
  /** The CA that signs, as the path of its certificate within the folder, without `.pem`. Default `ca`. */
  readonly signer?: string
}

const opensslMsMax = 60_000

/** The archive and the Debian package have an `openssl` beside their Node. Any other installation uses the system's. */
function opensslCommand(): { readonly program: string; readonly env: NodeJS.ProcessEnv } {
  const shipped = join(dirname(process.execPath), 'bin/openssl')
  // The system's configuration may have options that only the system's own build knows.
  return existsSync(shipped)
    ? { program: shipped, env: { ...process.env, OPENSSL_CONF: '/dev/null' } }
    : { program: 'openssl', env: process.env }
}

/** A CA in a folder. It runs the `openssl` program. */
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
  create(): this {
    mkdirSync(this.folder, { recursive: true, mode: 0o700 })
    const extensions = 'basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign\nsubjectKeyIdentifier=hash'
    this.#sign('ca', `${this.title} ${randomBytes(4).toString('hex')}`, extensions, [
      '-signkey',
      'ca-key.pem',
      '-days',
      '3650',
    ])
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
  issue(name: string, options: IssueOptions = {}): CertificateFiles {
    const {
      commonName = name,
      hosts = 'IP:127.0.0.1,DNS:localhost',
      days = 365,
      usages = 'serverAuth,clientAuth',
      signer = 'ca',
    } = options
    this.#sign(name, commonName, `subjectAltName=${hosts}\nextendedKeyUsage=${usages}\nauthorityKeyIdentifier=keyid`, [
      '-CA',
      `${signer}.pem`,
      '-CAkey',
      `${signer}-key.pem`,
      '-days',
      String(days),
    ])
    return this.filesOf(name)
  }

  /** The certificate and its key in the format that browsers import. @returns the path */
  exportForBrowser(name: string, password: string): string {
    this.#run([
      'pkcs12',
      '-export',
      '-in',
      `${name}.pem`,
      '-inkey',
      `${name}-key.pem`,
      '-out',
      `${name}.p12`,
      '-passout',
      `pass:${password}`,
    ])
    return join(this.folder, `${name}.p12`)
  }

  #sign(name: string, commonName: string, extensions: string, signer: readonly string[]): void {
    // A configuration of its own makes the result independent of the system's openssl.cnf.
    writeFileSync(join(this.folder, 'openssl.cnf'), `[req]\ndistinguished_name=dn\n[dn]\n[extensions]\n${extensions}\n`)
    this.#run(['ecparam', '-name', 'prime256v1', '-genkey', '-noout', '-out', `${name}-key.pem`])
    chmodSync(join(this.folder, `${name}-key.pem`), 0o600)
    const request = this.#run([
      'req',
      '-new',
      '-config',
      'openssl.cnf',
      '-key',
      `${name}-key.pem`,
      '-subj',
      `/CN=${commonName}`,
    ])
    this.#run(
      [
        'x509',
        '-req',
        '-sha256',
        ...signer,
        '-set_serial',
        `0x${randomBytes(12).toString('hex')}`,
        '-extfile',
        'openssl.cnf',
        '-extensions',
        'extensions',
        '-out',
        `${name}.pem`,
      ],
      request,
    )
  }

  #run(args: readonly string[], input = ''): string {
    const { program, env } = opensslCommand()
    try {
      return execFileSync(program, args, {
        env,
        cwd: this.folder,
        input,
        stdio: 'pipe',
        encoding: 'utf8',
        timeout: opensslMsMax,
      })
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      const reason = code === 'ENOENT' ? 'the openssl program was not found: install it' : message
      throw new StartupError('config', `cannot create certificates in ${this.folder}: ${reason}`, { cause: error })
    }
  }
}
