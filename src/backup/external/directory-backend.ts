import { randomUUID } from 'node:crypto'
import { constants, link, readlink, realpath, rename, rm, type FileHandle } from 'node:fs/promises'
import { isAbsolute, join } from 'node:path'
import { ignore } from '../../common/assert.js'
import {
  ExternalStorageError,
  type ByteRange,
  type ExternalStorageErrorCode,
} from '../../meta/files/external-storage.js'
import { isCode } from '../../runtime/files/files.js'
import { openFile } from '../../runtime/files/open-file.js'
import { makeBackupFolder } from '../../runtime/files/private-files.js'
import type { Backend, Consumer } from './backend.js'

/** Rejects if a request may not use a path. @param path  has no symbolic links @param shown  as the request named it */
export type PathCheck = (path: string, shown: string) => Promise<void>

const chunkBytes = 512 << 10
const writeBytesMax = 16 << 20
const asFolder = constants.O_RDONLY | constants.O_DIRECTORY
/** Open without blocking, because opening a named pipe would otherwise block a thread. */
const asFile = constants.O_RDONLY | constants.O_NONBLOCK | constants.O_NOCTTY

/** A path that leads to an open file, whatever has happened to its name since. */
const pathOf = (handle: FileHandle): string => `/proc/self/fd/${handle.fd}`

const errorCodes: Readonly<Record<string, ExternalStorageErrorCode>> = {
  ENOENT: 'missing',
  EACCES: 'denied',
  EPERM: 'denied',
  EROFS: 'denied',
  ENOTDIR: 'invalid',
  ELOOP: 'invalid',
  ENAMETOOLONG: 'invalid',
}

function failure(action: string, shown: string, error: unknown): ExternalStorageError {
  if (error instanceof ExternalStorageError) return error
  const { code = '', message } = error as NodeJS.ErrnoException
  const advice = code === 'ENOENT' ? '. Every store needs the same directory at this path' : ''
  // Use only the start of the error's message, because the rest names the descriptor's path.
  return new ExternalStorageError(
    errorCodes[code] ?? 'failed',
    `cannot ${action} ${shown}: ${message.split(',')[0]}${advice}`,
  )
}

/**
 * A directory that other users may change at any time. So each file and folder is checked after it has been opened, and is then used
 * through its descriptor: a link that is swapped in later has no effect.
 */
export class DirectoryBackend implements Backend {
  readonly #root: string
  readonly #check: PathCheck
  /** The path below which it reads: the root, or the root's descriptor while a write is confirmed. */
  readonly #readRoot: string

  private constructor(root: string, check: PathCheck, readRoot = root) {
    this.#root = root
    this.#readRoot = readRoot
    this.#check = check
  }

