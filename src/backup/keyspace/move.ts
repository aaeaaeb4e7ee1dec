/** Shows the files of one keyspace as if they were of another. Only bytes 1 to 3 of a key change, so lengths and the order stay. */
import { toHex } from '../../common/encoding/bytes.js'
import { rowHeaderBytes, type PackedRows } from '../../common/encoding/rows.js'
import { readU32 } from '../../common/encoding/u32.js'
import { inKeyspace } from '../../meta/keyspaces.js'
import type { Contents } from '../contents.js'
import { BackupFolder, type DataFile } from '../format.js'
import type { Move, Piece } from '../pieces.js'

const numberBytes = (id: number): Uint8Array => Uint8Array.of(id >>> 16, id >>> 8, id)

class MovedFolder extends BackupFolder {
  readonly #number: Uint8Array

  constructor({ storage, name, dataPath }: BackupFolder, toId: number) {
    super(storage, name, dataPath)
    this.#number = numberBytes(toId)
  }

  override async readData(file: DataFile): Promise<PackedRows> {
    const rows = await super.readData(file)
    const { bytes } = rows
    for (let at = 0; at < bytes.length; at += rowHeaderBytes + readU32(bytes, at) + readU32(bytes, at + 4))
      bytes.set(this.#number, at + rowHeaderBytes + 1)
    return rows
  }
}

/** @param contents  of the keyspace `move.fromId` alone */
export function movedContents({ steps, raw, spaces }: Contents, move: Move): Contents {
  const hex = toHex(numberBytes(move.toId))
  const moved = <Keyed extends Pick<DataFile, 'firstKey'>>(files: Keyed): Keyed => ({
    ...files,
    firstKey: files.firstKey.substring(0, 2) + hex + files.firstKey.substring(8),
  })
  const movedPiece = ({ folder, groups, read }: Piece): Piece => ({
    folder: new MovedFolder(folder, move.toId),
    groups: groups.map(moved),
    read: async () => (await read()).map(moved),
    move,
  })
  return {
    steps: steps.map(pieces => pieces.map(movedPiece)),
    raw: raw.map(movedPiece),
    etcd: [],
    digest: undefined,
    spaces: spaces.map(({ kind, prefix, groups }) => ({
      kind,
      prefix: inKeyspace(prefix, move.toId),
      groups: groups.map(moved),
    })),
  }
}
