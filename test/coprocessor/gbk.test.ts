/** The table comes from a library, and must stay that of TiDB, which uses golang.org/x/text. */
import t from 'tap'
import { decodeGbk, encodeGbk } from '../../src/coprocessor/types/gbk.js'

t.test('GBK lacks the characters that GB 18030 has added', async t => {
  const codes = Array.from({ length: 0x8000 }, (_, at) => 0x8000 + at)
  t.equal(codes.filter(code => decodeGbk(code) !== 0).length, 21_873)
  t.strictSame([0xa6d9, 0xa6f3, 0xa8bc, 0xfe59, 0xfea0].map(decodeGbk), [0, 0, 0, 0, 0])
  t.strictSame([0x9fb4, 0xfe10, 0x4e2d].map(encodeGbk), [undefined, undefined, '\xd6\xd0'])
})
