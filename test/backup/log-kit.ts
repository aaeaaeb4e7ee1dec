/** Writes the log of a continuous backup from given changes, as the stores would. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { backupFolders, manifestPath, nameOf } from '../../src/backup/catalog.js'
import type { Manifest } from '../../src/backup/format.js'
import type { Destruction } from '../../src/backup/log/destructions.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { regionId, type Ts } from '../../src/common/ids.js'
import { logCodec } from '../../src/engine/log-codec.js'
import type { InexactSpan } from '../../src/kvproto/generated/backup.js'
import {
  dataPathOf,
  encodeCheckpoint,
  metaPathsOf,
  nextMetaFile,
  type MetaFile,
} from '../../src/logbackup/format/continuous.js'
import type { LoggedChange } from '../../src/logbackup/format/entries.js'
import { LogFileWriter } from '../../src/logbackup/format/log-file.js'
import { encodeMetadata } from '../../src/logbackup/format/metadata.js'
import { continuousKeys } from '../../src/logbackup/store/task-keys.js'

const otherKeys = { id: '', regionId: 0, tableId: 0n, isMeta: false }

export class LogMaker {
  readonly name: string
  readonly #heads = new Map<number, MetaFile>()
  #checkpointTs: Ts
  /** Writes the files where release 0.5.0 does. */
  isFlat = false

  /** @param root  the location's directory */
  constructor(
    readonly root: string,
    readonly clusterId: string,
    readonly fromTs: Ts,
    /** Gets the files instead of the directory, by their paths in the location. */
    readonly memory?: Map<string, Uint8Array>,
  ) {
    this.name = `log-${nameOf(fromTs)}`
    this.#checkpointTs = fromTs
  }

  /** Continues a store's chain. @returns the paths of the `.meta` file and of the data file */
  async flush(
    storeId: number,
    changes: readonly LoggedChange[],
    destructions: readonly Destruction[] = [],
    inexactSpans: readonly InexactSpan[] = [],
  ): Promise<[string, string]> {
    const previous = this.#heads.get(storeId)
    const writer = new LogFileWriter()
    for (const change of changes) writer.add(continuousKeys.place(regionId(1), change.key)?.scope ?? otherKeys, change)
    const { bytes, group } = await writer.seal(logCodec, this.#checkpointTs)
    const grouped = dataPathOf(storeId, (previous?.sequence ?? 0) + 1, 'n')
    const path = this.isFlat ? grouped.replace(/\/.*\//, '/') : grouped
    const times = [...changes.map(({ commitTs }) => commitTs), ...destructions.map(({ ts }) => ts as Ts)]
    times.push(...inexactSpans.flatMap(({ fromTs, untilTs }) => [fromTs as Ts, untilTs as Ts]))
    const minTs = times.reduce((low, ts) => (ts < low ? ts : low))
    const maxTs = times.reduce((high, ts) => (ts > high ? ts : high))
    const metadata = encodeMetadata({
      fileGroups: changes.length > 0 ? [{ ...group, path }] : [],
      destructions,
      inexactSpans,
    })
    const file = nextMetaFile(previous, { storeId, minTs, maxTs, checkpointTs: this.#checkpointTs }, metadata, logCodec)
    this.#heads.set(storeId, file)
    return [
      this.#write(metaPathsOf(file)[this.isFlat ? 1 : 0], metadata),
      changes.length > 0 ? this.#write(path, bytes) : '',
    ]
  }

  /** Names this log in the manifests of the location's backups, as if the cluster had been writing it when they were taken. */
  async claimBackups(): Promise<void> {
    for (const folder of await backupFolders(new DirectoryStorage(this.root))) {
      const manifest = (await folder.readDocument<Manifest>(manifestPath))!
      if (BigInt(manifest.ts) >= this.fromTs) await folder.writeDocument(manifestPath, { ...manifest, log: this.name })
    }
  }

  /** @returns the path of the document */
  checkpoint(checkpointTs: Ts, storeId = 1): string {
    this.#checkpointTs = checkpointTs
    const { clusterId, fromTs } = this
    const heads = [...this.#heads.values()].map(({ name }) => name)
    return this.#write(
      `checkpoints/${storeId}.json`,
      encodeCheckpoint({ clusterId, fromTs, checkpointTs, heads }, logCodec),
    )
  }

  #write(path: string, bytes: Uint8Array): string {
    const whole = join(this.root, this.name, path)
    if (this.memory?.set(whole, bytes) !== undefined) return whole
    mkdirSync(dirname(whole), { recursive: true })
    writeFileSync(whole, bytes)
    return whole
  }
}
