/**
 * The list of a backup's files, which is read in *pieces*. The manifest of a backup with several sections (sections.ts) names one piece
 * for each, with its checksum and totals. The files that a manifest lists itself count as one more piece.
 */
import { isDamage, type BackupError } from './errors.js'
import {
  spaceHexOf,
  type BackupFolder,
  type DataFile,
  type FileGroup,
  type Manifest,
  type PieceRecord,
  type StoredFile,
} from './format.js'
import { inLanes } from './log/log-folder.js'

export interface Move {
  readonly fromId: number
  readonly toId: number
}

export interface Piece {
  /** Set if the piece shows its keys in another keyspace than the one that the stored files have (keyspace/move.ts). */
  readonly move?: Move | undefined
  /** The folder that has its data files. */
  readonly folder: BackupFolder
  readonly groups: readonly FileGroup[]
  /** Returns the same files in the same order each time. @throws BackupError */
  readonly read: () => Promise<readonly DataFile[]>
}

/** A file with its position in a piece. */
export interface ListedFile extends DataFile {
  readonly piece: Piece
  readonly index: number
}

const checkLanes = 4

/** The folder of the pieces themselves. */
const piecesFolder = (folder: BackupFolder): BackupFolder => folder.within('pieces')
const pieceFile = ({ sha256, storedBytes }: PieceRecord): StoredFile => ({ sha256, storedBytes, format: 'json' })

/** Each section has a folder of its own, so that checking its files lists no others. */
export const sectionFolder = (folder: BackupFolder, section: number): BackupFolder => folder.within(`data/${section}`)

type Totals = { -readonly [Field in keyof FileGroup]: FileGroup[Field] }

function groupsOf(files: readonly DataFile[]): FileGroup[] {
  const groups = new Map<string, Totals>()
  let group: Totals | undefined
  let space = ''
  for (const file of files) {
    const { kind, format, firstKey } = file
    const ownSpace = kind === 'etcd' ? '' : spaceHexOf(file)
    // Most files are in the group of the one before them.
    if (group?.kind !== kind || group.format !== format || space !== ownSpace) {
      space = ownSpace
      const name = `${kind} ${format} ${space}`
      group = groups.get(name) ?? {
        kind,
        firstKey,
        files: 0,
        rows: 0,
        bytes: 0,
        storedBytes: 0,
        ...(format && { format }),
      }
      groups.set(name, group)
    }
    if (firstKey < group.firstKey) group.firstKey = firstKey
    group.files++
    group.rows += file.rows
    group.bytes += file.bytes
    group.storedBytes += file.storedBytes + (file.values?.storedBytes ?? 0)
  }
  return [...groups.values()]
}

/** Checks that a section's files are in the location, and writes their list. @throws BackupError */
export async function writePiece(
  folder: BackupFolder,
  section: number,
  files: readonly DataFile[],
): Promise<PieceRecord> {
  for (const problem of await sectionFolder(folder, section).checkSizes(files)) throw problem
  const { sha256, storedBytes } = await piecesFolder(folder).writeStored(Buffer.from(JSON.stringify(files)), 'json')
  return { section, sha256, storedBytes, groups: groupsOf(files) }
}

interface Listed {
  readonly folder: BackupFolder
  readonly manifest: Manifest
}

/** The pieces of a backup. Apart from etcd keys, the keys of a piece are below those of the next. It reads nothing. */
export function piecesOf({ folder, manifest: { pieces = [], files } }: Listed): Piece[] {
  const stored = pieces.map(record => ({
    folder: sectionFolder(folder, record.section),
    groups: record.groups,
    read: async () => JSON.parse(String(await piecesFolder(folder).readStored(pieceFile(record)))) as DataFile[],
  }))
  return [...stored, { folder, groups: groupsOf(files), read: () => Promise.resolve(files) }]
}

/**
 * The pieces with only some of their files, without those that have none of them.
 * @param isWanted  may depend on the kind and the space
 */
