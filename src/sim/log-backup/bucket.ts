/** The storage of a simulated log backup. */
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import type { Confirm } from '../../kvproto/backup/storage.js'
import type { LogCodec } from '../../logbackup/format/codec.js'
import type { LogBackupHost, LogBackupSettings } from '../../logbackup/store/api.js'
import { TaskRun } from '../../logbackup/store/task-run.js'
import type { Scene } from '../cluster/scene.js'
import type { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'
import { hashBytes } from '../trace.js'

/** No compression, and a short checksum. The real ones run on other threads, or in Node's own code. */
export const plainCodec: LogCodec = {
  sha256: bytes => new Uint8Array(Uint32Array.of(hashBytes(bytes), bytes.length).buffer),
  compress: plain => Promise.resolve(plain.slice()),
  decompress: stored => Promise.resolve(stored),
}

/** @param path  inside a log's folder */
export const isCheckpointPath = (path: string): boolean => /^checkpoints.*\d\.json$/.test(path)

/** An object store. A write may take effect although it fails, or after its process has died. */
export class Bucket {
  readonly files = new Map<string, Uint8Array>()
  /** Every write that has taken effect, in order. */
  readonly writes: { readonly path: string; readonly bytes: Uint8Array }[] = []
  /** Until this time of the scheduler, every request fails. */
  downUntilMs = 0
  failureChance = 0
  failureCode: ExternalStorageError['code'] = 'unavailable'
  meanDelayMs = 5
  /** False: it replaces a file that was to be new, as some S3 servers do. */
  hasConditions = true

  constructor(
    readonly world: Pick<Scene, 'scheduler'>,
    readonly random: SimRandom,
  ) {}

  hostOf(env: SimEnv, settings: LogBackupSettings, isV1 = false): LogBackupHost {
    const read = (path: string): Promise<Uint8Array> => this.#read(env, path)
    const storage = {
      write: (path: string, bytes: Uint8Array, _signal?: AbortSignal, confirm?: Confirm, isNew = false) =>
        confirm === undefined
          ? this.#write(env, path, bytes, isNew)
          : confirm({ read }).then(() => this.#write(env, path, bytes, isNew)),
      read,
      close: () => {},
    }
    return {
      settings: () => settings,
      codec: plainCodec,
      openStorage: () => Promise.resolve(storage),
      ciphers: () => {
        throw new Error('the simulator does not encrypt logs')
      },
      isV1: () => isV1,
      load: () => Promise.resolve({ TaskRun }),
    }
  }

  /** It sees the file as it is at some moment before the response. */
  #read(env: SimEnv, path: string): Promise<Uint8Array> {
    const { random, world } = this
    const fails = world.scheduler.now < this.downUntilMs || random.chance(this.failureChance)
    const delayMs = random.exponential(this.meanDelayMs)
    return new Promise((resolve, reject) => {
      world.scheduler.after(delayMs / 2, () => {
        const bytes = this.files.get(path)
        const respond = (): void => {
          if (fails) reject(new ExternalStorageError(this.failureCode, 'the simulated storage has failed'))
          else if (bytes === undefined) reject(new ExternalStorageError('missing', `there is no ${path}`))
          else resolve(bytes)
        }
        world.scheduler.after(delayMs / 2, () => env.post(0, respond))
      })
    })
  }

  #write(env: SimEnv, path: string, bytes: Uint8Array, isNew: boolean): Promise<void> {
    const { random, world } = this
    let exists = false
    const isDown = world.scheduler.now < this.downUntilMs
    const fails = isDown || random.chance(this.failureChance)
    const delayMs = random.exponential(this.meanDelayMs)
    if (!env.isDead && !isDown && (!fails || random.chance(0.5))) {
      world.scheduler.after(fails ? random.between(0, 5_000) : delayMs, () => {
        exists = isNew && this.hasConditions && this.files.has(path)
        if (exists) return
        this.files.set(path, bytes)
        this.writes.push({ path, bytes })
      })
    }
    return new Promise((resolve, reject) => {
      const respond = (): void => {
        if (fails) reject(new ExternalStorageError(this.failureCode, 'the simulated storage has failed'))
        else if (exists) reject(new ExternalStorageError('exists', `there is a ${path}`))
        else resolve()
      }
      world.scheduler.after(delayMs + 1, () => env.post(0, respond))
    })
  }
}
