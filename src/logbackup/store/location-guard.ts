/**
 * The guard of a log in which each store replaces its own checkpoint file: that of `br log`, and one of `karst backup` that is not
 * write-once. Those files are copies of PD's checkpoint, which never goes back, so:
 *
 * - a file that is ahead of PD comes from another cluster;
 * - so does this store's own file, if it is ahead of where this run began and the run has not written it.
 *
 * Neither can follow from a restart, a new PD leader or a write that arrives late, which only leave older checkpoints.
 */
import { equalBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { laterTs, tsZero } from '../../common/keys/ts-codec.js'
import type { LogTask } from '../../wire/log-backup-messages.js'
import { identityPath, parseMetaName, reachOf } from '../format/continuous.js'
import { Guard, noting, otherWriter, type GuardPorts, type NeededFiles, type OtherWriterError } from './guard.js'
import type { LogFile, LogReader, StoredCheckpoint } from './log-layouts.js'

type Found = StoredCheckpoint & LogFile & { readonly storeId: number }

/** What a directory must hold. */
interface Expected extends NeededFiles {
  /** A checkpoint file that has reached this timestamp. */
  readonly storedTs: Ts
}

/** A checkpoint file that this run has tried to write. */
interface Attempt extends LogFile, StoredCheckpoint {
  readonly fromTs: Ts
  /** The files that lead up to its `registryTs`. Empty unless this run has written them. */
  readonly stepPaths: readonly string[]
}

/** The number of its own checkpoint files that a run recognizes. It takes all before them for its own. */
const attemptsMax = 16
/** After a failure, this many checkpoints also go to a spare file. Each failure moves on to the next of these files. */
const spares = { writes: 64, files: 4 } as const

const sparePath = (path: string, spare: number): string => path.replace(/(?=\.\w+$)/, `-${spare}`)

const newestTsOf = (found: readonly Found[]): Ts => found.reduce((ts, one) => laterTs(ts, one.checkpointTs), tsZero)

/**
 * What a directory must hold before a checkpoint is put back. The other cluster's checkpoints pass this cluster's files without having
 * them. So they cover only what they name, and what is before a base of both clusters, which may have been pruned.
 * @returns undefined if this run does not know the files
 */
function filesBehind(last: Attempt, found: readonly Found[]): Expected | undefined {
  const sharedTs = found
    .flatMap(({ bases = [] }) => bases.filter(base => last.bases?.includes(base)))
    .reduce((ts, base) => laterTs(ts, BigInt(base) as Ts), last.fromTs)
  const heads = last.heads.filter(head => {
    const file = parseMetaName(head)
    return (file === undefined || reachOf(file) > sharedTs) && !found.some(one => one.heads.includes(head))
  })
  const { registryTs = tsZero, stepPaths } = last
  const hasRegistry = registryTs <= sharedTs || found.some(one => one.registryTs === registryTs)
  if (!hasRegistry && stepPaths.length === 0) return undefined
  return { storedTs: tsZero, heads, paths: hasRegistry ? [] : stepPaths }
}

export class LocationGuard extends Guard {
  readonly #storeIds = new Set<number>()
  /** The store whose checkpoint file was the newest. Undefined until a check has passed. */
  #newestId: number | undefined
  /** This cluster may have written this store's checkpoint file with any timestamp up to here. */
  #ownUpToTs: Ts
  readonly #attempts: Attempt[] = []
  #hasSeenMarker = false
  #spare = 0
  #sparesLeft: number
  /** It stays while checks fail, so that a file system which caches for a long time can catch up with it. */
  #neededTs: Ts | undefined

  constructor(ports: GuardPorts) {
    super(ports)
    this.#ownUpToTs = ports.checkpointTs()
    // A write of this store's previous process may still be on its way.
    this.#sparesLeft = ports.task().checkpointTs === tsZero ? 0 : spares.writes
  }

  get hasPassed(): boolean {
    return this.#newestId !== undefined
  }

  isDue(task: LogTask, wantedTs: Ts): boolean {
    const { storedTs } = this
    return task.checkpointTs > storedTs && (wantedTs > storedTs || this.ports.layout.isCheckpointDue(task, storedTs))
  }

  async writeCheckpoint(task: LogTask): Promise<void> {
    const { layout } = this.ports
    const { fromTs, checkpointTs, heads, bases, registryTs } = task
    const file = layout.checkpointFile(task)
    const steps = layout.registryFiles?.(task) ?? []
    await this.check({})
    await this.writeSteps(steps)
    const paths = steps.map(({ path }) => path)
    const previous = this.#attempts.at(-1)
    const stepPaths = paths.length === 0 && previous?.registryTs === registryTs ? (previous?.stepPaths ?? []) : paths
    if (this.#attempts.push({ ...file, fromTs, checkpointTs, heads, bases, registryTs, stepPaths }) > attemptsMax)
      this.#ownUpToTs = laterTs(this.#ownUpToTs, this.#attempts.shift()!.checkpointTs)
    await this.#writeWithSpare(file, { heads, paths })
    this.storedTs = checkpointTs
    this.storedRegistryTs = registryTs
    this.writtenSteps.clear()
  }

  /**
   * A write that has failed can still arrive, and replace a later checkpoint. So for a while each checkpoint first goes to a spare file.
   * Readers take the newest of all files.
   */
  async #writeWithSpare(file: LogFile, expected: Partial<Expected>): Promise<void> {
    try {
      if (this.#sparesLeft > 0) await this.publish({ ...file, path: sparePath(file.path, this.#spare) }, expected)
      await this.publish(file, expected)
      this.#sparesLeft = Math.max(0, this.#sparesLeft - 1)
    } catch (error) {
      this.#spare = (this.#spare + 1) % spares.files
      this.#sparesLeft = spares.writes
      throw error
    }
  }

  protected async check({ heads = [], paths = [] }: Partial<NeededFiles>, reader = this.ports.reader): Promise<void> {
    const { storeId, task, storeIds } = this.ports
    this.#neededTs ??= laterTs(task().storedTs, this.storedTs)
    const expected = { storedTs: this.#neededTs, heads: [this.head, ...heads], paths }
    // Two checkpoint files are usually enough, however many stores there are.
    if (
      this.#newestId === undefined ||
      (await this.#lackOf([storeId, this.#newestId], expected, reader)) !== undefined
    ) {
      for (const id of await storeIds()) this.#storeIds.add(id)
      const lack = await this.#lackOf([storeId, ...this.#storeIds], expected, reader)
      if (lack !== undefined) {
        // They may have gone to another directory.
        this.writtenSteps.clear()
        throw lack instanceof Error ? lack : this.notLocation(lack)
      }
    }
    this.#neededTs = undefined
  }

  /** @returns what shows that the storage is not the location, or the error that hides whether it is; undefined if it is */
  async #lackOf(
    storeIds: readonly number[],
    expected: Expected,
    reader: LogReader,
  ): Promise<string | Error | undefined> {
    const { storeId, layout } = this.ports
    const { marker } = layout
    const unreadable: Error[] = []
    const noted = noting(reader, unreadable)
    const [markerStart, found] = await Promise.all([noted.peek(marker.path), this.#readCheckpoints(storeIds, noted)])
    if (markerStart !== undefined && !marker.isOwn(markerStart)) return `its ${marker.path} is that of another cluster`
    if (markerStart === undefined && !(await this.#mayLackMarker(found, reader)))
      return unreadable[0] ?? `it has no ${marker.path}`
    // A cluster that was stopped between the two writes of a checkpoint has left it only in a spare file.
    const spareFiles = Array.from({ length: this.hasPassed ? 0 : spares.files }, (_, spare) =>
      this.#readCheckpoints(storeIds, reader, spare),
    )
    await this.#checkWriters([...found, ...(await Promise.all(spareFiles)).flat()])
    const lack = await this.#missingOf(found, expected, reader)
    if (lack !== undefined) return lack
    if (markerStart === undefined && marker.bytes !== undefined) await this.#writeMarker(marker.bytes)
    this.#hasSeenMarker ||= markerStart !== undefined
    const newestTs = newestTsOf(found)
    if (!this.hasPassed && newestTs <= this.ports.task().checkpointTs) this.storedTs = newestTs
    this.#newestId = found.find(({ checkpointTs }) => checkpointTs === newestTs)?.storeId ?? storeId
    return undefined
  }

  async #readCheckpoints(storeIds: readonly number[], { read }: LogReader, spare?: number): Promise<Found[]> {
    const { layout } = this.ports
    const reads = [...new Set(storeIds)].map(async storeId => {
      const mainPath = layout.checkpointPath(storeId)
      const path = spare === undefined ? mainPath : sparePath(mainPath, spare)
      const bytes = await read(path)
      const checkpoint = bytes && layout.readCheckpoint(bytes)
      return bytes === undefined || checkpoint === undefined ? [] : [{ ...checkpoint, storeId, path, bytes }]
    })
    return (await Promise.all(reads)).flat()
  }

  /** A log of `karst backup` may have checkpoints and no marker (see `startedPath`). It has neither when it begins. */
  async #mayLackMarker(found: readonly Found[], { peek }: LogReader): Promise<boolean> {
    const { layout, directory, task } = this.ports
    // BR's marker matters only for a directory, and stores need not be allowed to read BR's bucket.
    if (layout.marker.bytes === undefined) return directory === undefined
    if (found.length === 0 && (this.#hasSeenMarker || task().checkpointTs !== tsZero)) return false
    return directory === undefined || (await peek(identityPath)) !== undefined
  }

  /** A marker in the folder below a missing mount would make that folder pass for the location of a new log. */
  #writeMarker(bytes: Uint8Array): Promise<void> {
    const { layout, directory, write } = this.ports
    const file = { path: layout.marker.path, bytes }
    if (directory === undefined) return write(file)
    return write(file, async ({ peek }) => {
      if ((await peek(identityPath)) === undefined) throw this.notLocation(`it has no ${identityPath}`)
    })
  }

  /** @throws OtherWriterError */
  async #checkWriters(found: readonly Found[]): Promise<void> {
    const { storeId, checkpointTs, sync } = this.ports
    const own = found.find(one => one.storeId === storeId && one.checkpointTs > this.#ownUpToTs)
    let foreign = own && !this.#attempts.some(({ bytes }) => equalBytes(bytes, own.bytes)) ? own : undefined
    const last = this.#attempts.at(-1)
    // The other cluster has replaced a later checkpoint, whose points must stay restorable.
    if (foreign !== undefined && last !== undefined && foreign.checkpointTs < last.checkpointTs)
      await this.#putBack(last, otherWriter(foreign))
    if (foreign === undefined && newestTsOf(found) > checkpointTs()) {
      if (!(await sync()))
        throw new Error("PD did not respond, so the location's checkpoint cannot be compared with it")
      foreign = found.find(one => one.checkpointTs > checkpointTs())
    }
    if (foreign !== undefined) throw otherWriter(foreign)
  }

  /** Writes a checkpoint again. Rejects with `refusal` if the directory lacks its files, as the other cluster's own copy does. */
  async #putBack(last: Attempt, refusal: OtherWriterError): Promise<void> {
    const { storeId, directory, write } = this.ports
    if (directory === undefined) return await write(last)
    await write(last, async here => {
      const found = await this.#readCheckpoints([storeId, ...this.#storeIds], here)
      if (!found.some(one => one.storeId === storeId && one.checkpointTs < last.checkpointTs)) throw refusal
      const expected = filesBehind(last, found)
      if (expected === undefined || (await this.#missingOf([], expected, here)) !== undefined) throw refusal
    })
  }

  #missingOf(found: readonly Found[], expected: Expected, reader: LogReader): Promise<string | undefined> {
    const isOlder = this.ports.directory !== undefined && newestTsOf(found) < expected.storedTs
    if (isOlder) return Promise.resolve(`its checkpoint is ${newestTsOf(found)}, and ${expected.storedTs} was written`)
    return this.missingFile(found, expected, reader)
  }
}