  /** The directory must exist. A store that lacks the shared file system then fails, instead of writing to its own disk. */
  static async open(root: string, check: PathCheck): Promise<DirectoryBackend> {
    if (!isAbsolute(root) || root.includes('\0')) {
      throw new ExternalStorageError(
        'invalid',
        `cannot use the directory ${JSON.stringify(root)}: give an absolute path`,
      )
    }
    const backend = new DirectoryBackend(root, check)
    try {
      await (await backend.#open(root, asFolder, root)).close()
    } catch (error) {
      throw failure('use', root, error)
    }
    return backend
  }

  describe(name: string): string {
    return this.#root.replace(/\/*$/, '/') + name
  }

  async write(
    name: string,
    bytes: Uint8Array,
    signal: AbortSignal,
    confirm?: (here: Backend) => Promise<void>,
    isNew = false,
  ): Promise<void> {
    const shown = this.describe(name)
    const parts = name.split('/')
    const last = parts.pop()!
    const folders: FileHandle[] = []
    let refusal: unknown
    try {
      folders.push(await this.#open(this.#root, asFolder, shown))
      folders.push(...(await this.#openExisting(folders[0]!, parts, shown)))
      for (const part of parts.slice(folders.length - 1)) {
        const path = join(pathOf(folders.at(-1)!), part)
        await makeBackupFolder(path)
        folders.push(await this.#open(path, asFolder, shown))
      }
      const target = join(pathOf(folders.at(-1)!), last)
      await this.#check(join(await realpath(pathOf(folders.at(-1)!)), last), shown)
      const isPlaced = await placeFile(target, bytes, signal, isNew, async () => {
        await confirm?.(new DirectoryBackend(this.#root, this.#check, pathOf(folders[0]!))).catch((error: unknown) => {
          refusal = error
          throw error
        })
      })
      await Promise.all(folders.map(folder => folder.sync()))
      if (!isPlaced) throw new ExternalStorageError('exists', `cannot write ${shown}: it exists, with other contents`)
    } catch (error) {
      throw error === refusal ? error : failure('write', shown, error)
    } finally {
      await Promise.all(folders.map(folder => folder.close()))
    }
  }

  async stream(name: string, consume: Consumer, _signal: AbortSignal, range?: ByteRange): Promise<void> {
    const shown = this.describe(name)
    const file = await this.#open(`${this.#readRoot}/${name}`, asFile, shown).catch((error: unknown) => {
      throw failure('read', shown, error)
    })
    try {
      await consume(chunksOf(file, shown, range))
    } finally {
      await file.close()
    }
  }

  close(): void {}

  /**
   * Opens the folders of a path below the root, up to the first that fails. They are opened together, because each step waits for an
   * iteration of the event loop, and the checkpoint of a log backup waits for the steps of three writes.
   */
  async #openExisting(root: FileHandle, parts: readonly string[], shown: string): Promise<FileHandle[]> {
    const paths = parts.map((_part, at) => join(pathOf(root), ...parts.slice(0, at + 1)))
    const all = await Promise.all(paths.map(path => this.#open(path, asFolder, shown).catch(() => undefined)))
    const failed = all.indexOf(undefined)
    if (failed >= 0) await Promise.all(all.splice(failed).map(async folder => await folder?.close()))
    return all as FileHandle[]
  }

  async #open(path: string, flags: number, shown: string): Promise<FileHandle> {
    const expected = await realpath(path)
    await this.#check(expected, shown)
    const handle = await openFile(path, flags)
    try {
      // Linux adds the suffix once the file is replaced or deleted. `realpath` would then fail, as if there were no such file.
      if ([expected, `${expected} (deleted)`].includes(await readlink(pathOf(handle)))) return handle
      const actual = await realpath(pathOf(handle)).catch((error: unknown) => {
        if (!isCode(error, 'ENOENT')) throw error
        throw new ExternalStorageError('failed', `${shown} was moved while it was opened: try again`)
      })
      await this.#check(actual, shown)
      return handle
    } catch (error) {
      await handle.close()
      throw error
    }
  }
}

/** Like `rename`, but it replaces no file where the file system has hard links. @returns false if the target exists */
async function renameToNew(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to)
  } catch (error) {
    if (isCode(error, 'EEXIST')) return false
    if (!['EPERM', 'ENOTSUP', 'ENOSYS'].some(code => isCode(error, code))) throw error
    await rename(from, to)
  }
  return true
}

/**
 * @param confirm  runs while the temporary file exists. If the folder is rolled back after it, that file is gone and the rename fails.
 * @returns false if the file was to be new, and exists
 */
async function placeFile(
  target: string,
  bytes: Uint8Array,
  signal: AbortSignal,
  isNew: boolean,
  confirm: () => Promise<void>,
): Promise<boolean> {
  const temporary = join(target, '..', `${randomUUID()}.tmp`)
  const file = await openFile(temporary, 'wx', 0o600)
  try {
    // `writeFile` would take an iteration of the event loop for every 512 KiB.
    for (let at = 0; at < bytes.length;) {
      signal.throwIfAborted()
      at += (await file.write(bytes, at, Math.min(writeBytesMax, bytes.length - at))).bytesWritten
    }
    await file.sync()
    await confirm()
    // A sync can hang for long, and the caller may have written a newer file of this name since it gave up.
    signal.throwIfAborted()
    if (isNew) return await renameToNew(temporary, target)
    await rename(temporary, target)
    return true
  } finally {
    await file.close()
    await rm(temporary, { force: true }).catch((error: unknown) => {
      ignore(error, 'readers pass over a temporary file')
    })
  }
}

async function* chunksOf(file: FileHandle, shown: string, range: ByteRange | undefined): AsyncIterable<Buffer> {
  try {
    if (!(await file.stat()).isFile())
      throw new ExternalStorageError('invalid', `cannot read ${shown}: it is not a regular file`)
    yield* file.createReadStream({ autoClose: false, highWaterMark: chunkBytes, ...range })
  } catch (error) {
    throw failure('read', shown, error)
  }
}
