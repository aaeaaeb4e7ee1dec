import t from 'tap'
import { showKey } from '../../src/cli/bytes-text.js'
import { fromHex, toHex, utf8 } from '../../src/common/encoding/bytes.js'
import { labelText } from '../../src/dashboard/format.js'
import { keyLabel, respelled } from '../../src/dashboard/key-label.js'
import { engineKeyOfQuery } from '../../src/dashboard/key-search.js'
import { wireKey } from '../../src/rawkv/codec.js'

const inTop = (key: Uint8Array): string => labelText(respelled(keyLabel(key), showKey))

t.test('karst top spells binary keys like the other commands, and the dashboard finds that spelling', async t => {
  const key = wireKey(7, fromHex('61ff00')!)
  t.equal(inTop(key), "raw:7 x'61ff00'")
  t.equal(inTop(wireKey(0, utf8('a\x1b'))), "raw x'611b'")
  t.equal(inTop(wireKey(0, utf8('C:\\xff'))), 'raw C:\\xff')
  t.equal(inTop(fromHex('74800000000000002d5f6980000000000000020162')!), "TiDB table 45 index 2 x'0162'")
  t.match(inTop(wireKey(0, new Uint8Array(4_000))), /^raw x'0000/)
  t.equal(toHex(engineKeyOfQuery('raw', new URLSearchParams({ key: "x'61ff00'", keyspace: '7' }))), keyLabel(key).hex)
})
