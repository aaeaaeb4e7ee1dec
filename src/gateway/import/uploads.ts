/** Rows that a Write stream has delivered and that wait for their Ingest call. */
import { ignore } from '../../common/assert.js'
import type { Env, Timer } from '../../common/env.js'
import { CallError, Status } from '../grpc/call.js'

export interface ScratchFile {
  append(bytes: Uint8Array): Promise<void>
  read(position: number, length: number): Promise<Buffer>
  /** Deletes the file. */
  close(): Promise<void>
}

export interface ScratchDisk {
  open(): Promise<ScratchFile>
  freeBytes(): Promise<number>
}

export interface UploadLimits {
  readonly uploadsMax: number
  readonly bytesMax: number
  /** Staging stops when the disk has less free space than this. */
  readonly freeBytesMin: number
  /** An upload that is neither written to nor ingested for this long is deleted. */
  readonly idleMs: number
}

export const defaultUploadLimits: UploadLimits = { uploadsMax: 128, bytesMax: 8 * 2 ** 30, freeBytesMin: 2 ** 30, idleMs: 10 * 60_000 }

/** Clients retry this status. */
const exhausted = (reason: string): CallError => new CallError(Status.RESOURCE_EXHAUSTED, `cannot stage the upload: ${reason}`)

/** A list of chunks in a temporary file. */
export class Upload {
  readonly #lengths: number[] = []
  bytes = 0
  isComplete = false
  timer: Timer | undefined

  constructor(readonly id: string, readonly regionId: number, readonly file: Promise<ScratchFile>) {}

  async append(chunk: Uint8Array): Promise<void> {
    this.bytes += chunk.length
    this.#lengths.push(chunk.length)
    await (await this.file).append(chunk)
  }

  async *chunks(): AsyncGenerator<Buffer> {
    let position = 0
    for (const length of this.#lengths) {
      yield await (await this.file).read(position, length)
      position += length
    }
  }
}

/** The uploads of one port. Losing one is harmless: its Ingest call fails, and the client writes it again. */
export class Uploads {
  readonly #byId = new Map<string, Upload>()
  /** The open uploads, including those that are being ingested. */
  readonly #open = new Set<Upload>()

  constructor(readonly env: Env, readonly disk: ScratchDisk, readonly limits = defaultUploadLimits) {}

  get count(): number { return this.#open.size }

  /** Replaces an upload with the same id. @throws CallError */
  create(id: string, regionId: number): Upload {
    const { uploadsMax } = this.limits
    const former = this.#byId.get(id)
    if (former !== undefined) this.drop(former)
    if (this.#open.size >= uploadsMax) throw exhausted(`${uploadsMax} uploads are open, which is the limit; try again later`)
    const upload = new Upload(id, regionId, this.disk.open())
    upload.file.catch((error: unknown) => { ignore(error, 'the first append reports it') })
    this.#byId.set(id, upload)
    this.#open.add(upload)
    this.#touch(upload)
    return upload
  }

  /** @throws CallError */
  async append(upload: Upload, chunk: Uint8Array): Promise<void> {
    const { bytesMax, freeBytesMin } = this.limits
    try {
      const freeBytes = await this.disk.freeBytes()
      if (!this.#open.has(upload)) throw new Error('it was idle for too long, or replaced; write it again')
      if (freeBytes < freeBytesMin) throw new Error(`the store's disk has less than ${freeBytesMin} bytes free; add space`)
      const total = [...this.#open].reduce((sum, { bytes }) => sum + bytes, chunk.length)
      if (total > bytesMax) throw new Error(`uploads would hold ${total} bytes, at most ${bytesMax}; try again later`)
      this.#touch(upload)
      await upload.append(chunk)
    } catch (error) {
      throw exhausted((error as Error).message)
    }
  }

  /** Hands a complete upload to the caller, who must `drop` it or give it back with `keep`. */
  take(id: string): Upload | undefined {
    const upload = this.#byId.get(id)
    if (upload?.isComplete !== true) return undefined
    this.#byId.delete(id)
    upload.timer?.cancel()
    return upload
  }

  keep(upload: Upload): void {
    if (this.#byId.has(upload.id) || !this.#open.has(upload)) return this.drop(upload)
    this.#byId.set(upload.id, upload)
    this.#touch(upload)
  }

  /** Discards an upload. Idempotent. */
  drop(upload: Upload): void {
    if (!this.#open.delete(upload)) return
    if (this.#byId.get(upload.id) === upload) this.#byId.delete(upload.id)
    upload.timer?.cancel()
    upload.file.then(file => file.close()).catch((error: unknown) => { ignore(error, 'nobody needs its content') })
  }

  close(): void { for (const upload of this.#open) this.drop(upload) }

  #touch(upload: Upload): void {
    upload.timer?.cancel()
    upload.timer = this.env.setTimer(this.limits.idleMs, () => { this.drop(upload) })
  }
}
