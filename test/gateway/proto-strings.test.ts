import t from 'tap'
import { codecOf } from '../../src/kvproto/proto-codec.js'

t.test("a string that is not UTF-8 does not fail its request, because Go's clients send any bytes", async t => {
  t.has(codecOf('coprocessor.Request').decode(Buffer.from('6a01ff', 'hex')), { connectionAlias: '\ufffd' })
})
