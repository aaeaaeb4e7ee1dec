import { join, resolve } from 'node:path'
import { ignore } from '../common/assert.js'
import type { Env } from '../common/env.js'
import { StorageError } from '../common/errors.js'
import type { Knobs } from '../common/knobs.js'
import type { Engine, RaftLog } from '../engine/api.js'
import type { EngineCaches } from '../engine/engine-knobs.js'
import { MemEngine } from '../engine/mem-engine.js'
import { MemRaftLog } from '../engine/mem-raft-log.js'
import { baseLevelBytesFor, nextBaseLevelBytes, type LastLevelCompression } from '../engine/table-layout.js'
import { versionRules } from '../mvcc/gc.js'
import type { Checksum } from '../store/api.js'
import type { EncryptionSettings } from '../config/encryption-fields.js'
import type { OnlineFile } from '../config/online.js'
import type { NodeEncryption } from '../security/encryption/node-encryption.js'
import { backgroundJobsFor } from '../config/background-jobs.js'
import { cacheBytesOf } from '../config/cache-size.js'
import { withinCapacity, withShare } from './capacity.js'
import { admitRocksdb, type RocksdbAdmission } from './rocksdb-version.js'
import { Closers } from '../runtime/process/closers.js'
import { usableCores } from '../runtime/process/cpu-limit.js'
import { claimFolder, folderNames, type FolderKind } from '../runtime/files/data-folder.js'
import type { StoreFormat } from '../runtime/files/data-version.js'
import { deviceOf, diskSpace, ensureFolder, probeSpace, type DiskSpace } from '../runtime/files/files.js'
import { startupErrorOf } from '../runtime/files/folder-errors.js'
import { refuseForeignFiles } from '../runtime/files/foreign-files.js'
import { Placeholder } from '../runtime/files/placeholder.js'

/** Where a PD member keeps its state. */
export interface LogStorage {
  readonly raftLog: RaftLog
  /** The data folder; undefined for storage in memory. */
  readonly folder: string | undefined
  /** Absent for storage in memory. */
  readonly encryption?: NodeEncryption
  close(): Promise<void>
}

/** Where a store keeps its data. */
export interface StoreStorage extends LogStorage {
  readonly engine: Engine
  readonly checksum?: Checksum
  /** The format number for STORE.json. Absent: 1. */
  readonly format?: StoreFormat
  /** Without a folder: where online settings are saved. */
  readonly onlineFile?: OnlineFile
  /** Measures the disk's space; undefined if there is no disk. `stores` is the number of stores that use the disk; default: 1. */
  readonly diskSpace: ((stores?: number) => DiskSpace) | undefined
}

export interface LogSizes {
  readonly logSegmentBytes?: number
  readonly logCacheBytes?: number
  /** Absent: no encryption, and no master key. */
  readonly encryption?: EncryptionSettings
}

export interface StoreSizes extends LogSizes {
  /** The size of the block cache; 0 derives it from the available memory. */
  readonly blockCacheBytes: number
  /** `storage.block-cache.fill-on-flush`. Absent: true. */
  readonly fillsCacheOnFlush?: boolean
  readonly memtableBytes: number
  /** Absent: zstd. */
  readonly compression?: LastLevelCompression
  /** 0 derives it from the available cores. */
  readonly backgroundJobs: number
  /** `storage.reserve-space`, which a placeholder file holds. Absent or 0: no placeholder. */
  readonly reserveDiskBytes?: number
  /** `raftstore.capacity`; absent or 0: the whole disk. */
  readonly capacityBytes?: number
  /** For tests and `karst bench shape`: divides the sizes of memtables, files and levels. No setting has it. */
  readonly scale?: number
  /** `env.knobs`, which only tests have. */
  readonly knobs?: Knobs | undefined
  /** Absent: all are on. */
  readonly caches?: EngineCaches
}

/** Called when a background write fails. No later write is acknowledged, and the process must exit. */
export type OnDiskError = (error: Error) => void

interface OpenHooks {
  /** Runs once the folder is locked, before anything is opened. */
  readonly onClaimed?: () => void
  readonly onDiskError?: OnDiskError
}

