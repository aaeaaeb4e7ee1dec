/** The cluster's folder on the operator's machine: the topology, the state, the secret, the CA and the certificates. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { packageRoot } from '#package'
import { isCode, readFileIfThere, writeFileDurably } from '../runtime/files/files.js'
import { readTomlText } from '../config/toml.js'
import { CommandError, usageError } from '../runtime/process/command-error.js'
import { createClusterSecretFile, readSecretFile } from '../security/cluster-secret.js'
import { Certificates, need, writing, type IssueOptions } from './certificates.js'
import { clientFiles, type Credentials, type RenderedFile } from './render.js'
import { readState, secretPath, statePath, tlsFolder, type State } from './state.js'
import { parseTopology, topologyTemplate, type Topology } from './topology.js'

export const topologyPath = (folder: string): string => join(folder, 'topology.toml')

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
  const path = topologyPath(folder)
  const text = topologyTemplate(addresses)
  if (existsSync(path)) throw usageError(`${path} exists: edit it, or choose another folder with --cluster`)
  parseTopology(path, text)
  // It may get S3 keys, and others may be able to enter a folder that existed.
  writeFiles(folder, [{ path: 'topology.toml', text, isPrivate: true }])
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
  readonly certificates: Certificates

  /** @throws CommandError */
  constructor(readonly path: string) {
    const file = topologyPath(path)
    if (!existsSync(file))
      throw usageError(`there is no ${file}: run \`karst cluster init ADDRESS...\`, or name the folder with --cluster`)
    this.topology = parseTopology(file, readTomlText(file))
    this.certificates = new Certificates(tlsFolder(path), this.topology)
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
      ...this.certificates.credentials,
    }
  }

  /**
   * Creates the secret, the CA and the certificates that are missing, expired or withdrawn, or lack a host name. Once hosts may
   * have the secret and the CA, it never replaces them.
   */
  async issue(options?: IssueOptions): Promise<void> {
    if (this.state === undefined) createClusterSecretFile(secretPath(this.path))
    need(secretPath(this.path))
    if (this.topology.tls) await this.certificates.issue(this.state?.tls === true, options)
  }

  get expiresAtMs(): number | undefined {
    return this.topology.tls ? this.certificates.expiresAtMs : undefined
  }

  writeClientFiles(): void {
    const alerts = readFileSync(join(packageRoot, 'ops/alerts.yml'), 'utf8')
    writeFiles(this.path, clientFiles(this.topology, this.credentials, alerts))
  }
}
