/**
 * The guard of a write-once log. PD numbers the checkpoints and gives each a random id (pd/publication.ts), and a store creates a file
 * only if there is none. So of two clusters that continue one log, the second finds another id under its next number.
 *
 * The last checkpoint that is known to be stored identifies the location, so the log needs no old file. `prune` deletes checkpoints
 * oldest first, and keeps a few as landmarks. A copy of the cluster therefore finds the successor of its last checkpoint, or a landmark.
 */
import { ignore } from '../../common/assert.js'
import { laterTs } from '../../common/keys/ts-codec.js'
import type { LogPublication, LogTask } from '../../wire/log-backup-messages.js'
import { identityPath, landmarksAfter, numberedGroupSize } from '../format/continuous.js'
import { Guard, noting, otherWriter, type GuardPorts, type NeededFiles } from './guard.js'
import type { ContinuousLayout, LogReader, StoredCheckpoint } from './log-layouts.js'

/** The file `noticeName` is written again after this many checkpoints, if it has expired. */
const noticePeriod = 1_000

export class WriteOnceGuard extends Guard {
  readonly #layout: ContinuousLayout
  hasPassed = false

  constructor(ports: GuardPorts, layout: ContinuousLayout) {
    super(ports)
    this.#layout = layout
  }

  isDue({ publication, storedTs }: LogTask): boolean {
    return publication!.checkpointTs > laterTs(storedTs, this.storedTs)
  }

  async writeCheckpoint(task: LogTask): Promise<void> {
    const { directory, reader } = this.ports
    const publication = task.publication!
    const { number, heads } = publication
    // The file is read first, because some S3 servers ignore the condition of a write.
    const [found] = await Promise.all([this.#readOwn(number, publication, reader), this.check({})])
    // In a directory, the other writer may not have synced the file's name yet. A refused write does that.
    if (found === undefined || directory !== undefined) {
      const steps = this.#layout.registryFiles(task)
      await this.writeSteps(steps)
      if (number % noticePeriod === 1) await this.#writeNotice(number)
      const file = this.#layout.numberedFile(task.fromTs, publication)
      await this.publish(file, { heads, paths: steps.map(({ path }) => path) }).catch(async (error: unknown) => {
        await this.#readOwn(number, publication, reader)
        throw error
      })
    }
    this.#setStored(publication)
    this.writtenSteps.clear()
  }

  #setStored({ checkpointTs, registryTs }: StoredCheckpoint): void {
    if (checkpointTs > this.storedTs) [this.storedTs, this.storedRegistryTs] = [checkpointTs, registryTs]
  }

  async #writeNotice(number: number): Promise<void> {
    const file = this.#layout.noticeFile
    if ((await this.ports.reader.peek(file.path)) !== undefined) return
    await this.publish(file, {}).catch((error: unknown) => {
      if (number === 1) throw error
      ignore(error, 'the notice may be there, but archived')
    })
  }

  protected async check({ heads = [], paths = [] }: Partial<NeededFiles>, reader = this.ports.reader): Promise<void> {
    const task = this.ports.task()
    const publication = task.publication!
    const storedNumber = publication.number - Number(this.isDue(task))
    const unreadable: Error[] = []
    const stored =
      storedNumber === 0 ? undefined : await this.#readOwn(storedNumber, publication, noting(reader, unreadable))
    // Later checks do not look ahead, because an NFS client would remember for a while that those files were missing.
    for (let number = storedNumber + 1; !this.hasPassed && number <= publication.number + 1; number++)
      await this.#readOwn(number, publication, reader)
    // A checkpoint that is itself a landmark outlives its successor.
    const mayBeLandmark = !this.hasPassed && publication.number > 0 && storedNumber % numberedGroupSize === 0
    if (mayBeLandmark || (stored === undefined && storedNumber > 0))
      for (const number of landmarksAfter(publication.number)) await this.#readOwn(number, publication, reader)
    const needed = { heads: [this.head, ...heads], paths }
    let lack =
      (stored === undefined ? await this.#lackWithout(storedNumber, reader) : undefined) ??
      (await this.missingFile(stored ? [stored] : [], needed, reader))
    // After a restart, nobody knows that the last checkpoint is stored. But `prune` may have deleted the files that it covers.
    const isLastUnknown = lack !== undefined && storedNumber < publication.number
    const last = isLastUnknown ? await this.#readOwn(publication.number, publication, reader) : undefined
    if (last !== undefined) lack = await this.missingFile([last], needed, reader)
    if (lack !== undefined) {
      // They may have gone to another directory.
      this.writtenSteps.clear()
      throw unreadable[0] ?? this.notLocation(lack)
    }
    if (!this.hasPassed && stored !== undefined) this.#setStored(stored)
    this.hasPassed = true
  }

  /** Before the first checkpoint, only `location.json` tells the location from the folder below a missing mount. */
  async #lackWithout(storedNumber: number, { peek }: LogReader): Promise<string | undefined> {
    if (storedNumber > 0) return `it has no ${this.#layout.numberedPath(storedNumber)}`
    const isLocation = this.ports.directory === undefined || (await peek(identityPath)) !== undefined
    return isLocation ? undefined : `it has no ${identityPath}`
  }

  /**
   * @param known  what PD had reported before this call
   * @returns undefined if the checkpoint is missing or damaged
   * @throws OtherWriterError
   */
  async #readOwn(number: number, known: LogPublication, { read }: LogReader): Promise<StoredCheckpoint | undefined> {
    const path = this.#layout.numberedPath(number)
    const bytes = await read(path)
    const found = bytes && this.#layout.readCheckpoint(bytes)
    if (found === undefined) return undefined
    if (number > known.number && !(await this.ports.sync()))
      throw new Error("PD did not respond, so the location's checkpoint cannot be compared with it")
    const last = number > known.number ? this.ports.task().publication! : known
    // PD no longer has the id of an earlier one. The store that wrote it has compared it.
    if (number < last.number - 1) return found
    if (number <= last.number && found.id === (number === last.number ? last.id : last.previousId)) return found
    throw otherWriter({ ...found, path })
  }
}