/** The Raft log writes this much in the background when it opens, where a failure could not be a start-up error. */
const openingBytes = 256 << 10

const noEncryption: EncryptionSettings = {
  method: 'plaintext',
  rotationMs: 0,
  masterKey: undefined,
  previousMasterKey: undefined,
}

/** @throws StartupError */
export async function openLogOnDisk(
  kind: FolderKind,
  path: string,
  sizes: LogSizes,
  { onClaimed, onDiskError }: OpenHooks = {},
): Promise<LogStorage & { readonly encryption: NodeEncryption }> {
  const folder = resolve(path)
  const closers = new Closers()
  refuseForeignFiles(folder, folderNames[kind][0])
  const lock = claimFolder(kind, folder)
  closers.add(() => {
    lock.release()
  })
  try {
    onClaimed?.()
    // Imported lazily, so that clients and in-memory clusters do not need the addon.
    const { openNativeRaftLog } = await import('../engine/native-raft-log.js')
    const { DataKeys } = await import('../security/encryption/data-keys.js')
    const { NodeEncryption } = await import('../security/encryption/node-encryption.js')
    const dir = ensureFolder(folder, 'raft')
    probeSpace(dir, openingBytes)
    const { encryption: settings = noEncryption } = sizes
    const keys = await DataKeys.open(folder, settings)
    const raftLog = openNativeRaftLog({
      dir,
      keys: keys.isNeeded ? keys.ring : undefined,
      onError: onDiskError,
      ...(sizes.logSegmentBytes !== undefined && segmentOptions(sizes.logSegmentBytes)),
      ...(sizes.logCacheBytes !== undefined && { cacheBytesMax: sizes.logCacheBytes }),
    })
    closers.add(() => raftLog.close())
    const encryption = new NodeEncryption(folder, keys, raftLog, settings)
    closers.add(() => encryption.close())
    return { raftLog, folder, encryption, close: () => closers.run() }
  } catch (error) {
    await closers.run().catch((after: unknown) => {
      ignore(after, 'the opening failed before')
    })
    throw startupErrorOf(error, folder)
  }
}

/** @throws StartupError */
export async function openStoreOnDisk(
  path: string,
  sizes: StoreSizes,
  onDiskError: OnDiskError,
): Promise<StoreStorage> {
  const placeholder = new Placeholder(resolve(path), sizes.reserveDiskBytes ?? 0)
  const space = (): DiskSpace => storeSpace(resolve(path), placeholder)
  // Measuring the space first releases the placeholder on a full disk, before anything is written.
  const {
    raftLog,
    folder = path,
    encryption,
    close,
  } = await openLogOnDisk('store', path, sizes, { onClaimed: space, onDiskError })
  let rocksdb: RocksdbAdmission | undefined
  try {
    const { openRocksEngine } = await import('../engine/rocks-engine.js')
    const { addon, fastCrc32c } = await import('../engine/native.js')
    rocksdb = admitRocksdb(folder, addon.rocksdbVersion())
    const { memtableBytes, blockCacheBytes, backgroundJobs, scale = 1, knobs, caches, compression } = sizes
    let baseLevelBytes = baseLevelBytesFor(memtableBytes, space().availableBytes)
    const engine = openRocksEngine({
      path: ensureFolder(folder, 'db'),
      memtableBytes: Math.ceil(memtableBytes / scale),
      baseLevelBytes,
      compression,
      scale,
      knobs,
      caches,
      blockCacheBytes: cacheBytesOf(blockCacheBytes),
      fillsCacheOnFlush: sizes.fillsCacheOnFlush,
      backgroundJobs: backgroundJobs || backgroundJobsFor(usableCores()),
      opensDamaged: rocksdb.tooNewError === undefined,
      keys: encryption.ring,
      onError: onDiskError,
    })
    return {
      engine,
      raftLog,
      folder,
      encryption,
      checksum: fastCrc32c,
      format: rocksdb.format,
      diskSpace: (stores = 1) => {
        const disk = orStorageError(space)
        const { capacityBytes = 0 } = sizes
        const usedBytes = capacityBytes === 0 ? 0 : engine.stats().diskBytes + raftLog.space.diskBytes
        const own =
          capacityBytes === 0
            ? disk
            : { ...withinCapacity(disk, capacityBytes, () => usedBytes), quotaBytes: capacityBytes - usedBytes }
        const shared = withShare(own, disk, stores)
        // The store calls this every second. Compactions get smaller as the disk fills.
        baseLevelBytes = nextBaseLevelBytes(baseLevelBytes, memtableBytes, (shared.share ?? shared).availableBytes)
        engine.setBaseLevel(baseLevelBytes)
        return shared
      },
      close: async () => {
        await encryption.close()
        await engine.close()
        await close()
      },
    }
  } catch (error) {
    await close().catch((after: unknown) => {
      ignore(after, 'the opening failed before')
    })
    const isUnreadable = error instanceof StorageError && (error.code === 'corruption' || error.code === 'invalid')
    throw isUnreadable && rocksdb?.tooNewError ? rocksdb.tooNewError(error) : startupErrorOf(error, folder)
  }
}

