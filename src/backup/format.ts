/** The files of a backup. README.md describes the layout. */
import { createHash } from 'node:crypto'
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import { startsWith, toHex } from '../common/encoding/bytes.js'
import type { RegistryChange } from '../meta/registry.js'
import { StorageError } from '../common/errors.js'
import { isObject, parseJson } from '../common/encoding/json.js'
import { PackedRows, rowHeaderBytes, type Row } from '../common/encoding/rows.js'
import { BackupError } from './errors.js'
import type { KeyDigest } from './key-digest.js'
import { spaceBytesOf, spaceOf } from './spaces.js'
import { readSstFiles } from './sst-rows.js'
import type { BackupStorage, OnArchived } from './storage/api.js'
import { isEncryptedFile } from './storage/encrypted.js'

/**
 * The version that documents are written with. Version 2 added SST files, and version 4 pieces, so a document of an earlier version is
 * also one of this version. Version 3 is taken by storage/encrypted.ts.
 */
export const formatVersion = 4
/** A file is closed when its rows have this size. Backup and restore hold one file per task in memory. */
export const fileBytes = 4 << 20
/** The size at which a store closes an SST file. Each file costs several syncs, an ingest, and an entry in the manifest. */
export const sstFileBytes = 16 << 20

/** put, delete: transactional keys. raw: raw rows in their stored form. etcd: keys of PD's etcd store. */
export type FileKind = 'put' | 'delete' | 'raw' | 'etcd'

export interface StoredFile {
  /** The SHA-256 of the file's contents, after which the file is named. */
  readonly sha256: string
  readonly storedBytes: number
  /** The file's format. If absent, it is a gzip file that the command wrote. */
  readonly format?: 'sst' | 'json'
}

export interface DataFile extends StoredFile {
  readonly format?: 'sst'
  readonly kind: FileKind
  /** A second SST file, with the long values of the puts. */
  readonly values?: Omit<StoredFile, 'format'> | undefined
  readonly bytes: number
  readonly rows: number
  /** For an SST file of puts or raw rows: the sum of the hashes of its keys and values, which only stores compute. */
  readonly rowSum?: number | undefined
  /** The file's first key, in hex. Except in an etcd file, all keys are in its space. */
  readonly firstKey: string
}

/** The totals of a piece's files that have one kind, format and space, and the lowest of their keys. */
export interface FileGroup extends Pick<DataFile, 'kind' | 'format' | 'firstKey' | 'rows' | 'bytes'> {
  readonly files: number
  /** With the files of long values. */
  readonly storedBytes: number
}

/** What a manifest has about a piece, which is a JSON array of one section's data files (pieces.ts). */
export interface PieceRecord extends Omit<StoredFile, 'format'> {
  readonly section: number
  readonly groups: readonly FileGroup[]
}

interface Header {
  /** Timestamps and the cluster id are decimal. */
  readonly ts: string
  readonly clusterId: string
  /** For an incremental backup: the backup whose changes it continues. */
  readonly base?: { readonly name: string; readonly ts: string }
}

/** How the key space is divided (sections.ts). */
export interface Sections {
  /** The ascending engine keys between the sections, in hex. Empty if there is only one. */
  readonly cuts: readonly string[]
  /** The usual number of regions before each cut. */
  readonly regions: number
}

/** The plan of a backup, which is written first. */
export interface Plan extends Header {
  /** Releases up to 0.6.0 do not write this. A backup that resumes such a plan adds it. */
  readonly sections?: Sections
}

/** The record of one finished range of a backup. The digests cover its transactional keys at `ts` and at the base's timestamp. */
export interface Part {
  readonly files: readonly DataFile[]
  readonly digest: KeyDigest
  readonly baseDigest: KeyDigest
}

/** The manifest of a backup, which is written last. A backup without it is incomplete. */
export interface Manifest extends Header {
  readonly karstVersion: string
  /** The folder of the log that the cluster was writing to this location, or null. Releases up to 0.5.0 do not record it. */
  readonly log?: string | null
  /** That log had not advanced past the backup's timestamp when the backup was finished, so the backup is not a base of it. */
  readonly isAheadOfLog?: true
  /** Where the folders of PD's members lay (clone-check.ts). Absent if they had none, or did not report it. */
  readonly homes?: Readonly<Record<string, string>>
  /** The API version of the standard ports. */
  readonly keyView: string
  /** Placement rule groups, in PD's JSON format. */
  readonly placement: string
  /** The names of keyspaces and the grants (registry.ts). Absent if the cluster had none. */
  readonly registry?: readonly RegistryChange[]
  /** The log has every later change of them. */
  readonly isRegistryLogged?: true
  readonly digest: KeyDigest
  /** The files that no piece lists. `piecesOf` gives all. */
  readonly files: readonly DataFile[]
  /** In key order. */
  readonly pieces?: readonly PieceRecord[]
}

