import t from 'tap'
import { ReadSet } from '../../src/client/txn/read-set.js'
import { WriteBuffer } from '../../src/client/txn/write-buffer.js'
import { equalBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { containsKey } from '../../src/common/keys/key-range.js'

void t.test('beyond its limit, a read set joins neighbours and still covers every key', async t => {
  const keys = ['a', 'z'].flatMap(table => Array.from({ length: 50 }, (_, at) => utf8(`${table}/${100 + 2 * at}`)))
  for (const [bytesMax, isJoined] of [
    [500, false],
    [499, true],
    [60, true],
  ] as const) {
    const set = new ReadSet(bytesMax)
    for (const key of keys) set.addKey(key)
    const reads = set.unprotected(new WriteBuffer(), ts(1n))
    const covers = (key: Uint8Array): boolean =>
      reads.keys.some(one => equalBytes(one, key)) || reads.ranges.some(range => containsKey(range, key))
    const bounds = [...reads.keys, ...reads.ranges.flatMap(({ start, end }) => [start, end])]
    t.ok(keys.every(covers))
    t.equal(reads.ranges.length > 0, isJoined)
    t.ok(bounds.reduce((sum, bound) => sum + bound.length, 0) <= bytesMax)
    t.notOk(covers(utf8('m')), 'the widest gap stays open')
  }
})
