/** The keys of a BR request in each key view, and the layout of its files. */
import { compareBytes } from '../../common/encoding/bytes.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import type { LockInfo } from '../../common/keys/key-error.js'
import { ceilDecoded } from '../../common/encoding/memcomparable.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { FileLayout } from '../../engine/sst-export.js'
import { engineKeyOf, rawMode, wireKey } from '../../rawkv/codec.js'
import type { BackupRequest } from '../../kvproto/generated/backup.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { refuse } from '../kv/region-errors.js'

/** A key range as BR sees it. An empty bound is open. */
export interface ClientRange {
  readonly startKey: Uint8Array
  readonly endKey: Uint8Array
}

export interface BackupKeys {
  readonly layout: FileLayout
  /** Converts a range of client keys to engine keys. An empty end means unbounded. @throws Refused */
  engineRange(range: ClientRange): KeyRange
  /** The smallest client key that is not below a position inside a requested range. */
  clientBound(position: Uint8Array): Uint8Array
  /** The range that a file reports. It differs if the keys were converted to API V2. */
  fileRange(range: ClientRange): ClientRange
  clientLock(lock: LockInfo): LockInfo
}

const same = <T>(value: T): T => value
const asStored = {
  engineRange: ({ startKey, endKey }: ClientRange): KeyRange => ({
    start: engineKeyOf(startKey),
    end: engineKeyOf(endKey),
  }),
  clientBound: ceilDecoded,
  fileRange: same,
  clientLock: same,
}

const txnV1: BackupKeys = {
  layout: 'txnV1',
  engineRange: ({ startKey, endKey }) => KeyCodec.v1.engineRange(startKey, endKey),
  clientBound: position => KeyCodec.v1.clientBound(position),
  fileRange: same,
  clientLock: lock => KeyCodec.v1.clientLock(lock),
}

const rawV2: BackupKeys = {
  ...asStored,
  layout: 'raw',
  engineRange: range => {
    const { startKey, endKey } = range
    const isRaw = startKey[0] === rawMode && endKey.length > 0 && compareBytes(endKey, Uint8Array.of(rawMode + 1)) <= 0
    if (isRaw) return asStored.engineRange(range)
    return refuse('in API V2, a raw backup needs a range from a key that starts with "r" up to at most "s"')
  },
}

function rawV1(keys: V1Keys, layout: FileLayout): BackupKeys {
  const inKeyspace0 = ({ startKey, endKey }: ClientRange): ClientRange => ({
    startKey: wireKey(0, startKey),
    endKey: wireKey(endKey.length === 0 ? 1 : 0, endKey),
  })
  return {
    layout,
    engineRange: ({ startKey, endKey }) => ({ start: keys.boundary(startKey), end: keys.endBoundary(endKey) }),
    clientBound: position => keys.rawOut(ceilDecoded(position)),
    fileRange: layout === 'rawV1AsV2' ? inKeyspace0 : same,
    clientLock: same,
  }
}

/** @param v1  the port's V1 view; undefined on a port with the V2 view @throws Refused */
export function backupKeysOf(v1: V1Keys | undefined, { isRawKv, cf, dstApiVersion }: BackupRequest): BackupKeys {
  if (!isRawKv) {
    if (v1?.api === '1ttl')
      refuse('this cluster has TTL (storage.enable-ttl), so it supports raw keys only: use a raw backup')
    return v1 === undefined ? { ...asStored, layout: 'txn' } : txnV1
  }
  if (cf !== '' && cf !== 'default')
    refuse(`karst has no raw access to the column family "${cf.substring(0, 32)}": use "default"`)
  if (dstApiVersion === APIVersion.V2) return v1 === undefined ? rawV2 : rawV1(v1, 'rawV1AsV2')
  if (v1?.api === '1' && dstApiVersion === APIVersion.V1) return rawV1(v1, 'rawV1')
  if (v1?.api === '1ttl' && dstApiVersion === APIVersion.V1TTL) return rawV1(v1, 'rawV1Ttl')
  const own = v1 === undefined ? 'V2' : v1.api === '1' ? 'V1 or V2' : 'V1TTL or V2'
  return refuse(
    `the raw keys of this port can be backed up for API version ${own} only: set dst_api_version, as TiKV-BR does`,
  )
}
