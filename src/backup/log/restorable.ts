/** Finds the points of a log that its files can restore. It goes by their names, and `verify` reads them. */
import { composeTs, physicalOf } from '../../common/ids.js'
import type { Ts } from '../../common/ids.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import { chainToReplay, headsOf, parseMetaName, placeOf, reachOf } from '../../logbackup/format/continuous.js'
import type { LogCheckpoint, MetaFile } from '../../logbackup/format/continuous.js'
import { isDamage } from '../errors.js'
import type { BackupError } from '../errors.js'
import type { Chain } from './chain-listing.js'
import type { LogFolder } from './log-folder.js'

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

const pageLength = 1_024

/** Whether a `.meta` file's data file is listed. */
type HasData = (file: MetaFile) => boolean

/** A missing file costs the points from there to the next base. */
export async function restorableOf(log: BasedLog): Promise<Restorable> {
  const { folder, checkpoint, bases } = log
  const hasData = await listData(folder)
  if (await isWhole(log, hasData))
    return { intervals: [{ fromTs: bases[0]!.ts, toTs: checkpoint.checkpointTs }], problem: undefined }
  const intervals: Interval[] = []
  let problem: BackupError | undefined
  for (const [at, { ts: baseTs }] of bases.entries()) {
    const endTs = bases[at + 1]?.ts ?? checkpoint.checkpointTs
    let toTs = endTs
    for await (const chain of folder.chains(checkpoint, baseTs, endTs)) {
      const hole = await firstHole(folder, chain, { fromTs: baseTs, toTs: endTs }, hasData)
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

/** A number for each sequence number of one store, at first 0. The pages are outside the heap: a week has up to 302,400 files a store. */
class BySequence {
  readonly #pages = new Map<number, Uint8Array | Float64Array>()

  constructor(readonly Page: new (length: number) => Uint8Array | Float64Array) {}

  get(sequence: number): number {
    return this.#pages.get(Math.floor(sequence / pageLength))?.[sequence % pageLength] ?? 0
  }

  set(sequence: number, value: number): void {
    const at = Math.floor(sequence / pageLength)
    if (!this.#pages.has(at)) this.#pages.set(at, new this.Page(pageLength))
    this.#pages.get(at)![sequence % pageLength] = value
  }
}

async function listData(folder: LogFolder): Promise<HasData> {
  const listed = new Map<number, BySequence>()
  for await (const name of folder.files('data')) {
    const place = placeOf(name)
    if (place === undefined) continue
    if (!listed.has(place.storeId)) listed.set(place.storeId, new BySequence(Uint8Array))
    listed.get(place.storeId)!.set(place.sequence, 1)
  }
  return ({ storeId, sequence }) => listed.get(storeId)?.get(sequence) === 1
}

/** For a file without a listed data file. It needs none if it has only range destructions. */
async function lostDataOf(folder: LogFolder, file: MetaFile): Promise<BackupError | undefined> {
  try {
    const [group] = (await folder.readMeta(file)).fileGroups
    return group && folder.missing(group.path)
  } catch (error) {
    if (isDamage(error)) return error
    throw error
  }
}

/** Stands for a hash: a number from 1 to `shortHashMax`. */
const shortHash = (hash: string): number => 1 + Number.parseInt(hash.slice(0, 5), 16)
const shortHashMax = 2 ** 20

/** The links between the files of one store. One number holds a file's hash and its predecessor's, or 0 if that is not needed. */
class Links {
  readonly #first = new BySequence(Float64Array)
  /** Further files with the same sequence number, from a crash or a copy of the cluster. */
  readonly #branches = new Map<number, number[]>()

  add(sequence: number, hash: number, previous: number): void {
    const link = hash * (shortHashMax + 1) + previous
    if (this.#first.get(sequence) === 0) this.#first.set(sequence, link)
    else this.#branches.set(sequence, [...(this.#branches.get(sequence) ?? []), link])
  }

  /** Whether a file and all its needed predecessors are there. */
  hasChainTo(head: MetaFile): boolean {
    for (let [sequence, hash] = [head.sequence, shortHash(head.hash)]; hash !== 0; sequence--) {
      const link = [this.#first.get(sequence), ...(this.#branches.get(sequence) ?? [])].find(
        one => Math.floor(one / (shortHashMax + 1)) === hash,
      )
      if (link === undefined) return false
      hash = link % (shortHashMax + 1)
    }
    return true
  }
}

/** Whether every chain has all its files, with their data. It keeps no names: a log can have millions. */
async function isWhole({ folder, checkpoint, bases }: BasedLog, hasData: HasData): Promise<boolean> {
  const baseTs = bases[0]!.ts
  const heads = headsOf(checkpoint).filter(head => reachOf(head) > baseTs)
  const chains = new Map(heads.map(head => [head.storeId, { head, links: new Links() }]))
  for await (const name of folder.files('meta')) {
    const file = parseMetaName(name)
    const chain = file && chains.get(file.storeId)
    if (file === undefined || chain === undefined || file.sequence > chain.head.sequence) continue
    if (file.maxTs > baseTs && !hasData(file) && (await lostDataOf(folder, file)) !== undefined) return false
    chain.links.add(file.sequence, shortHash(file.hash), file.earlierMaxTs > baseTs ? shortHash(file.previousHash) : 0)
  }
  return [...chains.values()].every(({ head, links }) => links.hasChainTo(head))
}

/** @returns undefined if the chain has all files of the interval. `lastTs` is the last point that needs no missing file. */
async function firstHole(
  folder: LogFolder,
  { head, listed, files, missing }: Chain,
  { fromTs, toTs }: Interval,
  hasData: HasData,
): Promise<{ readonly lastTs: Ts; readonly problem: BackupError } | undefined> {
  let [lastTs, needed] = [toTs, files]
  let problem: BackupError | undefined
  if (missing.length > 0) {
    problem = folder.missingMeta(missing[0]!)
    // The files that a point needs change only at these timestamps, and a later point needs all that an earlier one does.
    const points = [(head.minTs - 1n) as Ts, ...listed.map(({ checkpointTs }) => checkpointTs)]
      .filter(ts => ts > fromTs && ts < toTs)
      .sort((left, right) => Number(left - right))
    ;[lastTs, needed] = [fromTs, []]
    for (let [low, high] = [0, points.length]; low < high; ) {
      const middle = Math.floor((low + high) / 2)
      const replay = chainToReplay(head, listed, fromTs, points[middle]!)
      if (replay.missing.length > 0) high = middle
      else [low, lastTs, needed] = [middle + 1, points[middle]!, replay.files]
    }
  }
  for (const file of needed) {
    const beforeTs = laterTs(file.checkpointTs, (file.minTs - 1n) as Ts)
    const lost = beforeTs < lastTs && !hasData(file) ? await lostDataOf(folder, file) : undefined
    if (lost !== undefined) [lastTs, problem] = [beforeTs, lost]
  }
  return problem && { lastTs, problem }
}
