/** A restore of a continuous log into a map, with the format's own functions. */
import { compareBytes, toHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { LogCodec } from '../../logbackup/format/codec.js'
import { checkMetaFile, filesToReplay, logFolders } from '../../logbackup/format/continuous.js'
import type { LogCheckpoint } from '../../logbackup/format/continuous.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'
import { decodeMetadata, readChanges } from '../../logbackup/format/metadata.js'

/** The last change of each key, by the key in hex. */
export type Versions = Map<string, LoggedChange>

export interface ReplayedLog {
  /** By their path inside the log's folder. */
  readonly files: ReadonlyMap<string, Uint8Array>
  readonly checkpoint: LogCheckpoint
  readonly codec: LogCodec
}

/** Applies the log's changes in (`baseTs`, `toTs`] to the base. @throws if a file is missing or damaged */
export async function replay(
  { files, checkpoint, codec }: ReplayedLog,
  base: Versions,
  baseTs: Ts,
  toTs: Ts,
): Promise<Versions> {
  const metaFolder = `${logFolders.meta}/`
  const names = [...files.keys()].filter(path => path.startsWith(metaFolder)).map(path => path.slice(metaFolder.length))
  const { files: needed, missing } = filesToReplay(checkpoint, names, baseTs, toTs)
  if (missing.length > 0) throw new Error(`the log lacks ${missing.join(', ')}`)
  const isInside = (ts: bigint): boolean => baseTs < ts && ts <= toTs
  const versions: Versions = new Map(base)
  const destructions = []
  for (const file of needed) {
    const bytes = files.get(metaFolder + file.name)!
    checkMetaFile(file, bytes, codec)
    const metadata = decodeMetadata(bytes)
    destructions.push(...metadata.destructions.filter(({ ts }) => isInside(ts)))
    for (const group of metadata.fileGroups) {
      const data = files.get(group.path)
      if (data === undefined) throw new Error(`the log lacks ${group.path}`)
      for (const change of await readChanges(data, group, codec)) {
        const key = toHex(change.key)
        if (isInside(change.commitTs) && change.commitTs > (versions.get(key)?.commitTs ?? 0n))
          versions.set(key, change)
      }
    }
  }
  for (const [name, { key, commitTs, isDelete }] of versions) {
    const isDestroyed = destructions.some(
      ({ startKey, endKey, ts }) => commitTs < ts && compareBytes(startKey, key) <= 0 && compareBytes(key, endKey) < 0,
    )
    if (isDelete || isDestroyed) versions.delete(name)
  }
  return versions
}
