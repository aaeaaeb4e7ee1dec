import { copyBytes, emptyBytes, toHex } from '../../common/encoding/bytes.js'
import type { StoreId } from '../../common/ids.js'
import { err, ok } from '../../common/result.js'
import type { RpcHandler } from '../../transport/api.js'
import type { Responses } from '../../wire/messages.js'
import type { StoreShared } from '../context/shared.js'
import type { FileTarget } from '../ingest-api.js'
import { fileIdBytes } from '../replica/apply/ingest-entry.js'
import { busy, ingestLimits, invalid, Priority } from './limits.js'
import type { StagedFiles } from './staged-files.js'
import type { Upload } from './upload.js'
import type { Uploads } from './uploads.js'

type Shared = Pick<StoreShared, 'deps' | 'engine' | 'guarded'>

export interface Fetch {
  readonly names: readonly Uint8Array[]
  readonly target: FileTarget
  /** The stores to try, in order. */
  readonly sources: readonly StoreId[]
  /** An entry of the log needs the files, so they go first, and only a full disk may reject them. */
  readonly isCommitted: boolean
}

/** A file in transit. */
interface Transfer {
  readonly name: Uint8Array
  readonly target: FileTarget
  /** The stores that are still to be tried. */
  readonly sources: StoreId[]
  readonly waiting: (() => void)[]
  priority: Priority
  upload: Upload | undefined
  /** Set while its next page waits for a slot: requests the page. */
  sendPage: (() => void) | undefined
}

/** The size of a file's rows, from its name (`fileNameOf`). 0 if no file can have that name. */
function sizeOf(name: Uint8Array): number {
  const bytes = new DataView(name.buffer, name.byteOffset).getFloat64(fileIdBytes + 4, true)
  return Number.isSafeInteger(bytes) ? bytes : 0
}

/** Copies staged files between stores, as pages of rows. The copy is checked against the checksum in the file's name. */
export class FileFetches {
  readonly #shared: Shared
  readonly #files: StagedFiles
  readonly #uploads: Uploads
  readonly #running = new Map<string, Transfer>()
  /** For each source, the pages in flight that no entry waits for, and the transfers that wait to request one. */
  readonly #slots = new Map<StoreId, { used: number; readonly queue: Set<Transfer> }>()
  fetched = 0

  constructor(shared: Shared, files: StagedFiles, uploads: Uploads) {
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
    const priority = fetch.isCommitted ? Priority.Committed : Priority.Prepare
    const running = this.#running.get(toHex(name))
    if (running !== undefined) {
      running.waiting.push(next)
      if (priority > running.priority) this.#raise(running, priority, fetch.sources)
      return
    }
    const { target, sources } = fetch
    const transfer = {
      name,
      target,
      sources: [...sources],
      waiting: [next],
      priority,
      upload: undefined,
      sendPage: undefined,
    }
    this.#running.set(toHex(name), transfer)
    this.#tryNext(transfer)
  }

  /** An entry now waits for a transfer that a preparation began. */
  #raise(transfer: Transfer, priority: Priority, sources: readonly StoreId[]): void {
    transfer.priority = priority
    transfer.sources.splice(0, Infinity, ...sources)
    transfer.sendPage?.()
    if (transfer.upload !== undefined) this.#uploads.raise(transfer.upload, priority)
  }

  #tryNext(transfer: Transfer): void {
    const { name, target, sources, priority } = transfer
    const source = this.#files.get(name) === undefined ? sources.shift() : undefined
    const opened =
      source === undefined ? undefined : this.#uploads.open(name.subarray(0, fileIdBytes), target, priority)
    if (source === undefined || opened?.ok !== true) {
      this.#running.delete(toHex(name))
      for (const run of transfer.waiting) run()
      return
    }
    const upload = (transfer.upload = opened.value)
    const end = (): void => {
      upload.discard()
      if (this.#files.get(name) !== undefined) this.fetched++
      this.#tryNext(transfer)
    }
    const copy = (position: Uint8Array): void => {
      this.#read(transfer, source, position, page => {
        if (page === undefined) return end()
        // A file takes space only once a source has it, but then all that it needs.
        const records = copyBytes(page.records)
        const next = page.next && copyBytes(page.next)
        upload.reserveRows(sizeOf(name), reserved => {
          if (!reserved.ok) return end()
          upload.add(records, added => {
            if (!added.ok) end()
            else if (next === undefined) upload.seal(end)
            else copy(next)
          })
        })
      })
    }
    copy(emptyBytes)
  }

  /**
   * Requests a page. Preparations share a few slots, so that they cannot fill the connection or the source's read
   * queue.
   */
  #read(
    transfer: Transfer,
    source: StoreId,
    position: Uint8Array,
    done: (page: Responses['ReadStagedFile'] | undefined) => void,
  ): void {
    const channel = this.#shared.deps.bulkChannel(source)
    if (channel === undefined) return done(undefined)
    const slots = this.#slots.get(source) ?? { used: 0, queue: new Set<Transfer>() }
    this.#slots.set(source, slots)
    transfer.sendPage = () => {
      const taken = transfer.priority === Priority.Committed ? 0 : 1
      transfer.sendPage = undefined
      slots.queue.delete(transfer)
      slots.used += taken
      const request = { file: transfer.name, position }
      channel.send('ReadStagedFile', request, { timeoutMs: ingestLimits.pageTimeoutMs }, call => {
        this.#shared.guarded(() => {
          slots.used -= taken
          if (taken > 0) slots.queue.values().next().value?.sendPage?.()
          done(call.answered && call.result.ok ? call.result.value : undefined)
        })
      })
    }
    if (transfer.priority === Priority.Committed || slots.used < ingestLimits.preparePagesMax) transfer.sendPage()
    else slots.queue.add(transfer)
  }
}
