/** Finds the points of a log that its files can restore. It goes by their names, and `verify` reads them. */
import { composeTs, physicalOf, type Ts } from '../../common/ids.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import {
  chainToReplay,
  groupFolder,
  groupOf,
  headsOf,
  parseMetaName,
  placeOf,
  reachOf,
  type LogCheckpoint,
  type MetaFile,
} from '../../logbackup/format/continuous.js'
import { isDamage, type BackupError } from '../errors.js'
import type { Chain } from './chain-listing.js'
import { inLanes, storesAtOnce, type LogFolder } from './log-folder.js'

interface BasedLog {
  readonly folder: LogFolder
  readonly checkpoint: LogCheckpoint
  /** Oldest first, and not empty. */
  readonly bases: readonly { readonly ts: Ts }[]
}

export interface Interval {
  readonly fromTs: Ts
  readonly toTs: Ts
}

export interface Restorable {
  /** Oldest first. Each starts at a base, so there is at least one. */
  readonly intervals: readonly Interval[]
  /** A missing file, unless one interval covers the whole log. */
  readonly problem: BackupError | undefined
}

/** With fewer stores than this, each chain's groups are listed several at a time. */
const groupLanes = 8

/** A missing file costs the points from there to the next base. It lists older files only if a `.meta` file is missing. */
export async function restorableOf({ folder, checkpoint, bases }: BasedLog): Promise<Restorable> {
  const data = new DataFiles(folder)
  const doubtful: string[] = []
  const groupsAtOnce = Math.ceil(groupLanes / checkpoint.heads.length)
  await inLanes(headsOf(checkpoint).values(), storesAtOnce, async head => {
    if (!(await isWhole(head, bases[0]!.ts, data, groupsAtOnce))) doubtful.push(head.name)
  })
  const heads = checkpoint.heads.filter(name => doubtful.includes(name))
  const intervals: Interval[] = []
  let problem: BackupError | undefined
  for (const [at, { ts: baseTs }] of bases.entries()) {
    const endTs = bases[at + 1]?.ts ?? checkpoint.checkpointTs
    let toTs = endTs
    for await (const chain of folder.chains({ ...checkpoint, heads }, baseTs, endTs)) {
      const hole = await firstHole(folder, chain, { fromTs: baseTs, toTs: endTs }, data)
      if (hole === undefined) continue
      problem ??= hole.problem
      // A time stands for its whole millisecond, so the interval ends with the last whole one.
      const lastTs = laterTs(baseTs, (composeTs(physicalOf((hole.lastTs + 1n) as Ts), 0) - 1n) as Ts)
      if (lastTs < toTs) toTs = lastTs
    }
    const fromTs = intervals.at(-1)?.toTs === baseTs ? intervals.pop()!.fromTs : baseTs
    intervals.push({ fromTs, toTs })
  }
  return { intervals, problem }
}

/** The sequence numbers of a group's data files. */
interface DataGroup {
  /** Without the archived ones. */
  readonly sequences: ReadonlySet<number>
  readonly archived: ReadonlyMap<number, BackupError>
}

/** Finds the data files of `.meta` files. It lists one group at a time, so call it in the order of a chain. */
class DataFiles {
  /** By store. */
  readonly #lastGroups = new Map<number, DataGroup & { readonly group: number }>()
  /** The sequence numbers of each store's ungrouped files. */
  #ungrouped: Promise<ReadonlyMap<number, ReadonlySet<number>>> | undefined

  constructor(readonly folder: LogFolder) {}

