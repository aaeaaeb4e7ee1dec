import t from 'tap'
import { showKey } from '../../src/cli/bytes-text.js'
import { fromHex, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { keyText } from '../../src/pd/core/key-text.js'
import type { KeyKind } from '../../src/dashboard/api.js'
import { labelText } from '../../src/dashboard/format.js'
import { borderLabel, keyLabel, respelled } from '../../src/dashboard/key-label.js'
import { engineKeyOfQuery } from '../../src/dashboard/key-search.js'
import { searchOf } from '../../src/dashboard/pasted-label.js'
import { wireKey } from '../../src/rawkv/codec.js'

const inTop = (key: Uint8Array): string => labelText(respelled(keyLabel(key), showKey))

t.test('karst top spells binary keys like the other commands, and the dashboard finds that spelling', async t => {
  const key = wireKey(7, fromHex('61ff00')!)
  t.equal(inTop(key), "raw:7 x'61ff00'")
  t.equal(inTop(wireKey(0, utf8('a\x1b'))), "raw x'611b'")
  t.equal(inTop(wireKey(0, utf8('C:\\xff'))), 'raw C:\\xff')
  t.equal(inTop(fromHex('74800000000000002d5f6980000000000000020162')!), "TiDB-v2 table 45 index 2 x'0162'")
  t.match(inTop(wireKey(0, new Uint8Array(4_000))), /^raw x'0000/)
  t.equal(toHex(engineKeyOfQuery('raw', new URLSearchParams({ key: "x'61ff00'", keyspace: '7' }))), keyLabel(key).hex)
})

t.test('a pasted label finds its key, whichever kind the form has', async t => {
  const engineKeyOf = ({ kind, ...rest }: { kind: string; key: string }): Uint8Array =>
    engineKeyOfQuery(kind as Exclude<KeyKind, 'region'>, new URLSearchParams(rest))
  const searches = [
    ...['raw', 'txn', 'raw-v1', 'txn-v1'].flatMap(kind =>
      ['demo/account/0000', 'a b\\xff', 'txn k'].map(key => ({ kind, key })),
    ),
    { kind: 'txn', key: 'k', keyspace: '7' },
    { kind: 'tidb', key: 'table 45 row 7' },
    { kind: 'tidb-v2', key: 'table 45 row 7' },
    { kind: 'tidb-v2', key: 'table 45 row 7', keyspace: '0' },
    { kind: 'tidb-v2', key: 'table 45 index 2', keyspace: '3' },
  ]
  for (const search of searches) {
    const key = engineKeyOf(search)
    const label = labelText(borderLabel(keyText(key)))
    const pasted = searchOf({ kind: 'raw', key: label, keyspace: '9' })
    t.equal(toHex(engineKeyOf(pasted)), toHex(key), label)
    t.strictSame(searchOf(pasted), pasted, 'and so does the same search again')
  }
  t.strictSame(
    searchOf({ kind: 'txn', key: 'raw k1 … k2' }),
    { kind: 'raw', key: 'k1' },
    'a range is found by its start',
  )
  t.strictSame(searchOf({ kind: 'txn', key: 'rawhide 1' }), { kind: 'txn', key: 'rawhide 1' })
})
