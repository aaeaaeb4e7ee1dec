/** Apply: replays parts of the files of a log backup into a region. See docs/design/replay.md. */
import { equalBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { isRegionError } from '../../common/errors.js'
import { ExternalStorageError } from '../../meta/files/external-storage.js'
import { logCodec } from '../../engine/log-codec.js'
import { damaged, LogFormatError } from '../../logbackup/format/codec.js'
import { entriesOf } from '../../logbackup/format/entries.js'
import { openPart, partBytesMax } from '../../logbackup/format/metadata.js'
import { cipherKeyOf } from '../../kvproto/backup/cipher.js'
import { openBackend } from '../backup/locations.js'
import { masterKeysOf, type ReadingKeys } from '../../kvproto/backup/log-keys.js'
import type { ExternalStorage, ExternalStorages } from '../../kvproto/backup/storage.js'
import type * as pb from '../../kvproto/generated/import_sstpb.js'
import { CallError, Status, type Caller } from '../grpc/call.js'
import { reasonOf, refuse, Refused } from '../kv/region-errors.js'
import type { StoreCalls } from '../kv/store-calls.js'
import { replayedEntry, selectedEntry } from './log-entries.js'
import type { RebuiltIndexes, RebuiltTables } from './rebuilt-indexes.js'
import { ReplayBatch } from './replay-batch.js'
import { exhausted } from './staging.js'

const applyLimits = {
  running: 16,
  /** BR sends 16 requests at a time by default. */
  waiting: 1_024,
  /** The memory for the parts of the running requests. A request with a larger part runs alone. */
  bytes: 128 << 20,
} as const
/** The number of entries that are converted in one event-loop iteration. */
const entriesAtOnce = 2_048

interface Part {
  readonly meta: pb.KVMeta
  readonly rule: pb.RewriteRule | undefined
}

/** What the parts of one request share. */
interface Run {
  readonly keys: ReadingKeys
  readonly storage: ExternalStorage
  readonly batch: ReplayBatch
  readonly rebuilt: RebuiltTables
}

export class Applies {
  readonly #waiting: { readonly bytes: number; readonly start: () => void }[] = []
  #running = 0
  #bytes = 0

  constructor(
    readonly env: Env,
    readonly calls: StoreCalls,
    readonly external: ExternalStorages,
    readonly rebuilt: RebuiltIndexes,
  ) {}

  /** @throws Refused with a region error; CallError */
  async run(request: pb.ApplyRequest, caller: Caller): Promise<void> {
    try {
      const parts = partsOf(request)
      const keys = { dataKey: cipherKeyOf(request.cipherInfo), masterKeys: masterKeysOf(request.masterKeys) }
      const nowMs = (): number => this.env.clock.monotonicMs()
      const batch = new ReplayBatch(this.calls, this.calls.contextOf(request.context), caller, nowMs, true)
      const storage = await openBackend(this.external, caller.call!, request.storageBackend)
      try {
        await batch.check()
        const run = { keys, storage, batch, rebuilt: await this.rebuilt.tables() }
        const bytes = parts.reduce((most, { meta }) => Math.max(most, memoryFor(meta)), 0)
        await this.#inTurn(bytes, async () => {
          for (const part of parts) await this.#apply(part, run)
          await batch.finish()
        })
      } finally {
        storage.close()
      }
    } catch (error) {
      throw failureOf(error)
    }
  }

  async #inTurn(bytes: number, run: () => Promise<void>): Promise<void> {
    if (this.#waiting.length >= applyLimits.waiting)
      throw exhausted(`${applyLimits.waiting} Apply calls are waiting, which is the limit; try again later`)
    await new Promise<void>(start => {
      this.#waiting.push({ bytes, start })
      this.#admit()
    })
    try {
      await run()
    } finally {
      this.#running--
      this.#bytes -= bytes
      this.#admit()
    }
  }

  #admit(): void {
    for (let next; (next = this.#waiting[0]) !== undefined; this.#waiting.shift()) {
      const fits = this.#running < applyLimits.running && this.#bytes + next.bytes <= applyLimits.bytes
      if (!fits && this.#running > 0) return
      this.#running++
      this.#bytes += next.bytes
      next.start()
    }
  }

  /** @throws LogFormatError, ExternalStorageError */
  async #open(stored: Uint8Array, meta: pb.KVMeta, keys: ReadingKeys): Promise<Uint8Array> {
    const { fileEncryptionInfo: info, length, sha256, compressionType } = meta
    if (info === undefined) return await openPart(stored, meta, logCodec)
    const isChecked = info.checksum.length > 0
    if (isChecked && !equalBytes(logCodec.sha256(stored), info.checksum))
      throw damaged('the checksum of an encrypted part does not match')
    const compressed = await this.external.logCiphers.decrypt(stored, info, keys)
    return await openPart(compressed, { length, sha256, compressionType }, logCodec).catch((error: unknown) => {
      if (!(isChecked && info.plainTextDataKey && error instanceof LogFormatError && error.code === 'damaged'))
        throw error
      throw new ExternalStorageError(
        'denied',
        `${meta.name} is intact, but is encrypted with another --log.crypter.key`,
      )
    })
  }

  async #apply({ meta, rule }: Part, { keys, storage, batch, rebuilt }: Run): Promise<void> {
    const { signal } = batch.caller.call!
    const checkCancelled = (): void => {
      if (signal.aborted) throw new CallError(Status.CANCELLED, 'the call was cancelled')
    }
    checkCancelled()
    const stored = await storage.read(meta.name, Number(meta.rangeLength), signal, Number(meta.rangeOffset))
    try {
      let count = 0
      for (const entry of entriesOf(await this.#open(stored, meta, keys))) {
        const selected = selectedEntry(meta, rule, entry)
        const row = selected && replayedEntry(this.calls.v1Keys, meta, selected)
        if (selected !== undefined && row !== undefined) rebuilt.checkData(selected, row)
        const wait = (row && batch.add(row)) ?? (++count % entriesAtOnce === 0 ? this.calls.pause(0) : undefined)
        if (wait === undefined) continue
        await wait
        checkCancelled()
      }
    } catch (error) {
      if (!(error instanceof LogFormatError)) throw error
      const status = error.code === 'damaged' ? Status.DATA_LOSS : Status.UNIMPLEMENTED
      throw new CallError(
        status,
        `cannot restore ${storage.describe(meta.name)} at byte ${meta.rangeOffset}: ${error.message}`,
      )
    }
  }
}

