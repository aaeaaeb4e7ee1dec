/** Reads the files of one log of a continuous backup. It uses no Node API, so the simulator can run it. */
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import type { Metadata } from '../../kvproto/generated/backup.js'
import { LogFormatError, type LogCodec } from '../../logbackup/format/codec.js'
import {
  checkMetaFile,
  decodeCheckpoint,
  decodeStep,
  headsOf,
  logFolders,
  metaPathsOf,
  noticeName,
  parseStepName,
  placeOf,
  type LogCheckpoint,
  type MetaFile,
} from '../../logbackup/format/continuous.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'
import { decodeMetadata, readChanges } from '../../logbackup/format/metadata.js'
import type { RegistryStep } from '../../meta/registry-journal.js'
import { BackupError, isArchived, isDamage } from '../errors.js'
import type { OnArchived } from '../storage/api.js'
import { listChains, type Chain } from './chain-listing.js'
import { MetaList } from './meta-list.js'

/** The part of BackupStorage that reading a log needs. */
export interface LogStorage {
  describe(path: string): string
  read(path: string): Promise<Uint8Array | undefined>
  files(folder: string, isShallow?: boolean, onArchived?: OnArchived): AsyncIterable<string>
}

export type FileGroup = Metadata['fileGroups'][number]

const listLanes = 8
/** The search for a write-once log's newest checkpoint ends after this many damaged ones. */
const damagedCheckpointsMax = 16
/** A store writes up to 43,200 files a day, and each name takes about 500 bytes while its chain is followed. */
export const storesAtOnce = 16

/** Methods reject with BackupError. Paths are relative to the log's folder. */
export class LogFolder {
  /** Which of `metaPathsOf` had the last `.meta` file. It is tried first for the next. */
  #lastPlace: 0 | 1 = 0

  constructor(
    readonly storage: LogStorage,
    readonly name: string,
    readonly codec: LogCodec,
  ) {}

  describe(path: string): string {
    return this.storage.describe(`${this.name}/${path}`)
  }

  /** @param group  lists only that folder below it */
  files(folder: keyof typeof logFolders, group?: string, onArchived?: OnArchived): AsyncIterable<string> {
    const path = `${this.name}/${logFolders[folder]}${group === undefined ? '' : `/${group}`}`
    return this.storage.files(path, false, onArchived)
  }

  missing(path: string): BackupError {
    return new BackupError('FileMissing', `${this.describe(path)} is missing. Put it back, or restore another point`)
  }

