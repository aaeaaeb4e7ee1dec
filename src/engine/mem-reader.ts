import { assert } from '../common/assert.js'
import { copyBytes, emptyBytes } from '../common/encoding/bytes.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import {
  wholeValue,
  type Cf,
  type EngineSnapshot,
  type Hot,
  type PendingRead,
  type ReadDone,
  type Row,
  type ScanOptions,
  type ScanPage,
  type ValuesPage,
} from './api.js'
import { Page } from './pages.js'
import type { TreeView } from './cow-tree.js'

export interface ReadPort {
  readonly isCold: () => boolean
  /** Runs `read` and passes its result to `done`, in a later event-loop iteration. */
  readonly later: <T>(read: () => T, done: ReadDone<T>) => PendingRead
}

/** Overwrites a borrowed page as soon as the contract allows, to expose callers that keep it too long. */
export class Lent {
  #bytes: Uint8Array | undefined

  begin({ packed, more, resume }: ScanPage): ScanPage {
    this.#bytes = packed.bytes
    return new Page(packed, more, resume)
  }

  end(): void {
    this.#bytes?.fill(0xff)
    this.#bytes = undefined
  }
}

/** Implements the engine's reads on trees: either a MemEngine's live ones or a snapshot's frozen views. */
export class MemReader implements EngineSnapshot {
  #views: readonly TreeView[] | undefined
  readonly #port: ReadPort
  readonly #freeze: () => readonly TreeView[]
  readonly #lent = new Lent()

  /** @param freeze  returns a snapshot of the current views, for an asynchronous read */
  constructor(views: readonly TreeView[], port: ReadPort, freeze?: () => readonly TreeView[]) {
    this.#views = views
    this.#port = port
    this.#freeze = freeze ?? (() => this.#held)
  }

  get(cf: Cf, key: Uint8Array): Uint8Array | undefined {
    return readOne(this.#held[cf]!, key, wholeValue)
  }
  multiGet(cf: Cf, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
    return readMany(this.#held[cf]!, keys, bytesMax)
  }
  scan(options: ScanOptions): ScanPage {
    return scanTree(this.#held[options.cf]!, options)
  }

  tryGet(cf: Cf, key: Uint8Array, tailBytes = wholeValue): Hot<Uint8Array | undefined> {
    this.#lent.end()
    return this.#port.isCold() ? 'cold' : readOne(this.#held[cf]!, key, tailBytes)
  }
  tryMultiGet(cf: Cf, keys: PackedKeys, bytesMax: number): Hot<ValuesPage> {
    this.#lent.end()
    return this.#port.isCold() ? 'cold' : this.multiGet(cf, keys.unpack(), bytesMax)
  }
  tryScan(options: ScanOptions): Hot<ScanPage> {
    this.#lent.end()
    if (this.#port.isCold()) return 'cold'
    return options.isBorrowed ? this.#lent.begin(this.scan(options)) : this.scan(options)
  }

  getLater(cf: Cf, key: Uint8Array, tailBytes: number, done: ReadDone<Uint8Array | undefined>): PendingRead {
    const view = this.#frozen(cf)
    const own = copyBytes(key)
    return this.#port.later(() => readOne(view, own, tailBytes), done)
  }
  multiGetLater(cf: Cf, keys: PackedKeys, bytesMax: number, done: ReadDone<ValuesPage>): PendingRead {
    const view = this.#frozen(cf)
    const own = keys.unpack().map(copyBytes)
    return this.#port.later(() => readMany(view, own, bytesMax), done)
  }
  scanLater(options: ScanOptions, done: ReadDone<ScanPage>): PendingRead {
    const view = this.#frozen(options.cf)
    const own = { ...options, start: copyBytes(options.start), end: copyBytes(options.end) }
    return this.#port.later(() => scanTree(view, own), done)
  }

  release(): void {
    this.#views = undefined
  }

  get isReleased(): boolean {
    return this.#views === undefined
  }

  /** Lets a compaction change what a snapshot shows, as RocksDB's compaction filters do. */
  replace(change: (views: readonly TreeView[]) => readonly TreeView[]): void {
    this.#views = change(this.#held)
  }

  #frozen(cf: Cf): TreeView {
    assert(this.#views !== undefined, 'engine snapshot is released')
    return this.#freeze()[cf]!
  }

  get #held(): readonly TreeView[] {
    assert(this.#views !== undefined, 'engine snapshot is released')
    return this.#views
  }
}

const tailOf = (value: Uint8Array, tailBytes: number): Uint8Array =>
  tailBytes === 0 ? emptyBytes : copyBytes(value.length <= tailBytes ? value : value.subarray(value.length - tailBytes))

export function readOne(tree: TreeView, key: Uint8Array, tailBytes: number): Uint8Array | undefined {
  const value = tree.get(key)
  return value === undefined ? undefined : tailOf(value, tailBytes)
}

function readMany(tree: TreeView, keys: readonly Uint8Array[], bytesMax: number): ValuesPage {
  const values: (Uint8Array | undefined)[] = []
  let bytes = 0
  for (const key of keys) {
    const value = tree.get(key)
    bytes += value?.length ?? 0
    if (values.length > 0 && bytes > bytesMax) return { values, more: true }
    values.push(value && copyBytes(value))
  }
  return { values, more: false }
}

function scanTree(tree: TreeView, options: ScanOptions): ScanPage {
  const { start, end, rowsMax, bytesMax } = options
  assert(rowsMax >= 1, 'a scan asks for at least one row')
  const tailBytes = options.valueTailBytes ?? wholeValue
  const rows: Row[] = []
  let bytes = 0
  let more = false
  if (!isBeforeEnd(start, end)) return new Page(rows, more)
  tree.walk(start, end, options.reverse === true, (key, value) => {
    const rowBytes = key.length + Math.min(value.length, tailBytes)
    if (rows.length > 0 && (rows.length >= rowsMax || bytes + rowBytes > bytesMax)) {
      more = true
      return false
    }
    rows.push({ key: copyBytes(key), value: tailOf(value, tailBytes) })
    bytes += rowBytes
    return true
  })
  return new Page(rows, more)
}