/** The identity record at the top of a location. */
export interface LocationIdentity {
  readonly id: string
  readonly clusterId: string
}

type Document = Plan | Part | Manifest | LocationIdentity

const sha256 = (bytes: Uint8Array | string): string => createHash('sha256').update(bytes).digest('hex')
const damaged = (path: string): BackupError =>
  new BackupError(
    'ChecksumMismatch',
    `${path} is damaged: its checksum does not match. Replace it with a good copy, or use another backup`,
  )
export const missing = (path: string): BackupError =>
  new BackupError('FileMissing', `${path} is missing. Put it back, or use another backup`)

export const dataName = ({ sha256: hash, format }: Omit<StoredFile, 'storedBytes'>): string =>
  `${hash}.${format ?? 'gz'}`
export const storedFiles = (file: StoredFile & Pick<DataFile, 'values'>): StoredFile[] =>
  file.values === undefined ? [file] : [file, { ...file.values, format: 'sst' }]
export const spaceOfFile = ({ firstKey }: Pick<DataFile, 'firstKey'>): Uint8Array =>
  spaceOf(Buffer.from(firstKey, 'hex'))
/** The same in hex, without decoding the key. */
export const spaceHexOf = ({ firstKey }: Pick<DataFile, 'firstKey'>): string =>
  firstKey.substring(0, 2 * spaceBytesOf(Number.parseInt(firstKey.substring(0, 2), 16)))

export const byFirstKey = (left: Pick<DataFile, 'firstKey'>, right: Pick<DataFile, 'firstKey'>): number =>
  left.firstKey < right.firstKey ? -1 : 1

export async function writeDocument(storage: BackupStorage, path: string, content: Document): Promise<void> {
  const checked = JSON.stringify({ version: formatVersion, content })
  await storage.write(path, Buffer.from(`${checked.slice(0, -1)},"sha256":"${sha256(checked)}"}`))
}

/** Reads a JSON file of a backup. @returns undefined if there is no such file @throws BackupError */
export async function readDocument<Content extends Document>(
  storage: BackupStorage,
  path: string,
): Promise<Content | undefined> {
  const bytes = await storage.read(path)
  if (bytes === undefined) return undefined
  if (isEncryptedFile(bytes))
    throw new BackupError('WrongKey', `${storage.describe(path)} is encrypted: give its key with --key-file`)
  const parsed = parseJson(String(bytes))
  const {
    version,
    content,
    sha256: hash,
  } = parsed.ok && isObject(parsed.value) ? parsed.value : ({} as Record<string, unknown>)
  if (hash !== sha256(JSON.stringify({ version, content }))) throw damaged(storage.describe(path))
  if (version === 1 || version === 2 || version === formatVersion) return content as Content
  throw new BackupError(
    'UnsupportedFormat',
    `${storage.describe(path)} has format version ${String(version)}, and this karst reads up to ${formatVersion}: use a newer karst`,
  )
}

/** The folder of one backup. */
export class BackupFolder {
  constructor(
    readonly storage: BackupStorage,
    readonly name: string,
    /** Where the files are that are named after their contents. */
    readonly dataPath = 'data',
  ) {}

  /** The same backup, with another folder for those files. */
  within(dataPath: string): BackupFolder {
    return new BackupFolder(this.storage, this.name, dataPath)
  }

  describe(path: string): string {
    return this.storage.describe(`${this.name}/${path}`)
  }

