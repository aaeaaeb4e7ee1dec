import { LogFolder } from '../../src/backup/log/log-folder.js'
import { checkExact } from '../../src/backup/points/exact-point.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import type { Ts } from '../../src/common/ids.js'
import { decodeCheckpoint, type LogCheckpoint } from '../../src/logbackup/format/continuous.js'
import type { LogBackupHost } from '../../src/logbackup/store/api.js'
import { encodeContinuousTask } from '../../src/logbackup/task-info.js'
import { keyspaceRanges } from '../../src/meta/keyspaces.js'
import { userKey } from '../../src/mvcc/keys.js'
import { Bucket, isCheckpointPath, plainCodec } from '../../src/sim/log-backup/bucket.js'
import { replay, storageOf } from '../../src/sim/log-backup/replay.js'
import type { SimEnv } from '../../src/sim/sim-env.js'
import type { Cluster } from '../pd/cluster-kit.js'

export const folder = 'log-20000101-000000-000'

/** The storage and the settings of the log backup of a cluster in virtual time. */
export class SimLog {
  readonly settings = {
    isEnabled: true,
    maxFlushIntervalMs: 180_000,
    continuousFlushIntervalMs: 2_000,
    fileBytes: 32 << 20,
  }
  /** False: the log is started as by release 0.7.0. */
  isWriteOnce = true
  #bucket: Bucket | undefined

  readonly host = (env: SimEnv, cluster: Cluster): LogBackupHost =>
    (this.#bucket ??= new Bucket(cluster, cluster.random.fork('bucket'))).hostOf(env, this.settings, true)

  get bucket(): Bucket {
    return this.#bucket!
  }

  /** The files of the continuous log, by their path in its folder. */
  get files(): Map<string, Uint8Array> {
    return new Map([...this.bucket.files].map(([path, bytes]) => [path.slice(folder.length + 1), bytes]))
  }

  get checkpoint(): LogCheckpoint | undefined {
    return [...this.files]
      .filter(([path]) => isCheckpointPath(path))
      .map(([, bytes]) => decodeCheckpoint(bytes, plainCodec))
      .sort((left, right) => Number(right.checkpointTs - left.checkpointTs))[0]
  }

  /** Starts the task of `karst backup`, and waits for its first checkpoint. */
  async start(c: Cluster, storage: Parameters<typeof encodeContinuousTask>[0] = { noop: {} }): Promise<void> {
    const startTs = await c.pd.tso(1)
    await c.pd.controlLogBackup({
      action: 'start',
      info: encodeContinuousTask(storage, startTs, folder),
      startTs,
      isWriteOnce: this.isWriteOnce,
    })
    await c.until('the first checkpoint', () => this.checkpoint !== undefined)
  }

  /** Waits until the stored checkpoint has passed the current time. @returns the ms that it took */
  async catchUp(c: Cluster): Promise<number> {
    const now = await c.pd.tso(1)
    return await c.until('the checkpoint', () => this.checkpoint!.checkpointTs >= now)
  }

  /** Checks a point as the restore of the cluster, or of a keyspace, does. @returns warnings */
  checkExact(toTs: Ts, keyspace?: number): Promise<string[]> {
    const checkpoint = this.checkpoint!
    const base = { name: 'base', ts: checkpoint.fromTs }
    const folder = new LogFolder(storageOf(this.files), '', plainCodec)
    const log = { folder, checkpoint, bases: [base], damaged: [], problems: [] }
    return checkExact({ log, base, toTs }, false, {
      range: keyspace === undefined ? undefined : keyspaceRanges(keyspace)[1],
    })
  }

  /** The rows of keyspace 0 that the log has up to a timestamp, by default its checkpoint. */
  async rows(toTs?: Ts): Promise<Record<string, string>> {
    const checkpoint = this.checkpoint!
    const log = { files: this.files, checkpoint, codec: plainCodec }
    const versions = await replay(log, new Map(), checkpoint.fromTs, toTs ?? checkpoint.checkpointTs)
    return Object.fromEntries(
      [...versions.values()].map(({ key, value }) => [fromUtf8(userKey(key).subarray(4)), fromUtf8(value)]),
    )
  }
}
