/** The cluster's folder on the operator's machine: the topology, the state, the secret, the CA and the certificates. */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { dirname, join } from 'node:path'
import { packageRoot } from '#package'
import { shellWord } from '../../common/shell.js'
import { isCode, readFileIfThere, writeFileDurably } from '../../server/data/files.js'
import { readText } from '../../server/data/text-file.js'
import { CertificateAuthority } from '../../server/network/certificate-authority.js'
import { createClusterSecretFile, readSecretFile } from '../../server/network/cluster-secret.js'
import { CommandError, usageError } from '../output.js'
import { certificateOf, clientFiles } from './render.js'
import type { Credentials, RenderedFile } from './render.js'
import { readState, secretPath, statePath, tlsFolder } from './state.js'
import type { State } from './state.js'
import { parseTopology, topologyTemplate } from './topology.js'
import type { Topology } from './topology.js'

export const topologyPath = (folder: string): string => join(folder, 'topology.toml')

/** Turns a failed write into a message. */
function writing(path: string, write: () => void): void {
  try {
    write()
  } catch (error) {
    throw new CommandError('WriteFailed', `cannot write ${path}: ${(error as Error).message}`)
  }
}

export function writeFiles(root: string, files: readonly RenderedFile[]): void {
  for (const { path, text, isPrivate } of files) {
    const target = join(root, path)
    writing(target, () => {
      mkdirSync(root, { recursive: true, mode: 0o700 })
      mkdirSync(dirname(target), { recursive: true })
      writeFileDurably(target, text, isPrivate ? 0o600 : 0o644)
    })
  }
}

/** @throws CommandError */
export function createFolder(folder: string, addresses: readonly string[]): void {
  const [path, text] = [topologyPath(folder), topologyTemplate(addresses)]
  if (existsSync(path)) throw usageError(`${path} exists: edit it, or choose another folder with --cluster`)
  parseTopology(path, text)
  writeFiles(folder, [{ path: 'topology.toml', text }])
}

function isRunning(pid: number): boolean {
  try {
    return pid > 0 && pid !== process.pid && process.kill(pid, 0)
  } catch (error) {
    return isCode(error, 'EPERM')
  }
}

export class ClusterFolder {
  readonly topology: Topology
  readonly #authority: CertificateAuthority

  /** @throws CommandError */
  constructor(readonly path: string) {
    const file = topologyPath(path)
    if (!existsSync(file))
      throw usageError(`there is no ${file}: run \`karst cluster init ADDRESS...\`, or name the folder with --cluster`)
    this.topology = parseTopology(file, readText(file))
    this.#authority = new CertificateAuthority(tlsFolder(path))
  }

  /** Runs `work` unless another command is changing the cluster from this folder. */
  async locked<T>(work: () => Promise<T>): Promise<T> {
    const lock = join(this.path, 'lock')
    const owner = Number(readFileIfThere(lock))
    if (isRunning(owner))
      throw new CommandError('Busy', `process ${owner} is changing this cluster. If it is not karst, delete ${lock}`)
    writing(lock, () => {
      if (!Number.isNaN(owner)) rmSync(lock, { force: true })
      writeFileSync(lock, String(process.pid), { flag: 'wx' })
    })
    try {
      return await work()
    } finally {
      rmSync(lock, { force: true })
    }
  }

  get state(): State | undefined {
    return readState(this.path)
  }

  save(state: State): void {
    writing(statePath(this.path), () => writeFileDurably(statePath(this.path), `${JSON.stringify(state, null, 2)}\n`))
  }

  /** The secret and the PEM files as they are. A missing PEM file is empty. */
  get credentials(): Credentials {
    return {
      secret: `${readSecretFile(secretPath(this.path), 'the cluster secret')}\n`,
      pem: name => readFileIfThere(join(this.#authority.folder, `${name}.pem`)) ?? '',
    }
  }

  /**
   * Creates the secret, the CA and the certificates that are missing, have expired or lack a host name. Once hosts may
   * have the secret and the CA, they are never replaced.
   * @param renew  issue every certificate anew
   */
  issue({ renew = false, days = 365 } = {}): void {
    const authority = this.#authority
    const need = (path: string): void => {
      if (!existsSync(path))
        throw new CommandError('NotFound', `${shellWord(path)} is missing: put it back from your copy`)
    }
    if (this.state === undefined) createClusterSecretFile(secretPath(this.path))
    need(secretPath(this.path))
    if (!this.topology.tls) return
    const ca = authority.filesOf('ca')
    if (this.state?.tls !== true && !existsSync(ca.certPath)) authority.create()
    need(ca.certPath)
    for (const [name, commonName, hosts] of this.#wanted()) {
      if (!renew && this.#isUsable(name, hosts)) continue
      need(ca.keyPath)
      const names = hosts.map(host => `${isIP(host) ? 'IP' : 'DNS'}:${host}`)
      authority.issue(name, { commonName, days, hosts: names.join(',') || `DNS:${name}.invalid` })
    }
  }

  /** When the first certificate expires, including the CA's. */
  get expiresAtMs(): number | undefined {
    if (!this.topology.tls) return undefined
    const texts = ['ca', ...this.#wanted().map(([name]) => name)].map(this.credentials.pem).filter(Boolean)
    return Math.min(...texts.map(text => Date.parse(new X509Certificate(text).validTo)))
  }

  writeClientFiles(): void {
    const alerts = readFileSync(join(packageRoot, 'ops/alerts.yml'), 'utf8')
    writeFiles(this.path, clientFiles(this.topology, this.credentials, alerts))
  }

  /** The file name, common name and host names of each certificate. All hosts have one common name, which makes it admin on each. */
  #wanted(): (readonly [string, string, readonly string[]])[] {
    const { hosts, clients, tidbHosts } = this.topology
    return [
      ...hosts.map(({ address }) => [certificateOf(address), 'node', [address]] as const),
      ...Object.values(clients)
        .flat()
        .map(name => [name, name, name === 'tidb' ? tidbHosts : []] as const),
    ]
  }

  #isUsable(name: string, hosts: readonly string[]): boolean {
    const { caPath, certPath, keyPath } = this.#authority.filesOf(name)
    try {
      const certificate = new X509Certificate(readFileSync(certPath))
      return (
        Date.parse(certificate.validTo) > Date.now() &&
        certificate.verify(new X509Certificate(readFileSync(caPath)).publicKey) &&
        certificate.checkPrivateKey(createPrivateKey(readFileSync(keyPath))) &&
        hosts.every(host => (isIP(host) ? certificate.checkIP(host) : certificate.checkHost(host)) !== undefined)
      )
    } catch {
      return false
    }
  }
}