export function selectFiles(
  pieces: readonly Piece[],
  isWanted: (files: Pick<DataFile, 'kind' | 'firstKey'>) => boolean,
): Piece[] {
  return pieces.flatMap(piece => {
    const groups = piece.groups.filter(isWanted)
    if (groups.length === 0) return []
    if (groups.length === piece.groups.length) return piece
    return { ...piece, groups, read: async () => (await piece.read()).filter(isWanted) }
  })
}

export const groupsIn = (pieces: readonly Pick<Piece, 'groups'>[]): FileGroup[] =>
  pieces.flatMap(({ groups }) => groups)

export const totalOf = (
  pieces: readonly Pick<Piece, 'groups'>[],
  field: 'files' | 'rows' | 'bytes' | 'storedBytes',
): number => groupsIn(pieces).reduce((sum, group) => sum + group[field], 0)

export const listFiles = async (piece: Piece): Promise<ListedFile[]> =>
  (await piece.read()).map((file, index) => ({ piece, index, ...file }))

async function firstDamage(check: () => Promise<void>): Promise<BackupError | undefined> {
  try {
    await check()
    return undefined
  } catch (error) {
    if (!isDamage(error)) throw error
    return error
  }
}

export interface CheckOptions {
  /** Archived data files count as present. That suits a command that reads none of them. */
  readonly acceptsArchived?: boolean
}

/** Reads the pieces, and checks that their files exist with the right sizes and are not archived. @returns the first problem */
export const checkFiles = (
  pieces: readonly Piece[],
  { acceptsArchived = false }: CheckOptions = {},
): Promise<BackupError | undefined> =>
  firstDamage(() =>
    inLanes(pieces.values(), checkLanes, async ({ folder, read }) => {
      if (!acceptsArchived) return await folder.checkReadable(await read())
      for (const problem of await folder.checkSizes(await read())) throw problem
    }),
  )

/** A bucket archives by age and by size. So it begins with the first section, or with the one that has the largest files. */
function firstArchivedSections(pieces: readonly PieceRecord[]): Set<number> {
  const meanBytesOf = (piece: PieceRecord): number => totalOf([piece], 'storedBytes') / totalOf([piece], 'files')
  const largest = pieces.reduce((left, right) => (meanBytesOf(right) > meanBytesOf(left) ? right : left))
  return new Set([pieces[0]!.section, largest.section])
}

/**
 * Checks the pieces and the files that the manifest lists itself, and looks for archived files in up to two sections. It reads no piece.
 * @returns the first problem
 */
export const checkQuickly = ({ folder, manifest: { pieces = [], files } }: Listed): Promise<BackupError | undefined> =>
  firstDamage(async () => {
    if (pieces.length > 0) await piecesFolder(folder).checkReadable(pieces.map(pieceFile))
    await folder.checkReadable(files)
    if (pieces.length === 0 || folder.storage.mayArchive !== true) return
    for (const section of firstArchivedSections(pieces))
      await sectionFolder(folder, section).listSizes((_name, error) => {
        throw error
      })
  })

/** A set of files. It takes one bit for each file of a piece, because a backup can have tens of millions. */
export class FileMarks {
  size = 0
  readonly #bits = new Map<Piece, Uint8Array>()

  add(file: ListedFile): void {
    if (this.has(file)) return
    const { piece, index } = file
    const bits = this.#bits.get(piece) ?? new Uint8Array(Math.ceil(totalOf([piece], 'files') / 8))
    bits[index >> 3]! |= 1 << (index & 7)
    this.#bits.set(piece, bits)
    this.size++
  }

  has({ piece, index }: ListedFile): boolean {
    return ((this.#bits.get(piece)?.[index >> 3] ?? 0) & (1 << (index & 7))) !== 0
  }

  hasAnyOf(piece: Piece): boolean {
    return this.#bits.has(piece)
  }
}
