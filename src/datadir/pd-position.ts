import { ByteReader, ByteWriter } from '../common/encoding/byte-codec.js'
import { regionId } from '../common/ids.js'
import { LogStateKind, type RaftLog } from '../engine/api.js'
import type { PdPosition } from '../wire/messages.js'

const storeRecord = regionId(0)
const version = 1

/**
 * The last position in PD's history that this store has seen. It outlives restarts, so that the store can expose a PD that was restored
 * from an older copy. undefined: none yet.
 * @throws StorageError('corruption')
 */
export function loadPdPosition(log: RaftLog): PdPosition | undefined {
  const bytes = log.state(storeRecord, LogStateKind.PdPosition)
  if (bytes === undefined || bytes.length === 0) return undefined
  const reader = new ByteReader(bytes, 'PD position', 'varint')
  reader.version(version)
  return {
    generation: reader.uint(),
    epoch: reader.uint(),
    token: reader.uint(),
    idBound: reader.uint(),
    tsoBoundMs: reader.uint(),
  }
}

export function savePdPosition(log: RaftLog, { generation, epoch, token, idBound, tsoBoundMs }: PdPosition): void {
  const writer = new ByteWriter('varint')
    .u8(version)
    .uint(generation)
    .uint(epoch)
    .uint(token)
    .uint(idBound)
    .uint(tsoBoundMs)
  const batch = log.batch()
  batch.state(storeRecord, LogStateKind.PdPosition, writer.finish())
  log.append(batch, true, () => {})
}
