import { randomUUID } from 'node:crypto'
import { open, opendir, readdir, readFile, rename, rm, stat, type FileHandle } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { ignore } from '../../common/assert.js'
import { makeBackupFolder } from '../../runtime/files/private-files.js'
import { BackupError } from '../errors.js'
import type { BackupStorage, SharedLocation } from './api.js'

export class DirectoryStorage implements BackupStorage {
  readonly endpoint = ''
  readonly #root: string
  readonly #create: (path: string) => Promise<FileHandle>

  constructor(root: string, create = (path: string): Promise<FileHandle> => open(path, 'wx', 0o600)) {
    this.#root = resolve(root)
    this.#create = create
  }

  describe(path: string): string {
    return join(this.#root, path)
  }

  location(): Promise<SharedLocation> {
    return Promise.resolve({ directory: this.#root, s3: undefined })
  }

  async write(path: string, bytes: Uint8Array): Promise<void> {
    const target = this.describe(path)
    const temporary = `${target}.${randomUUID()}.tmp`
    try {
      const firstNew = await makeBackupFolder(dirname(target))
      await syncAndClose(await this.#create(temporary), bytes)
      await rename(temporary, target)
      for (let folder = dirname(target); ; folder = dirname(folder)) {
        await syncAndClose(await open(folder))
        if (firstNew === undefined || folder === dirname(firstNew)) break
      }
    } catch (error) {
      await rm(temporary, { force: true }).catch((second: unknown) => {
        ignore(second, 'the first error is reported')
      })
      throw failure('write', target, error)
    }
  }

  read(path: string): Promise<Buffer | undefined> {
    return this.#ifPresent<Buffer>(path, target => readFile(target))
  }

  async folders(): Promise<string[]> {
    return (await this.#ifPresent('', target => readdir(target))) ?? []
  }

  async sizes(folder: string): Promise<Map<string, number>> {
    const sizes = new Map<string, number>()
    for (const name of (await this.#ifPresent(folder, target => readdir(target))) ?? []) {
      const found = await this.#ifPresent(`${folder}/${name}`, target => stat(target))
      if (found !== undefined) sizes.set(name, found.size)
    }
    return sizes
  }

  async *files(folder: string, isShallow = false): AsyncGenerator<string, void> {
    try {
      for await (const entry of await opendir(this.describe(folder), { bufferSize: 1_024 })) {
        if (!entry.isDirectory()) yield entry.name
        else if (isShallow) yield `${entry.name}/`
        else for await (const path of this.files(`${folder}/${entry.name}`)) yield `${entry.name}/${path}`
      }
    } catch (error) {
      if (error instanceof BackupError) throw error
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw failure('list', this.describe(folder), error)
    }
  }

  async delete(paths: readonly string[], onRefused?: (error: BackupError) => void): Promise<void> {
    for (const path of paths)
      await this.#remove(path, {}).catch((error: BackupError) => {
        const { code = '' } = error.cause as NodeJS.ErrnoException
        if (onRefused === undefined || !['EPERM', 'EACCES', 'EROFS'].includes(code)) throw error
        onRefused(error)
      })
    for (const folder of new Set(paths.map(path => dirname(path))))
      await this.#ifPresent(folder, async target => syncAndClose(await open(target)))
  }

  removeFolder(folder: string): Promise<void> {
    return this.#remove(folder, { recursive: true })
  }

  async #remove(path: string, options: { readonly recursive?: true }): Promise<void> {
    await rm(this.describe(path), { ...options, force: true }).catch((error: unknown) => {
      throw failure('delete', this.describe(path), error)
    })
  }

  async #ifPresent<T>(path: string, read: (target: string) => Promise<T>): Promise<T | undefined> {
    try {
      return await read(this.describe(path))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
      throw failure('read', this.describe(path), error)
    }
  }
}

async function syncAndClose(file: FileHandle, bytes?: Uint8Array): Promise<void> {
  try {
    if (bytes !== undefined) await file.writeFile(bytes)
    await file.sync()
  } finally {
    await file.close()
  }
}

function failure(action: string, path: string, cause: unknown): BackupError {
  const { code, message } = cause as NodeJS.ErrnoException
  return code === 'ENOSPC' || code === 'EDQUOT'
    ? new BackupError(
        'DiskFull',
        `cannot write ${path}: the disk is full (${code}). Free some space and run the command again`,
        { cause },
      )
    : new BackupError('StorageRefused', `cannot ${action} ${path}: ${message}`, { cause })
}
