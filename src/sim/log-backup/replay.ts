/** Restores a continuous log into a map, with the code of `karst backup restore --to`. */
import { LogFolder, type LogStorage } from '../../backup/log/log-folder.js'
import { replayLog, surveyLog } from '../../backup/log/replay.js'
import { textKey, toHex } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { LogCodec } from '../../logbackup/format/codec.js'
import type { LogCheckpoint } from '../../logbackup/format/continuous.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'

/** The last change of each key, by the key in hex. */
export type Versions = Map<string, LoggedChange>

export interface ReplayedLog {
  /** By their path inside the log's folder. */
  readonly files: ReadonlyMap<string, Uint8Array>
  readonly checkpoint: LogCheckpoint
  readonly codec: LogCodec
}

/** Small rounds, so that the versions of a key arrive in several of them. */
const limits = { bytes: 1 << 20, changes: 100, files: 4 }

/** Its paths begin with a slash, because the log's folder has an empty name. */
export const storageOf = (files: ReplayedLog['files']): LogStorage => ({
  describe: path => path,
  read: path => Promise.resolve(files.get(path.slice(1))),
  async *files(folder) {
    const prefix = `${folder.slice(1)}/`
    for (const path of await Promise.resolve(files.keys())) if (path.startsWith(prefix)) yield path.slice(prefix.length)
  },
})

/** Applies the log's changes in (`baseTs`, `toTs`] to the base. @throws BackupError if a file is missing or damaged */
export async function replay(
  { files: stored, checkpoint, codec }: ReplayedLog,
  base: Versions,
  baseTs: Ts,
  toTs: Ts,
): Promise<Versions> {
  const log = new LogFolder(storageOf(stored), '', codec)
  const { files, missing } = await log.select(checkpoint, baseTs, toTs)
  if (missing.length > 0) throw missing[0]!
  const interval = { log, files, baseTs, toTs }
  const destructions = await surveyLog(interval)
  const versions: Versions = new Map([...base].filter(([, { key }]) => destructions.timeOf(textKey(key)) === 0n))
  const write = (changes: readonly LoggedChange[]): Promise<void> => {
    for (const change of changes) {
      const name = toHex(change.key)
      if (change.commitTs >= (versions.get(name)?.commitTs ?? 0n)) versions.set(name, change)
    }
    return Promise.resolve()
  }
  await replayLog(interval, destructions, { write, limits })
  for (const [name, { isDelete }] of versions) if (isDelete) versions.delete(name)
  return versions
}
