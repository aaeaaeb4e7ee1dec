// The entry of an ingest of long values may carry commit records. A range delete must not come between their read and the proposal.
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { regionId, ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ok } from '../../src/common/result.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { versionKey } from '../../src/mvcc/keys.js'
import type { ProposeOptions } from '../../src/store/ingest-api.js'
import { ingestFiles } from '../../src/txn/ingest/ingest-files.js'
import { RangeDeletes } from '../../src/txn/range-deletes.js'

const region = regionId(1)
const rawKey = encodeBytes(utf8('k'))

/** Ingests a file with one row of CF default, up to the point at which the leader examines its key. */
function examining(key: Uint8Array, deletes: RangeDeletes): ProposeOptions | undefined {
  let given: ProposeOptions | undefined
  const prepared = {
    files: [{ smallest: key, largest: key, oldestTs: tsZero, newestTs: tsZero }],
    range: { start: key, last: key },
    propose: (_onSettled: unknown, _done: unknown, options: ProposeOptions = {}) => (given = options),
    cancel: () => {},
  }
  const succeed = (...args: unknown[]): void => (args.at(-1) as (result: unknown) => void)(ok(prepared))
  const store = { ingests: { prepare: succeed }, write: succeed }
  const handler = ingestFiles({ store, checkTs: succeed, bar: () => deletes.bar(region) } as never)
  handler({ context: { regionId: region } as never, fileIds: [emptyBytes] }, () => {}, {} as never)
  return given
}

t.test('an ingest of long values is refused if a range delete runs beside it, and one of raw rows is not', async t => {
  const deletes = new RangeDeletes()
  const { refusal } = examining(versionKey(rawKey, ts(10n)), deletes)!
  t.equal(refusal!(), undefined)
  deletes.begin(region)
  t.match(refusal!(), { kind: 'ServerIsBusy' })
  t.equal(examining(versionKey(rawKey, ts(10n)), deletes), undefined)
  t.same(examining(rawKey, deletes), {})
})
