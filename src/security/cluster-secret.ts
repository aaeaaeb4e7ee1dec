import { createHmac, randomBytes } from 'node:crypto'
import { chmodSync, closeSync, fsyncSync, linkSync, mkdirSync, openSync, rmSync, statSync, writeSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { shellWord } from '../common/shell.js'
import type { ClusterSecret } from '../transport/auth/handshake.js'
import { isCode, syncFolder } from '../runtime/files/files.js'
import { exposureOf } from '../runtime/files/secret-mode.js'
import { readText } from '../runtime/files/text-file.js'
import { StartupError } from '../runtime/process/startup-error.js'

/** The length of 32 bytes in unpadded base64. Hex is longer. */
const charactersMin = 43
const charactersMax = 4_096
/** A secret with fewer distinct characters is not random. */
const differentMin = 10
const secretText = /^[A-Za-z0-9+/=_.:-]+$/

const generate = (): string => randomBytes(32).toString('base64')

class Secret implements ClusterSecret {
  readonly #text: string
  constructor(text: string) {
    this.#text = text
  }
  sign(message: Uint8Array): Uint8Array {
    return new Uint8Array(createHmac('sha256', this.#text).update(message).digest())
  }
}

/** A random secret without a file, for clusters inside one process. */
export const drawClusterSecret = (): ClusterSecret => new Secret(generate())
/** A fixed secret, for simulations and tests that must be deterministic. */
export const clusterSecretOf = (text: string): ClusterSecret => new Secret(text)

/** The path that all of a user's nodes on one host share, like Erlang's cookie file. */
export function defaultClusterSecretFile(home: string): string {
  return join(home, '.karst', 'cluster-secret')
}

/**
 * @param path  '' for the default file, which the first node creates
 * @throws StartupError('config')
 */
export function openClusterSecret(path: string): ClusterSecret {
  if (path !== '') return readClusterSecret(path)
  const home = process.env.HOME ?? homeOfUser()
  if (home === '') {
    throw new StartupError(
      'config',
      'there is no home folder for the cluster secret: pass --cluster-secret-file (all stores and PD ' +
        'members authenticate with the same secret). Create one with: ' +
        'head -c 32 /dev/urandom | base64 > cluster-secret; chmod 600 cluster-secret',
    )
  }
  const standard = defaultClusterSecretFile(home)
  createClusterSecretFile(standard)
  return readClusterSecret(standard)
}

function homeOfUser(): string {
  try {
    return homedir()
  } catch {
    return ''
  }
}

/** Creates the cluster secret's file unless it exists. Creation is atomic, so nodes that start together get the same secret. */
export function createClusterSecretFile(path: string): void {
  try {
    if (statSync(path, { throwIfNoEntry: false }) !== undefined) return
    makeFolder(dirname(path))
    writeOnce(path, `${generate()}\n`)
  } catch (error) {
    throw new StartupError(
      'config',
      `the cluster secret ${path} cannot be created: ${(error as Error).message}. ` +
        'Pass its path with --cluster-secret-file',
      { cause: error },
    )
  }
}

/** Creates a folder in an existing parent. Node's recursive mkdir would loop forever where no folder can be created, as in /proc. */
function makeFolder(path: string): void {
  try {
    mkdirSync(path, { mode: 0o700 })
  } catch (error) {
    if (!isCode(error, 'EEXIST')) throw error
  }
}

function writeOnce(path: string, text: string): void {
  const temporary = `${path}.${process.pid}.${randomBytes(4).toString('hex')}`
  const fd = openSync(temporary, 'wx', 0o600)
  try {
    writeSync(fd, text)
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
  try {
    chmodSync(temporary, 0o600)
    linkSync(temporary, path)
    syncFolder(dirname(path))
  } catch (error) {
    // Another node created the file first, so its secret is used.
    if (!isCode(error, 'EEXIST')) throw error
  } finally {
    rmSync(temporary, { force: true })
  }
}

/** @throws StartupError('config') */
export const readClusterSecret = (path: string): ClusterSecret => new Secret(readSecretFile(path, 'the cluster secret'))

/** @returns the random token in a file that other users cannot read @throws StartupError('config') */
export function readSecretFile(path: string, name: 'the cluster secret' | 'the status token'): string {
  const refused = (why: string, cause?: unknown): StartupError =>
    new StartupError('config', `${name} ${path} ${why}`, cause === undefined ? {} : { cause })
  let text: string
  try {
    const found = statSync(path)
    if (!found.isFile()) throw refused('is not a file')
    const exposure = exposureOf(path, found)
    if (exposure !== undefined) throw refused(exposure)
    if (found.size > charactersMax) throw refused(`has ${found.size} bytes; the limit is ${charactersMax}`)
    text = readText(path).trim()
  } catch (error) {
    if (error instanceof StartupError) throw error
    throw refused(`cannot be read: ${(error as Error).message}`, error)
  }
  const advice = `create one with: head -c 32 /dev/urandom | base64 > ${shellWord(path)}`
  if (text.length < charactersMin)
    throw refused(`is too short: 32 random bytes as base64 or hex are expected; ${advice}`)
  if (!secretText.test(text)) throw refused(`is not one word of base64 or hex; ${advice}`)
  if (new Set(text).size < differentMin) throw refused(`is not random; ${advice}`)
  return text
}