  /** @returns undefined if the data file is there, or if the `.meta` file has no rows and needs none */
  async problemOf(file: MetaFile): Promise<BackupError | undefined> {
    if (await this.#isListed(file)) return undefined
    const archived = this.#lastGroups.get(file.storeId)!.archived.get(file.sequence)
    if (archived !== undefined) return archived
    try {
      const [group] = (await this.folder.readMeta(file)).fileGroups
      return group && this.folder.missing(group.path)
    } catch (error) {
      if (isDamage(error)) return error
      throw error
    }
  }

  async #isListed({ storeId, sequence }: MetaFile): Promise<boolean> {
    const group = groupOf(sequence)
    if (this.#lastGroups.get(storeId)?.group !== group)
      this.#lastGroups.set(storeId, { group, ...(await sequencesIn(this.folder, storeId, group)) })
    if (this.#lastGroups.get(storeId)!.sequences.has(sequence)) return true
    return (await (this.#ungrouped ??= this.#listUngrouped())).get(storeId)?.has(sequence) === true
  }

  async #listUngrouped(): Promise<Map<number, Set<number>>> {
    const byStore = new Map<number, Set<number>>()
    for await (const name of this.folder.ungrouped('data')) {
      const place = placeOf(name)
      if (place !== undefined)
        byStore.set(place.storeId, (byStore.get(place.storeId) ?? new Set<number>()).add(place.sequence))
    }
    return byStore
  }
}

async function sequencesIn(folder: LogFolder, storeId: number, group: number): Promise<DataGroup> {
  const sequences = new Set<number>()
  const archived = new Map<number, BackupError>()
  const sequenceOf = (name: string): number => placeOf(name)?.sequence ?? 0
  const onArchived = (name: string, error: BackupError): void => void archived.set(sequenceOf(name), error)
  for await (const name of folder.files('data', groupFolder(storeId, group), onArchived))
    if (!archived.has(sequenceOf(name))) sequences.add(sequenceOf(name))
  return { sequences, archived }
}

async function filesByLink(folder: LogFolder, storeId: number, group: number): Promise<Map<string, MetaFile>> {
  const byLink = new Map<string, MetaFile>()
  for await (const name of folder.files('meta', groupFolder(storeId, group))) {
    const file = parseMetaName(name)
    if (file !== undefined) byLink.set(`${file.sequence}-${file.hash}`, file)
  }
  return byLink
}

/**
 * Whether a chain has all its files after the base in their groups, with their data. It goes back from the head.
 * @param groupsAtOnce  the most that it lists at a time. It starts with one, so that it lists little before the base.
 */
async function isWhole(head: MetaFile, baseTs: Ts, data: DataFiles, groupsAtOnce: number): Promise<boolean> {
  if (reachOf(head) <= baseTs) return true
  const [{ folder }, { storeId }] = [data, head]
  for (let { sequence, hash } = head; sequence > 0;) {
    const last = groupOf(sequence)
    const count = Math.min(groupsAtOnce, last + 1, 1 + Math.floor((groupOf(head.sequence) - last) / 8))
    const groups = await Promise.all(
      Array.from({ length: count }, (_, at) =>
        Promise.all([filesByLink(folder, storeId, last - at), sequencesIn(folder, storeId, last - at)]),
      ),
    )
    for (; sequence > 0 && groupOf(sequence) > last - count; sequence--) {
      const [files, { sequences: withData }] = groups[last - groupOf(sequence)]!
      const file = files.get(`${sequence}-${hash}`)
      if (file === undefined) return false
      if (file.maxTs > baseTs && !withData.has(sequence) && (await data.problemOf(file)) !== undefined) return false
      if (file.earlierMaxTs <= baseTs) return true
      hash = file.previousHash
    }
  }
  return false
}

/** @returns undefined if the chain has all files of the interval. `lastTs` is the last point that needs no missing file. */
async function firstHole(
  folder: LogFolder,
  { head, listed, files, missing }: Chain,
  { fromTs, toTs }: Interval,
  data: DataFiles,
): Promise<{ readonly lastTs: Ts; readonly problem: BackupError } | undefined> {
  let lastTs = toTs
  let needed = files
  let problem: BackupError | undefined
  if (missing.length > 0) {
    problem = folder.missingMeta(missing[0]!)
    // The files that a point needs change only at these timestamps, and a later point needs all that an earlier one does.
    const points = [(head.minTs - 1n) as Ts, ...listed.map(({ checkpointTs }) => checkpointTs)]
      .filter(ts => ts > fromTs && ts < toTs)
      .sort((left, right) => Number(left - right))
    ;[lastTs, needed] = [fromTs, []]
    for (let [low, high] = [0, points.length]; low < high;) {
      const middle = Math.floor((low + high) / 2)
      const replay = chainToReplay(head, listed, fromTs, points[middle]!)
      if (replay.missing.length > 0) high = middle
      else [low, lastTs, needed] = [middle + 1, points[middle]!, replay.files]
    }
  }
  for (const file of needed) {
    const beforeTs = laterTs(file.checkpointTs, (file.minTs - 1n) as Ts)
    const lost = beforeTs < lastTs ? await data.problemOf(file) : undefined
    if (lost !== undefined) [lastTs, problem] = [beforeTs, lost]
  }
  return problem && { lastTs, problem }
}
