import { copyBytes, emptyBytes, toHex } from '../../common/bytes.js'
import type { StoreId } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { StoreShared } from '../shared.js'
import type { FileTarget, FileUpload } from './api.js'
import { fileIdBytes } from './ingest-entry.js'
import { busy, ingestLimits, invalid } from './limits.js'
import type { StagedFiles } from './staged-files.js'
import type { Uploads } from './uploads.js'

export interface Fetch {
  readonly names: readonly Uint8Array[]
  readonly target: FileTarget
  /** The stores to try, in order. */
  readonly sources: readonly StoreId[]
  /** A committed entry needs the files, so only a full disk may reject them. */
  readonly isCommitted: boolean
}

/** Copies staged files between stores, as pages of rows. The copy is checked against the checksum in the file's name. */
export class FileFetches {
  readonly #shared: StoreShared
  readonly #files: StagedFiles
  readonly #uploads: Uploads
  /** The callers that wait for each file in transit. */
  readonly #running = new Map<string, (() => void)[]>()
  fetched = 0

  constructor(shared: StoreShared, files: StagedFiles, uploads: Uploads) {
    this.#shared = shared
    this.#files = files
    this.#uploads = uploads
  }

  readonly serve: RpcHandler<'ReadStagedFile'> = ({ file: name, position }, respond) => {
    const held = this.#files.get(name)
    if (held === undefined) return respond(err(invalid('this store has no such staged file')))
    this.#shared.engine.ingestFiles.read(held.file, position, ingestLimits.pageBytes, page => {
      respond(page.ok ? ok(page.value) : err(busy(`cannot read a staged file: ${page.error.message}`)))
    })
  }

  /** Fetches the missing files, and tries each source once. `done` gets whether all are here, and runs at once if none was missing. */
  run(fetch: Fetch, done: (hasAll: boolean) => void): void {
    const name = fetch.names.find(one => this.#files.get(one) === undefined)
    if (name === undefined) return done(true)
    const next = (): void => {
      if (this.#files.get(name) === undefined) done(false)
      else this.run(fetch, done)
    }
    const waiting = this.#running.get(toHex(name))
    if (waiting !== undefined) {
      waiting.push(next)
      return
    }
    const all = [next]
    this.#running.set(toHex(name), all)
    this.#tryEach(name, fetch, fetch.sources, () => {
      this.#running.delete(toHex(name))
      for (const run of all) run()
    })
  }

  #tryEach(name: Uint8Array, fetch: Fetch, [source, ...others]: readonly StoreId[], end: () => void): void {
    if (source === undefined || this.#files.get(name) !== undefined) return end()
    const opened = this.#uploads.open(name.subarray(0, fileIdBytes), fetch.target, fetch.isCommitted)
    if (!opened.ok) return end()
    this.#copy(name, source, opened.value, emptyBytes, () => {
      opened.value.discard()
      if (this.#files.get(name) !== undefined) this.fetched++
      this.#tryEach(name, fetch, others, end)
    })
  }

  #copy(name: Uint8Array, source: StoreId, upload: FileUpload, position: Uint8Array, end: () => void): void {
    const channel = this.#shared.deps.bulkChannel(source)
    if (channel === undefined) return end()
    channel.send('ReadStagedFile', { file: name, position }, { timeoutMs: ingestLimits.pageTimeoutMs }, call => {
      this.#shared.guarded(() => {
        if (!call.answered || !call.result.ok) return end()
        const { records, next } = call.result.value
        const nextPosition = next && copyBytes(next)
        upload.add(records, added => {
          if (!added.ok) end()
          else if (nextPosition === undefined) upload.seal(end)
          else this.#copy(name, source, upload, nextPosition, end)
        })
      })
    })
  }
}
