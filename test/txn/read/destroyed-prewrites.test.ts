/** Which prewrites conflict with a destruction of their keys. */
import t from 'tap'
import { encodeBytes } from '../../../src/common/encoding/memcomparable.js'
import { key, put, TxnStores } from '../stores.js'

const stores = new TxnStores()
stores.cluster.world.runFor(2000)
const destroy = (start: string, end: string): unknown =>
  stores.must('KvDeleteRange', { start: encodeBytes(key(start)), end: encodeBytes(key(end)) })
const derived = (name: string) => ({ ...put(name, ''), wasRead: true })

t.test("only a key that is marked as read conflicts, so TiKV's clients and earlier ones do not", t => {
  const startTs = stores.now()
  destroy('a', 'b')
  t.match(stores.must('KvPrewrite', stores.prewriteOf(startTs, [derived('a1')])).errors, [{ kind: 'WriteConflict' }])
  t.same(stores.must('KvPrewrite', stores.prewriteOf(startTs, [put('a2', ''), derived('b1')])).errors, [])
  t.end()
})

t.test('a repeated prewrite keeps its result', t => {
  const request = stores.prewriteOf(stores.now(), [derived('c'), derived('e')], { tryOnePc: true })
  const { onePcCommitTs } = stores.must('KvPrewrite', request)
  t.ok(onePcCommitTs)
  destroy('c', 'd')
  t.equal(stores.must('KvPrewrite', request).onePcCommitTs, onePcCommitTs)
  t.end()
})