/** Decrypting a part takes two more copies of it. */
const memoryFor = ({ length, rangeLength, fileEncryptionInfo }: pb.KVMeta): number =>
  Number(length) + Number(rangeLength) * (fileEncryptionInfo === undefined ? 1 : 3)

/** @throws Refused */
function partsOf({ meta, metas, rewriteRule, rewriteRules }: pb.ApplyRequest): Part[] {
  if (metas.length !== rewriteRules.length)
    refuse(`the request has ${metas.length} metas and ${rewriteRules.length} rewrite rules`)
  const parts: Part[] = metas.map((one, at) => ({ meta: one, rule: rewriteRules[at] }))
  if (meta !== undefined) parts.push({ meta, rule: rewriteRule })
  if (parts.length === 0) refuse('the request names no file: set metas')
  for (const part of parts) checkPart(part)
  return parts
}

function checkPart({ meta: { cf, length, rangeOffset, rangeLength }, rule }: Part): void {
  if (cf !== 'write' && cf !== 'default') refuse(`column family "${cf}" cannot be restored: use default or write`)
  if (rangeLength === 0n) refuse('the part has no range_length: karst cannot restore the logs of TiKV before 6.3')
  if (length > partBytesMax || rangeLength > partBytesMax)
    refuse(`the part has ${length} bytes, stored in ${rangeLength}, and the limit is ${partBytesMax}`)
  if (rangeOffset + rangeLength > Number.MAX_SAFE_INTEGER) refuse(`the part's offset ${rangeOffset} is out of range`)
  if (rule !== undefined && rule.newTimestamp + rule.ignoreAfterTimestamp + rule.ignoreBeforeTimestamp !== 0n)
    refuse('the rewrite rule of Apply cannot change or filter timestamps: use start_ts and restore_ts')
}

const storageStatus = {
  denied: Status.PERMISSION_DENIED,
  exists: Status.ALREADY_EXISTS,
  invalid: Status.INVALID_ARGUMENT,
  missing: Status.NOT_FOUND,
  unavailable: Status.UNAVAILABLE,
  failed: Status.UNAVAILABLE,
} as const

/** BR retries any error in a response for ten minutes. So a failure that will not pass becomes a status, at which it gives up. */
function failureOf(error: unknown): unknown {
  if (error instanceof ExternalStorageError) return new CallError(storageStatus[error.code], error.message)
  if (!(error instanceof Refused) || isRegionError(error.refusal)) return error
  const { refusal } = error
  if (refusal.kind === 'Undetermined') return new CallError(Status.UNAVAILABLE, refusal.reason)
  return new CallError(
    refusal.kind === 'DeadlineExceeded' ? Status.UNAVAILABLE : Status.FAILED_PRECONDITION,
    reasonOf(refusal),
  )
}
