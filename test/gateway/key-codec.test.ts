import t from 'tap'
import { compareBytes, concatBytes, emptyBytes } from '../../src/common/encoding/bytes.js'
import { KeyCodec } from '../../src/common/keys/key-codec.js'
import { afterKey } from '../../src/common/keys/key-range.js'

const bytes = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text, 'latin1'))
const logicalKeys = ['m', 't', 't\0', 't123456', 't1234567', 't1234567\0', 't12345678', 't\xff\xff'].map(bytes)
const codecs = [KeyCodec.unprefixed, KeyCodec.keyspace(0), KeyCodec.keyspace(0x01_02_ff), KeyCodec.v1]

for (const original of codecs) {
  void t.test(`${original.layout.kind} keys keep their order and stay in their space`, t => {
    const codec = new KeyCodec(structuredClone(original.layout))
    const keys = logicalKeys.map(key =>
      codec.layout.kind === 'keyspace' ? concatBytes(codec.layout.prefix, key) : key,
    )
    const engineKeys = keys.map(key => codec.toEngine(key))
    t.same(
      keys.map(key => codec.toClient(codec.toStored(key))),
      keys,
    )
    t.same(
      keys.map(key => codec.toLogical(codec.toStored(key))),
      logicalKeys,
    )
    t.same([codec.space.start, ...engineKeys, codec.space.end].sort(compareBytes), [
      codec.space.start,
      ...engineKeys,
      codec.space.end,
    ])
    t.same(
      engineKeys.map(key => codec.clientBound(key)),
      keys,
    )
    t.same(
      engineKeys.map(key => codec.clientBound(afterKey(key))),
      keys.map(afterKey),
      'a resume point is the next key',
    )
    t.same(codec.engineRange(emptyBytes, emptyBytes), codec.space)
    const widest = codec.engineRange(bytes('\0'), bytes('\xff\xff'))
    t.ok(compareBytes(widest.start, codec.space.start) >= 0 && compareBytes(widest.end, codec.space.end) <= 0)
    t.same(
      codecs.filter(other => other.contains(codec.toStored(keys[1]!))),
      [original],
    )
    t.end()
  })
}

void t.test('the ends of the v1 space are open bounds', t => {
  const { v1 } = KeyCodec
  t.same(
    [emptyBytes, v1.space.start, v1.space.end, bytes('z')].map(position => v1.clientBound(position).length),
    [0, 0, 0, 0],
  )
  t.end()
})
