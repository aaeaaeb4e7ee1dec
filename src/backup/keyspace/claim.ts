/** A command's hold on the restore of a keyspace. PD keeps the record (meta/keyspace-restores.ts). */
import { errorText } from '../../common/error-text.js'
import type { Ts } from '../../common/ids.js'
import { restoreChange, unfinishedOf, type RestoreJob, type UnfinishedRestore } from '../../meta/keyspace-restores.js'
import { keyspaceRanges, type Keyspace } from '../../meta/keyspaces.js'
import { PdRefusedError } from '../../pd/api.js'
import type { Responses } from '../../wire/messages.js'
import type { ClusterLink } from '../cluster-link.js'
import { drainRestores } from '../drain.js'
import { BackupError } from '../errors.js'
import { fetchRegistry } from '../registry.js'

const newRun = ({ env }: ClusterLink): number => 1 + Buffer.from(env.random.bytes(6)).readUIntBE(0, 6)

export class Claim {
  record: UnfinishedRestore
  readonly #link: ClusterLink

  constructor(link: ClusterLink, record: Pick<UnfinishedRestore, 'name' | 'hasRaw' | 'job'>) {
    this.#link = link
    this.record = { ...record, id: 0, phase: 'writing', run: newRun(link) }
  }

  /** The number that gets the rows; 0 until `begin` or `resume`. */
  get id(): number {
    return this.record.id
  }

  /** Fails if the cluster cannot begin this restore. */
  async check(): Promise<void> {
    await this.#send('check')
  }

  /** @param wantedId  the number to keep if that is safe, or 0 */
  async begin(wantedId: number, config: Keyspace['config']): Promise<void> {
    const { id, ts } = await this.#send('begin', wantedId, config)
    this.#change({ beganTs: String(ts) }, { id })
  }

  /** Takes over from the command that had the restore. */
  async resume({ id, job: { beganTs } }: UnfinishedRestore): Promise<void> {
    this.#change({ beganTs }, { id })
    await this.#send('resume')
    // That command may have gone on until now. If a third has taken over, the next request fails.
    this.#change(unfinishedOf(await fetchRegistry(this.#link), id)?.job ?? {})
  }

  /** Records the progress. @returns a timestamp for the next write, which is above those of all earlier ones */
  async advance(progress: Partial<Pick<RestoreJob, 'steps' | 'replayedTs'>> = {}): Promise<Ts> {
    this.#change(progress)
    return (await this.#send('advance')).ts as Ts
  }

  /** Voids this command's own delayed requests, such as attempts that have timed out. It cannot write afterwards. */
  async seal(job: Pick<RestoreJob, 'rawFrom'> = {}, hasRaw = this.record.hasRaw): Promise<void> {
    this.#change(job, { phase: 'written', hasRaw })
    await this.#send('advance')
    await this.drain()
  }

  /** Ends the writes that the stores have admitted for the number. They may be those of an earlier restore or removal. */
  async drain(): Promise<void> {
    await drainRestores(this.#link, keyspaceRanges(this.id))
  }

  /** Voids this command's requests so far. Like `resume`, it continues from the recorded progress. */
  async renew(): Promise<void> {
    this.#change({}, { run: newRun(this.#link) })
    await this.resume(this.record)
    await this.drain()
  }

  /** Disables the keyspace that has the name, on every store. */
  async closeHolder(): Promise<void> {
    await this.#send('close')
  }

  /** Undoes `closeHolder`, unless another command has the restore. */
  async release(): Promise<void> {
    await this.#send('release')
  }

  /** Gives the keyspace its name, and opens it. */
  async finish(): Promise<void> {
    await this.#send('finish')
  }

  #change(job: Partial<RestoreJob>, fields: Partial<UnfinishedRestore> = {}): void {
    this.record = { ...this.record, ...fields, job: { ...this.record.job, ...job } }
  }

  async #send(action: string, id = this.id, config = {}): Promise<Responses['RestoreKeyspace']> {
    const restore = restoreChange(this.record).value
    try {
      return await this.#link.callPd('RestoreKeyspace', { action, id, restore, config })
    } catch (cause) {
      if (!(cause instanceof PdRefusedError)) throw cause
      throw new BackupError('TargetMismatch', errorText(cause.error), { cause })
    }
  }
}
