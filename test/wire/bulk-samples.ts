import { emptyBytes, utf8 } from '../../src/common/bytes.js'
import { peerId, regionId, ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/rows.js'
import type { BulkRequests, BulkResponses } from '../../src/wire/bulk-messages.js'

const context = { regionId: regionId(7), epoch: { confVer: 2, version: 3 }, peerId: peerId(8), timeoutMs: 1_000, extras: undefined }
const key = utf8('x\0\0\0key')
const rows = PackedRows.of([{ key, value: utf8('value') }])

export const bulkRequests: { readonly [N in keyof BulkRequests]: readonly BulkRequests[N][] } = {
  KvIngest: [{ context, commitTs: ts(1n << 60n), rows, deletes: [key], isRangeUnused: true }],
  RawIngest: [{ context, rows }],
  RawExport: [{ context, start: key, end: emptyBytes }],
  PdExport: [{ after: Uint8Array.of(1) }],
  PdIngest: [{ afterTs: ts(1n << 60n), rows }],
}

export const bulkResponses: { readonly [N in keyof BulkResponses]: readonly BulkResponses[N][] } = {
  KvIngest: [{ errors: [] }],
  RawIngest: [{}],
  RawExport: [{ rows, resume: key }, { rows: PackedRows.of([]), resume: undefined }],
  PdExport: [{ rows }],
  PdIngest: [{}],
}
