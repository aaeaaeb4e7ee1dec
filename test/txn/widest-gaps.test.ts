import t from 'tap'
import { compareBytes, fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { SimRandom } from '../../src/sim/random.js'
import { WidestGaps } from '../../src/txn/ingest/followed-keys.js'

const rowsOf = (table: string): Uint8Array[] => Array.from({ length: 700 }, (_, at) => utf8(`${table}${1_000 + at}`))

t.test('no gap has a key, in any order of the keys, and those between tables are found', async t => {
  const a = rowsOf('a')
  const m = rowsOf('m')
  const z = rowsOf('z')
  const sorted = [...a, ...m, ...z]
  const orders = { sorted, files: [...a, ...z, ...m, ...a], shuffled: new SimRandom(1, 'keys').shuffled(sorted) }
  for (const [name, keys] of Object.entries(orders)) {
    const gaps = new WidestGaps(2)
    for (const key of keys) gaps.add(key)
    const spans = gaps.spans()
    t.notOk(
      keys.some(key => spans.some(({ start, end }) => compareBytes(start, key) <= 0 && compareBytes(key, end) < 0)),
      name,
    )
    t.same(
      spans.map(({ end }) => fromUtf8(end)),
      ['m1000', 'z1000'],
      name,
    )
  }
  t.same(new WidestGaps(2).spans(), [])
})
