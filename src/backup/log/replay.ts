/**
 * Replays a log into a cluster that holds its base, in bounded memory. It uses no Node API, so the simulator can run it.
 *
 * The files are read in *rounds* of a limited size. A round keeps only the newest change of each key, and writes those at
 * their own commit timestamps. The newest version of a key thus wins in the target, in whatever order the rounds have it,
 * and a round may be written twice.
 */
import { textKey } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import type { MetaFile } from '../../logbackup/format/continuous.js'
import type { LoggedChange } from '../../logbackup/format/entries.js'
import { partsIn } from '../../logbackup/format/metadata.js'
import { keyspaceIdOf } from '../../meta/keyspaces.js'
import { Destructions, type Destruction } from './destructions.js'
import { inLanes, type FileGroup, type LogFolder } from './log-folder.js'
import type { MetaList } from './meta-list.js'

/** The part of a log that leads from a base to a point. */
export interface LogInterval {
  readonly log: LogFolder
  /** A resumed restore skips the files below `nextTs`, and so relies on their order. */
  readonly files: MetaList
  readonly baseTs: Ts
  readonly toTs: Ts
}

/** The number of small files that are read at a time. */
export const readLanes = 16
/** The data files of this many `.meta` files are looked up together. */
const surveyedFilesMax = 1 << 18

/** A round ends at any of these limits, which one file may exceed. One round is read while the one before it is written. */
export const roundLimits = { bytes: 32 << 20, changes: 200_000, files: 4_096 } as const
type RoundLimits = Readonly<Record<keyof typeof roundLimits, number>>

export const plainBytesOf = ({
  dataFilesInfo,
}: {
  readonly dataFilesInfo: readonly FileGroup['dataFilesInfo'][number][]
}): number => dataFilesInfo.reduce((sum, { length }) => sum + Number(length), 0)

/**
 * Reads and checks all `.meta` files, and checks that their data files exist. Call it before anything is written.
 * @returns the ranges that were destroyed in the interval
 * @throws BackupError
 */
export async function surveyLog(
  { log, files, baseTs, toTs }: LogInterval,
  onFile?: () => Promise<void>,
  filesAtOnce = surveyedFilesMax,
): Promise<Destructions> {
  const destroyed: Destruction[] = []
  for (let first = 0; first < files.length; first += filesAtOnce) {
    const paths: string[] = []
    await inLanes(files.slice(first, first + filesAtOnce)[Symbol.iterator](), readLanes, async file => {
      const { fileGroups, destructions } = await log.readMeta(file)
      for (const { path } of fileGroups) paths.push(path)
      for (const { startKey, endKey, ts } of destructions)
        if (ts > baseTs && ts <= toTs)
          destroyed.push({ startKey: Uint8Array.from(startKey), endKey: Uint8Array.from(endKey), ts })
      await onFile?.()
    })
    for (const path of await log.absent(paths)) throw log.missing(path)
  }
  return new Destructions(destroyed)
}

export interface ReplayPorts {
  /** Writes changes with ascending, distinct keys. */
  readonly write: (changes: readonly LoggedChange[]) => Promise<void>
  /**
   * Called after each round.
   * @param nextTs  all files whose oldest timestamp is lower have been written. Undefined after the last round.
   */
  readonly onRound?: (progress: { readonly files: number; readonly nextTs: Ts | undefined }) => Promise<void>
  readonly limits?: RoundLimits
  /** Gets the number of `.meta` files whose changes have been read. */
  readonly onRead?: ((files: number) => void) | undefined
  /**
   * Selects engine keys for the next files, and may shrink. Default: all. A file or a part without such keys is not read. A round then
   * ends when the selected changes reach the limits, because a continuous backup of the target scans the key span of each round.
   */
  readonly wanted?: () => KeyRange
}

/**
 * Writes the changes of the interval. The caller has removed the destroyed ranges from the base.
 * @returns the number of changes that it read
 * @throws BackupError, and whatever the ports throw
 */