  #nameOf(file: StoredFile): string {
    const { encryption } = this.storage
    return dataName(encryption === undefined ? file : { ...file, sha256: encryption.nameOf(file.sha256) })
  }

  #pathOf(file: StoredFile): string {
    return `${this.dataPath}/${this.#nameOf(file)}`
  }

  writeDocument(path: string, content: Document): Promise<void> {
    return writeDocument(this.storage, `${this.name}/${path}`, content)
  }

  /** Reads a JSON file of the backup. @returns undefined if there is no such file @throws BackupError */
  readDocument<Content extends Document>(path: string): Promise<Content | undefined> {
    return readDocument<Content>(this.storage, `${this.name}/${path}`)
  }

  async writeData(kind: FileKind, rows: readonly Row[]): Promise<DataFile> {
    const { bytes } = PackedRows.of(rows)
    const stored = await (this.storage.codec?.compress(bytes) ??
      promisify(gzip)(bytes, { level: 1, chunkSize: 1 << 20 }))
    const { sha256: hash, storedBytes } = await this.writeStored(stored)
    return { kind, sha256: hash, storedBytes, bytes: bytes.length, rows: rows.length, firstKey: toHex(rows[0]!.key) }
  }

  async writeStored(stored: Uint8Array, format?: StoredFile['format']): Promise<StoredFile> {
    const file = { sha256: sha256(stored), storedBytes: stored.length, ...(format && { format }) }
    await this.storage.write(`${this.name}/${this.#pathOf(file)}`, stored)
    return file
  }

  /** The file as it is stored, with its checksum checked. @throws BackupError */
  async readStored(file: StoredFile): Promise<Buffer> {
    const path = this.#pathOf(file)
    const stored = await this.storage.read(`${this.name}/${path}`)
    if (stored === undefined) throw missing(this.describe(path))
    if (sha256(stored) !== file.sha256) throw damaged(this.describe(path))
    return stored
  }

  /** @throws BackupError */
  async readData(file: DataFile): Promise<PackedRows> {
    const { kind, format, rows, bytes } = file
    const [keys, values] = await Promise.all(storedFiles(file).map(one => this.readStored(one)))
    if (format === undefined || kind === 'etcd') {
      const plain =
        this.storage.codec?.decompress(keys!, bytes) ??
        promisify(gunzip)(keys!, { chunkSize: bytes + 64, maxOutputLength: bytes })
      return new PackedRows(await plain, rows)
    }
    return await readSstFiles({ kind, keys: keys!, values, rows, bytes }).catch((cause: unknown) => {
      if (!(cause instanceof StorageError)) throw cause
      throw new BackupError(
        'ChecksumMismatch',
        `${this.describe(this.#pathOf(file))} cannot be read: ${cause.message}. Use another backup`,
        { cause },
      )
    })
  }

  listSizes(onArchived?: OnArchived): Promise<Map<string, number>> {
    return this.storage.sizes(`${this.name}/${this.dataPath}`, onArchived)
  }

  /** Like `checkSizes`, and also checks that no file is archived. @throws BackupError */
  async checkReadable(files: readonly StoredFile[]): Promise<void> {
    let names: ReadonlySet<string> | undefined
    const sizes = await this.listSizes((name, error) => {
      names ??= new Set(files.flatMap(storedFiles).map(file => this.#nameOf(file)))
      if (names.has(name)) throw error
    })
    for (const problem of await this.checkSizes(files, sizes)) throw problem
  }

  /**
   * Checks that files of this folder exist with the right sizes, without reading them. pieces.ts checks a whole backup.
   * @param listed  the result of an earlier `listSizes`
   * @returns the first problem, or none
   */
  async checkSizes(files: readonly StoredFile[], listed?: ReadonlyMap<string, number>): Promise<BackupError[]> {
    const sizes = listed ?? (await this.listSizes())
    for (const file of files)
      for (const one of storedFiles(file)) {
        const size = sizes.get(this.#nameOf(one))
        if (size !== one.storedBytes)
          return [(size === undefined ? missing : damaged)(this.describe(this.#pathOf(one)))]
      }
    return []
  }
}

/** Collects ascending rows into files. */
export class FileWriter {
  readonly #files: DataFile[] = []
  #rows: Row[] = []
  #bytes = 0
  #space: Uint8Array = new Uint8Array()

  constructor(
    readonly folder: BackupFolder,
    readonly kind: FileKind,
  ) {}

  async add(rows: readonly Row[]): Promise<void> {
    for (const row of rows) {
      if (this.#bytes >= fileBytes || !startsWith(row.key, this.#space)) await this.finish()
      if (this.#rows.length === 0) this.#space = spaceOf(row.key)
      this.#rows.push(row)
      this.#bytes += rowHeaderBytes + row.key.length + row.value.length
    }
  }

  /** Writes what is left. @returns all files so far */
  async finish(): Promise<readonly DataFile[]> {
    const rows = this.#rows
    this.#rows = []
    this.#bytes = 0
    if (rows.length > 0) this.#files.push(await this.folder.writeData(this.kind, rows))
    return this.#files
  }
}
