/**
 * The ids under which a store stages the files of ImportSST.
 *
 * TiKV names a file by its uuid, region, epoch and column family, so a client may give several files one uuid. A store knows a file by
 * 16 bytes, which are therefore a hash of these parts. It leaves out the epoch's `conf_ver`, because a file stays valid when its region's
 * members change. Releases up to 0.5.0 staged a file under its uuid alone, and such a file can still be ingested.
 */
import { concatBytes, toHex, utf8 } from '../../common/encoding/bytes.js'
import type * as pb from '../../kvproto/generated/import_sstpb.js'
import type * as kvrpcpb from '../../kvproto/generated/kvrpcpb.js'
import { refuse } from '../kv/region-errors.js'
import type { Staging } from './staging.js'

type Named = Pick<pb.SSTMeta, 'uuid' | 'regionId' | 'regionEpoch'>

const idBytes = 16
const families = ['default', 'write']
/** The parameters of FNV-1a with 128 bits. */
const fnvOffset = 0x6c62272e07bb014262b821756295c58dn
const fnvPrime = (1n << 88n) + 0x13bn

export function fileIdOf({ uuid, regionId, regionEpoch }: Named, cfName: string): Uint8Array {
  // The store refuses a uuid of another length, and says why.
  if (uuid.length !== idBytes) return uuid
  let hash = fnvOffset
  for (const byte of concatBytes(uuid, utf8(`${cfName} ${regionId} ${regionEpoch?.version ?? 0}`)))
    hash = BigInt.asUintN(128, (hash ^ BigInt(byte)) * fnvPrime)
  return Uint8Array.from({ length: idBytes }, (_, at) => Number(BigInt.asUintN(8, hash >> BigInt(8 * at))))
}

export interface IngestedFile {
  readonly id: Uint8Array
  readonly meta: pb.SSTMeta
}

/**
 * The staged files that an ingest names. One that is missing is listed too, so that the store refuses the ingest.
 * @throws Refused if one staged file would stand for two different ones
 */
export function filesOf(
  metas: readonly pb.SSTMeta[],
  context: kvrpcpb.Context | undefined,
  staging: Pick<Staging, 'countOf'> | undefined,
): readonly IngestedFile[] {
  const countOf = (id: Uint8Array): number => staging?.countOf(id) ?? 0
  const files = new Map<string, IngestedFile>()
  for (const meta of metas) {
    const { uuid, cfName, regionId, regionEpoch } = meta
    const named = {
      uuid,
      regionId: regionId || (context?.regionId ?? 0n),
      regionEpoch: regionEpoch ?? context?.regionEpoch,
    }
    // A client may ingest the meta that it sent to Write, which needs no column family.
    const ids = (families.includes(cfName) ? [cfName] : families).map(family => fileIdOf(named, family))
    const staged = ids.filter(id => countOf(id) > 0)
    for (const id of staged.length > 0 ? staged : countOf(uuid) === 1 ? [uuid] : [ids[0]!]) {
      const other = files.get(toHex(id))?.meta
      if (other !== undefined && (countOf(id) > 1 || (id === uuid && other.cfName !== cfName)))
        refuse(
          `two different files have the uuid ${toHex(uuid)}, and the store cannot tell them apart: write each with its own uuid`,
        )
      files.set(toHex(id), { id, meta })
    }
  }
  return [...files.values()]
}

/** Replaces the ids in a store's message with the names that the client knows. */
export const withFileNames = (message: string, files: readonly IngestedFile[]): string =>
  message.replace(/\b[0-9a-f]{32}\b/g, hex => {
    const meta = files.find(({ id }) => toHex(id) === hex)?.meta
    return meta === undefined ? hex : `${toHex(meta.uuid)}${meta.cfName === '' ? '' : ` (${meta.cfName.slice(0, 16)})`}`
  })