export async function replayLog(
  interval: LogInterval,
  destructions: Destructions,
  ports: ReplayPorts,
): Promise<number> {
  const { write, onRound, limits = roundLimits } = ports
  const { files } = interval
  const rounds = new Rounds(interval, destructions, limits, ports)
  let written: Promise<void> = Promise.resolve()
  while (rounds.next < files.length) {
    const [read, earlier] = await Promise.allSettled([rounds.read(), written])
    if (earlier.status === 'rejected') throw earlier.reason
    if (read.status === 'rejected') throw read.reason
    const progress = { files: rounds.next, nextTs: files.at(rounds.next)?.minTs }
    written = write(read.value).then(() => onRound?.(progress))
  }
  await written
  return rounds.changes
}

class Rounds {
  /** The index of the first file that has not been read. */
  next = 0
  changes = 0

  constructor(
    readonly interval: LogInterval,
    readonly destructions: Destructions,
    readonly limits: RoundLimits,
    readonly ports: Pick<ReplayPorts, 'wanted' | 'onRead'>,
  ) {}

  async read(): Promise<LoggedChange[]> {
    const [{ log, files, baseTs, toTs }, { limits }, { wanted, onRead }] = [this.interval, this, this.ports]
    const newest = new Map<string, LoggedChange>()
    let bytes = 0
    const visit = (change: LoggedChange): void => {
      const { commitTs } = change
      if (commitTs <= baseTs || commitTs > toTs) return
      const key = textKey(change.key)
      this.changes++
      const known = newest.get(key)
      if (known === undefined ? commitTs < this.destructions.timeOf(key) : commitTs <= known.commitTs) return
      bytes += change.value.length + (known === undefined ? key.length : -known.value.length)
      // Without a copy, a selected change would keep its whole file in memory.
      newest.set(
        key,
        wanted ? { ...change, key: new Uint8Array(change.key), value: new Uint8Array(change.value) } : change,
      )
    }
    const isFull = (): boolean => wanted === undefined || bytes >= limits.bytes || newest.size >= limits.changes
    do {
      const range = wanted?.()
      await inLanes((await this.#choose(range)).values(), readLanes, group => log.readChanges(group, visit, range))
      onRead?.(this.next)
    } while (this.next < files.length && !isFull())
    return [...newest.keys()].sort().map(key => newest.get(key)!)
  }

  /** Reads `.meta` files until their data files fill a round. */
  async #choose(range: KeyRange | undefined): Promise<FileGroup[]> {
    const { interval, limits } = this
    const chosen: FileGroup[] = []
    const end = Math.min(interval.files.length, this.next + limits.files)
    let bytes = 0
    let changes = 0
    while (this.next < end) {
      const ahead = [...interval.files.slice(this.next, Math.min(end, this.next + readLanes))]
      // A replay that goes on from a timestamp has files with nothing after it.
      const groupsOf = async (file: MetaFile): Promise<readonly FileGroup[]> =>
        file.maxTs <= interval.baseTs ? [] : (await interval.log.readMeta(file)).fileGroups
      for (const fileGroups of await Promise.all(ahead.map(groupsOf))) {
        for (const group of fileGroups) {
          const dataFilesInfo = partsIn(group, range)
          if (dataFilesInfo.length > 0) chosen.push(group)
          bytes += plainBytesOf({ dataFilesInfo })
          changes += dataFilesInfo.reduce((sum, { numberOfEntries }) => sum + Number(numberOfEntries), 0)
        }
        this.next++
        if (bytes >= limits.bytes || changes >= limits.changes) return chosen
      }
    }
    return chosen
  }
}

/** The keyspaces in which the interval leaves rows. It reads every file. */
export async function keyspacesOfLog(interval: LogInterval, destructions: Destructions): Promise<Set<number>> {
  const ids = new Set<number>()
  await replayLog(interval, destructions, {
    write: changes => {
      for (const { key } of changes) ids.add(keyspaceIdOf(key) ?? 0)
      return Promise.resolve()
    },
  })
  return ids
}
