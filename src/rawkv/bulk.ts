/** RawExport and RawIngest: raw rows in their stored form, so that a backup keeps their expiry times. */
import { copyBytes, toHex } from '../common/encoding/bytes.js'
import { BadRecordError, type RequestError } from '../common/errors.js'
import { afterKey, isBeforeEnd } from '../common/keys/key-range.js'
import { limits } from '../common/flow/limits.js'
import { ceilDecoded, decodeBytes } from '../common/encoding/memcomparable.js'
import { endWithin } from '../common/cluster/region.js'
import { rangeOfKeys, singleKey } from '../common/keys/request-range.js'
import { err, ok } from '../common/result.js'
import { isTxnValueKey } from '../common/keys/row-kinds.js'
import { PackedRows } from '../common/encoding/rows.js'
import { batchRecordHeaderBytes, BatchOp, Cf, type ScanPage } from '../engine/api.js'
import { allocateRecords, readFailure, readLater, type RegionStore } from '../store/api.js'
import { handlersOf } from '../transport/api.js'
import { engineKeyOf, isExpired, isWellFormed } from './codec.js'
import { checkKey } from './limits.js'

const page = { rowsMax: 4_096, bytesMax: 1 << 20 } as const

/** @param value  in its stored form; undefined for a delete */
export const checkRawRow = (key: Uint8Array, value: Uint8Array | undefined): RequestError | undefined =>
  checkKey(key) ??
  (value === undefined || isWellFormed(value)
    ? undefined
    : { kind: 'InvalidArgument', reason: "a value is not in RawExport's format" })

export const bulkRawHandlers = (store: RegionStore) =>
  handlersOf({
    RawExport: ({ context, start, end: wantedEnd }, respond) => {
      store.read(context, singleKey(start), viewed => {
        if (!viewed.ok) return respond(viewed)
        const view = viewed.value
        const end = endWithin(wantedEnd, view.region)
        if (!isBeforeEnd(start, end)) return respond(ok({ rows: PackedRows.of([]), resume: undefined }))
        readLater<ScanPage>(
          view,
          done => view.reader.scanLater({ cf: Cf.Default, start, end, ...page, isOnce: true }, done),
          found => {
            const live = found.rows.filter(
              ({ key, value }) => !isTxnValueKey(key.length) && !isExpired(value, view.nowMs),
            )
            // A restore would refuse such a row, so it must not get into a backup.
            const bad = live.find(({ key, value }) => !isWellFormed(value) || decodeBytes(key)?.taken !== key.length)
            if (bad !== undefined)
              return respond(err(readFailure(view, new BadRecordError(`the raw row ${toHex(bad.key)} is malformed`))))
            const resume = !found.more
              ? undefined
              : found.resume === undefined
                ? afterKey(found.rows.at(-1)!.key)
                : copyBytes(found.resume)
            respond(
              ok({ rows: PackedRows.of(live.map(({ key, value }) => ({ key: ceilDecoded(key), value }))), resume }),
            )
          },
          respond,
        )
      })
    },

    RawIngest: ({ context, rows: packed }, respond) => {
      const { batchKeysMax: max, entryBytesMax } = limits
      if (packed.length > max)
        return respond(err({ kind: 'LimitExceeded', limit: 'batchKeysMax', actual: packed.length, max }))
      if (packed.length === 0) return respond(err({ kind: 'InvalidArgument', reason: 'the request has no rows' }))
      const rows = packed.unpack()
      for (const { key, value } of rows) {
        const refusal = checkRawRow(key, value)
        if (refusal !== undefined) return respond(err(refusal))
      }
      const keys = rows.map(({ key }) => engineKeyOf(key))
      const bytes = rows.reduce(
        (sum, { value }, at) => sum + batchRecordHeaderBytes + keys[at]!.length + value.length,
        0,
      )
      if (bytes > entryBytesMax)
        return respond(err({ kind: 'LimitExceeded', limit: 'entryBytesMax', actual: bytes, max: entryBytesMax }))
      const records = allocateRecords(bytes)
      const view = new DataView(records.buffer, records.byteOffset, bytes)
      let at = 0
      for (const [index, { value }] of rows.entries()) {
        const key = keys[index]!
        view.setUint32(at, BatchOp.Put | (Cf.Default << 8), true)
        view.setUint32(at + 4, key.length, true)
        view.setUint32(at + 8, value.length, true)
        records.set(key, (at += batchRecordHeaderBytes))
        records.set(value, (at += key.length))
        at += value.length
      }
      store.write(context, rangeOfKeys(keys), records, written => {
        respond(written.ok ? ok({}) : written)
      })
    },
  })
