import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { BulkRequests, BulkResponses } from '../../src/wire/bulk-messages.js'
import { ingestRequests, ingestResponses } from './ingest-samples.js'

const context = {
  regionId: regionId(7),
  epoch: { confVer: 2, version: 3 },
  peerId: peerId(8),
  timeoutMs: 1_000,
  extras: undefined,
}
const key = utf8('x\0\0\0key')
const rows = PackedRows.of([{ key, value: utf8('value') }])
const s3 = {
  bucket: 'b',
  prefix: 'p/',
  endpoint: 'http://127.0.0.1:1',
  region: 'r',
  accessKey: 'a',
  secretAccessKey: 's',
  sessionToken: '',
}
const target = {
  directory: '/backups',
  s3,
  folder: 'name/data',
  tokenPath: 'name/tokens/id',
  token: 'token',
  waitMs: 3_600_000,
}
const range = {
  context,
  isRaw: true,
  start: key,
  end: emptyBytes,
  ts: ts(1n << 60n),
  sinceTs: ts(5n),
  resolvedLocks: [ts(6n)],
  fileBytes: 7,
  commitTs: ts(8n),
}
const backupRange = {
  context,
  fileId: key,
  files: [{ sha256: key, storedBytes: 9 }],
  commitTs: ts(1n << 60n),
  start: key,
  end: emptyBytes,
}
const file = { part: 'write', sha256: key, storedBytes: 1, rows: 2, rowBytes: 3, firstKey: key }

export const bulkRequests: { readonly [N in keyof BulkRequests]: readonly BulkRequests[N][] } = {
  KvIngest: [{ context, commitTs: ts(1n << 60n), rows, deletes: [key], isRangeUnused: true }],
  KvReplay: [{ context, rows, isRangeUnused: true, isResumable: true }],
  RawIngest: [{ context, rows }],
  RawExport: [{ context, start: key, end: emptyBytes }],
  Export: [
    { target, range },
    { target: undefined, range: undefined },
  ],
  StageBackup: [
    { target, range: backupRange },
    { target: undefined, range: undefined },
  ],
  PdExport: [{ after: Uint8Array.of(1) }],
  ...ingestRequests,
  PdIngest: [{ afterTs: ts(1n << 60n), rows }],
}

export const bulkResponses: { readonly [N in keyof BulkResponses]: readonly BulkResponses[N][] } = {
  KvIngest: [{ errors: [] }],
  KvReplay: [{}],
  RawIngest: [{}],
  RawExport: [
    { rows, resume: key },
    { rows: PackedRows.of([]), resume: undefined },
  ],
  Export: [{ errors: [], files: [file], digests: [{ keys: 2 ** 40, sum: 2 ** 32 - 1 }], resume: key, failure: 'why' }],
  StageBackup: [
    { isEmpty: true, resume: key, failure: 'why' },
    { isEmpty: false, resume: undefined, failure: '' },
  ],
  PdExport: [{ rows }],
  ...ingestResponses,
  PdIngest: [{}],
}