  /** @param name  may have `*` for what is not known */
  missingMeta(name: string): BackupError {
    return this.missing(metaPathsOf({ ...placeOf(name)!, name })[this.#lastPlace])
  }

  /** The names of a folder's subfolders, in order. @param onFile  gets the ungrouped files beside them */
  async groups(folder: keyof typeof logFolders, onFile?: (name: string) => void): Promise<string[]> {
    const groups = new Set<string>()
    for await (const name of this.storage.files(`${this.name}/${logFolders[folder]}`, true)) {
      if (name.includes('/')) groups.add(name.slice(0, name.indexOf('/')))
      else onFile?.(name)
    }
    return [...groups].sort()
  }

  /** The names of a folder's ungrouped files (logbackup/format/continuous.ts). */
  async *ungrouped(folder: 'meta' | 'data'): AsyncGenerator<string, void> {
    for await (const name of this.storage.files(`${this.name}/${logFolders[folder]}`, true))
      if (!name.includes('/')) yield name
  }

  /** The newest checkpoint, and the problems of the documents that cannot be used and may be newer. */
  async readCheckpoint(): Promise<{ readonly checkpoint?: LogCheckpoint; readonly problems: readonly BackupError[] }> {
    let checkpoint: LogCheckpoint | undefined
    const problems: BackupError[] = []
    const read = async (path: string): Promise<void> => {
      try {
        const found = await this.readCheckpointAt(path)
        if (checkpoint === undefined || found.checkpointTs > checkpoint.checkpointTs) checkpoint = found
      } catch (error) {
        if (!isDamage(error)) throw error
        problems.push(error)
      }
    }
    for await (const path of this.#numberedPaths()) {
      await read(path)
      if (checkpoint !== undefined) return { checkpoint, problems }
      if (problems.length >= damagedCheckpointsMax) break
    }
    for await (const name of this.files('checkpoints'))
      if (name.endsWith('.json') && name !== noticeName) await read(`${logFolders.checkpoints}/${name}`)
    // A bucket archives by age, so such a file is older than one that can be read.
    return checkpoint === undefined ? { problems } : { checkpoint, problems: problems.filter(one => !isArchived(one)) }
  }

  readCheckpointAt(path: string): Promise<LogCheckpoint> {
    return this.#read(path, bytes => decodeCheckpoint(bytes, this.codec))
  }

  /** The checkpoints of a write-once log, newest first. */
  async *#numberedPaths(): AsyncGenerator<string, void> {
    for (const group of (await this.groups('numbered')).filter(name => /^\d+$/.test(name)).reverse()) {
      const names: string[] = []
      for await (const name of this.files('numbered', group)) if (/^\d+\.json$/.test(name)) names.push(name)
      for (const name of names.sort().reverse()) yield `${logFolders.numbered}/${group}/${name}`
    }
  }

  /** Each store's part of (`baseTs`, `toTs`]. Its listings follow that interval. It holds the names of `storesAtOnce` stores. */
  async *chains(checkpoint: LogCheckpoint, baseTs: Ts, toTs: Ts): AsyncGenerator<Chain, void> {
    const query = { list: (group?: string) => this.#metaNames(group), baseTs, toTs }
    for (const heads = headsOf(checkpoint); heads.length > 0;)
      yield* await listChains(heads.splice(0, storesAtOnce), query)
  }

  async *#metaNames(group: string | undefined): AsyncIterable<string> {
    let place: 0 | 1 | undefined
    for await (const name of this.files('meta', group)) {
      if (place !== 0) place = group !== undefined || name.includes('/') ? 0 : 1
      yield name
    }
    this.#lastPlace = place ?? this.#lastPlace
  }

  /** The `.meta` files with the changes in (`baseTs`, `toTs`], by their oldest timestamp, and those that the listing lacks. */
  async select(
    checkpoint: LogCheckpoint,
    baseTs: Ts,
    toTs: Ts,
  ): Promise<{ readonly files: MetaList; readonly missing: readonly BackupError[] }> {
    const chains = this.chains(checkpoint, baseTs, toTs)
    const missing: string[] = []
    async function* filesByStore(): AsyncGenerator<readonly MetaFile[], void> {
      for await (const chain of chains) {
        missing.push(...chain.missing)
        yield chain.files
      }
    }
    return { files: await MetaList.of(filesByStore()), missing: missing.map(name => this.missingMeta(name)) }
  }

  /**
   * The files with the changes of keyspaces and grants after `afterTs`, oldest first, and the holes among them. `previousTs` is the step
   * before them.
   */
  async registryFiles(
    { registryTs = tsZero }: LogCheckpoint,
    afterTs: Ts,
  ): Promise<{
    readonly names: readonly string[]
    readonly previousTs: Ts
    readonly problems: readonly BackupError[]
  }> {
    const listed: { readonly name: string; readonly ts: Ts; readonly previousTs: Ts }[] = []
    for await (const name of registryTs > afterTs ? this.files('registry') : []) {
      const link = parseStepName(name)
      if (link !== undefined && link.ts > afterTs) listed.push({ name, ...link })
    }
    const names: string[] = []
    let wantedTs = registryTs
    // A file that the links pass over is ahead of the checkpoint, or is from a copy of the cluster.
    for (const { name, ts, previousTs } of listed.sort((left, right) => Number(right.ts - left.ts))) {
      if (ts !== wantedTs) continue
      names.push(name)
      wantedTs = previousTs
    }
    const problems = wantedTs > afterTs ? [this.missing(`${logFolders.registry}/${wantedTs}-*.json`)] : []
    return { names: names.reverse(), previousTs: wantedTs, problems }
  }

  /** Reads those files. */
  async readSteps(
    checkpoint: LogCheckpoint,
    afterTs: Ts,
  ): Promise<{
    readonly steps: readonly RegistryStep[]
    readonly previousTs: Ts
    readonly problems: readonly BackupError[]
  }> {
    const listed = await this.registryFiles(checkpoint, afterTs)
    const problems = [...listed.problems]
    const steps = new Map<string, RegistryStep>()
    await inLanes(listed.names.values(), listLanes, async name => {
      try {
        steps.set(
          name,
          await this.#read(`${logFolders.registry}/${name}`, bytes => decodeStep(name, bytes, this.codec)),
        )
      } catch (error) {
        if (!isDamage(error)) throw error
        problems.push(error)
      }
    })
    return { steps: listed.names.flatMap(name => steps.get(name) ?? []), previousTs: listed.previousTs, problems }
  }

  /** Those of the data files that are missing. It lists only their folders. It rejects if one of them is archived. */
  async absent(paths: Iterable<string>): Promise<string[]> {
    const unseen = new Set(paths)
    const folders = new Set([...unseen].map(path => path.slice(0, path.lastIndexOf('/'))))
    await inLanes(
      (folders.has(logFolders.data) ? [logFolders.data] : [...folders]).values(),
      listLanes,
      async folder => {
        const onArchived: OnArchived = (name, error) => {
          if (unseen.has(`${folder}/${name}`)) throw error
        }
        for await (const name of this.storage.files(`${this.name}/${folder}`, false, onArchived))
          unseen.delete(`${folder}/${name}`)
      },
    )
    return [...unseen]
  }

  async readMeta(file: MetaFile): Promise<Metadata> {
    const paths = metaPathsOf(file)
    for (const place of this.#lastPlace === 0 ? ([0, 1] as const) : ([1, 0] as const)) {
      const stored = await this.storage.read(`${this.name}/${paths[place]}`)
      if (stored === undefined) continue
      this.#lastPlace = place
      return await this.#decode(paths[place], stored, bytes => {
        checkMetaFile(file, bytes, this.codec)
        return decodeMetadata(bytes)
      })
    }
    throw this.missingMeta(file.name)
  }

  /** Checks a data file, and passes its changes to `visit`. They are views of its uncompressed parts. */
  readChanges(group: FileGroup, visit: (change: LoggedChange) => void, range?: KeyRange): Promise<void> {
    return this.#read(group.path, async bytes => {
      for (const change of await readChanges(bytes, group, this.codec, range)) visit(change)
    })
  }

  async #read<Content>(path: string, decode: (bytes: Uint8Array) => Content | Promise<Content>): Promise<Content> {
    const bytes = await this.storage.read(`${this.name}/${path}`)
    if (bytes === undefined) throw this.missing(path)
    return await this.#decode(path, bytes, decode)
  }

  async #decode<Content>(
    path: string,
    bytes: Uint8Array,
    decode: (bytes: Uint8Array) => Content | Promise<Content>,
  ): Promise<Content> {
    try {
      return await decode(bytes)
    } catch (cause) {
      if (!(cause instanceof LogFormatError)) throw cause
      const shown = this.describe(path)
      if (cause.code === 'unsupported')
        throw new BackupError('UnsupportedFormat', `${shown} cannot be read: ${cause.message}`, { cause })
      const advice = 'Replace it with a good copy, or restore another point'
      throw new BackupError('ChecksumMismatch', `${shown} is damaged: ${cause.message}. ${advice}`, { cause })
    }
  }
}

/** Runs a task for each item, a few at a time. The first failure stops the others, and it rejects when none is running. */
export async function inLanes<Item>(
  items: Iterator<Item>,
  lanes: number,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  const failures: unknown[] = []
  const lane = async (): Promise<void> => {
    try {
      for (let next; failures.length === 0 && (next = items.next()).done !== true;) await task(next.value)
    } catch (error) {
      failures.push(error)
    }
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  if (failures.length > 0) throw failures[0]
}
