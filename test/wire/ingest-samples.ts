import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { logIndex, peerId, regionId, ts } from '../../src/common/ids.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { IngestRequests, IngestResponses } from '../../src/wire/ingest-messages.js'

const context = {
  regionId: regionId(7),
  epoch: { confVer: 2, version: 3 },
  peerId: peerId(8),
  timeoutMs: 1_000,
  extras: undefined,
}
const fileId = utf8('0123456789abcdef')
const rows = PackedRows.of([{ key: utf8('x\0\0\0key'), value: utf8('value') }])

export const ingestRequests: { readonly [N in keyof IngestRequests]: readonly IngestRequests[N][] } = {
  StageRows: [
    { context, fileId, sequence: 2, commitTs: ts(1n << 60n), rows, isDelete: Uint8Array.of(1), isLast: true },
  ],
  IngestFiles: [{ context, fileIds: [fileId] }],
  PrepareIngest: [
    { regionId: regionId(7), version: 3, afterIndex: logIndex(9), files: [fileId], safePoint: ts(1n << 60n) },
  ],
  ReadStagedFile: [{ file: fileId, position: emptyBytes }],
  RequestSnapshot: [{ regionId: regionId(7), peerId: peerId(8), lastIndex: logIndex(9), isPaused: true }],
}

export const ingestResponses: { readonly [N in keyof IngestResponses]: readonly IngestResponses[N][] } = {
  StageRows: [{}],
  IngestFiles: [{}],
  PrepareIngest: [{}],
  ReadStagedFile: [
    { records: fileId, next: Uint8Array.of(1) },
    { records: fileId, next: undefined },
  ],
  RequestSnapshot: [{}],
}