/** A disk that can no longer be measured has failed, or was unmounted. That is a disk failure and not a bug. */
function orStorageError(measure: () => DiskSpace): DiskSpace {
  try {
    return measure()
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? new StorageError('io', error.message, { cause: error }) : error
  }
}

/** `db` and `raft` may each be a mount point or a link to another volume. The placeholder is on the volume of the folder itself. */
function storeSpace(folder: string, placeholder: Placeholder): DiskSpace {
  const db = join(folder, 'db')
  const raft = join(folder, 'raft')
  const ofFolder = placeholder.watch(diskSpace(folder))
  const device = deviceOf(folder)
  const [dbDevice = device, raftDevice = device] = [deviceOf(db), deviceOf(raft)]
  const data = dbDevice === device ? ofFolder : diskSpace(db)
  return raftDevice === dbDevice ? data : { ...data, raftLog: raftDevice === device ? ofFolder : diskSpace(raft) }
}

const later =
  (env: Env) =>
  (run: () => void): void => {
    env.defer(() => {
      run()
    })
  }

/** The in-memory "disk" of a PD member. It outlives the node, so that the node can be restarted. */
export class MemoryLogDisk {
  #log: MemRaftLog | undefined

  open(env: Env): LogStorage {
    const options = { schedule: later(env) }
    if (this.#log === undefined) this.#log = new MemRaftLog(options)
    else this.#log.reopen(options)
    const raftLog = this.#log
    return { raftLog, folder: undefined, close: () => raftLog.close() }
  }

  /** Discards what was not durable, like SIGKILL or a power failure. */
  crash(): void {
    this.#log?.crash()
  }
}

/** The in-memory "disk" of a store. */
export class MemoryStoreDisk {
  readonly #log = new MemoryLogDisk()
  #engine: MemEngine | undefined
  #online: string | undefined
  readonly #onlineFile: OnlineFile = {
    read: () => this.#online,
    write: text => {
      this.#online = text
    },
  }

  open(env: Env): StoreStorage {
    const options = { defer: later(env), versions: versionRules }
    if (this.#engine === undefined) this.#engine = new MemEngine(options)
    else this.#engine.reopen(options)
    const engine = this.#engine
    const log = this.#log.open(env)
    return {
      ...log,
      engine,
      onlineFile: this.#onlineFile,
      diskSpace: undefined,
      close: async () => {
        await engine.close()
        await log.close()
      },
    }
  }

  crash(): void {
    this.#engine?.crash()
    this.#log.crash()
  }
}

/** A flush of full memtables frees about this much of the Raft log at once. A segment that is not kept must be written as zeros again. */
const spareBytes = 128 << 20

function segmentOptions(segmentBytes: number): { segmentBytes: number; sparesMax: number } {
  return { segmentBytes, sparesMax: Math.min(Math.max(Math.floor(spareBytes / segmentBytes), 2), 8) }
}
