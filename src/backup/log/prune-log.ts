/** Deletes the start of a log. It lists the names of the groups, and the files of only those groups that it may delete. */
import type { Ts } from '../../common/ids.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import {
  firstToKeep,
  groupSize,
  headsOf,
  landmarksUpTo,
  logFolders,
  numberedGroupSize,
  numberedPath,
  parseMetaName,
  parseStepName,
  prunableFiles,
  reachOf,
  type LogCheckpoint,
  type MetaFile,
} from '../../logbackup/format/continuous.js'
import { batchesOf, type Deleter } from '../deleter.js'
import { isArchived, isDamage } from '../errors.js'
import { inLanes, storesAtOnce, type LogFolder } from './log-folder.js'

type ChainFolder = 'meta' | 'data'

/** The first sequence number of a group's folder. */
const startOf = (group: string): number => groupSize * Number(group.split('-')[1])

/** Deletes the files that no restore from a base at or after `baseTs` reads. */
export async function pruneLog(deleter: Deleter, log: LogFolder, checkpoint: LogCheckpoint, baseTs: Ts): Promise<void> {
  const pruner = new LogPruner(deleter, log, checkpoint, baseTs)
  await pruner.chains()
  await pruner.checkpoints()
  for await (const names of batchesOf(log.files('registry'))) {
    const old = names.filter(name => (parseStepName(name)?.ts ?? tsMax) <= baseTs)
    await pruner.delete(old.map(name => `${logFolders.registry}/${name}`))
  }
}

class LogPruner {
  /** Each store's first listed file with a change after the base. */
  readonly #firstNeeded = new Map<number, MetaFile>()

  constructor(
    readonly deleter: Deleter,
    readonly log: LogFolder,
    readonly checkpoint: LogCheckpoint,
    readonly baseTs: Ts,
  ) {}

  delete(paths: readonly string[]): Promise<boolean> {
    return this.deleter.paths(paths.map(path => `${this.log.name}/${path}`))
  }

  #note(name: string): void {
    const file = parseMetaName(name)
    if (file === undefined || reachOf(file) <= this.baseTs) return
    if (file.sequence < (this.#firstNeeded.get(file.storeId)?.sequence ?? Infinity))
      this.#firstNeeded.set(file.storeId, file)
  }

  async chains(): Promise<void> {
    const { log, checkpoint, baseTs } = this
    const withUngrouped = new Set<ChainFolder>()
    const groupsIn = async (folder: ChainFolder): Promise<Map<string, string[]>> => {
      const byStore = new Map<string, string[]>()
      const names = await log.groups(folder, name => {
        withUngrouped.add(folder)
        this.#note(name)
      })
      for (const name of names) {
        const store = name.slice(0, name.indexOf('-') + 1)
        if (!byStore.has(store)) byStore.set(store, [])
        byStore.get(store)!.push(name)
      }
      return byStore
    }
    const groups = { meta: await groupsIn('meta'), data: await groupsIn('data') }
    await inLanes(headsOf(checkpoint).values(), storesAtOnce, async head => {
      const own = (folder: ChainFolder): string[] => groups[folder].get(`${head.storeId}-`) ?? []
      for (const group of own('meta')) {
        if (startOf(group) > (this.#firstNeeded.get(head.storeId) ?? head).sequence) break
        for await (const name of log.files('meta', group)) this.#note(name)
      }
      const kept = firstToKeep(head, this.#firstNeeded.get(head.storeId), baseTs)
      for (const folder of ['meta', 'data'] as const) {
        const old = own(folder).filter(group => startOf(group) < kept)
        if (!(await this.#deleteAmong(folder, this.#filesIn(folder, old)))) continue
        for (const group of old.filter(one => startOf(one) + groupSize <= kept))
          await this.deleter.emptied(`${log.name}/${logFolders[folder]}/${group}`)
      }
    })
    for (const folder of withUngrouped) await this.#deleteAmong(folder, log.ungrouped(folder))
  }

  async *#filesIn(folder: ChainFolder, groups: readonly string[]): AsyncGenerator<string, void> {
    for (const group of groups) for await (const name of this.log.files(folder, group)) yield `${group}/${name}`
  }

  /** @returns whether all prunable files are gone */
  async #deleteAmong(folder: ChainFolder, listing: AsyncIterable<string>): Promise<boolean> {
    const { checkpoint, baseTs } = this
    let isGone = true
    for await (const names of batchesOf(listing)) {
      const bounds = [...this.#firstNeeded.values()].map(({ name }) => name)
      const paths =
        folder === 'meta'
          ? prunableFiles(checkpoint, [...bounds, ...names], [], baseTs)
          : prunableFiles(checkpoint, bounds, names, baseTs)
      if (!(await this.delete(paths))) isGone = false
    }
    return isGone
  }

  /**
   * A restore needs only the newest checkpoint of a write-once log, and the stores the last two. The others show a copy of the cluster
   * that it is behind, so they are deleted oldest first, and landmarks stay. A group is old once a later one begins before the base.
   */
  async checkpoints(): Promise<void> {
    const { log, checkpoint, deleter } = this
    const groups = (await log.groups('numbered')).filter(name => /^\d+$/.test(name))
    let cut = 0
    for (const group of groups) {
      const nextNumber = (Number(group) + 1) * numberedGroupSize
      const isOld = nextNumber < (checkpoint.number ?? 0) && (await this.#isBeforeBase(nextNumber))
      if (isOld === false) break
      if (isOld === true) cut = nextNumber
    }
    const landmarks = new Set(landmarksUpTo(cut).map(numberedPath))
    for (const group of groups.filter(name => Number(name) * numberedGroupSize < cut)) {
      const folder = `${logFolders.numbered}/${group}`
      const paths = [] as string[]
      for await (const name of log.files('numbered', group)) paths.push(`${folder}/${name}`)
      const old = paths.filter(path => !landmarks.has(path)).sort()
      if (!(await this.delete(old))) return
      if (old.length === paths.length) await deleter.emptied(`${log.name}/${folder}`)
    }
  }

  /** @returns undefined if that checkpoint is missing or damaged */
  async #isBeforeBase(number: number): Promise<boolean | undefined> {
    try {
      return (await this.log.readCheckpointAt(numberedPath(number))).checkpointTs <= this.baseTs
    } catch (error) {
      if (!isDamage(error)) throw error
      return isArchived(error) || undefined
    }
  }
}
