/** What a server sends, however the kernel cuts it: whole frames, given away where they lie. */
import t from 'tap'
import { concatBytes, copyBytes, equalBytes, toHex } from '../../src/common/encoding/bytes.js'
import { MessageReader } from '../../src/transport/sockets/ws-reader.js'
import { fc } from '../fast-check.js'
import { context } from '../wire/samples.js'
import { join, requestFrame } from './frames.js'

const kib = 1 << 10

/** One WebSocket frame from a server. */
function wsFrame(opcode: number, payload: Uint8Array, isLast = true): Uint8Array {
  const { length } = payload
  const header = new DataView(new ArrayBuffer(length < 126 ? 2 : length < 1 << 16 ? 4 : 10))
  header.setUint8(0, (isLast ? 0x80 : 0) | opcode)
  header.setUint8(1, length < 126 ? length : length < 1 << 16 ? 126 : 127)
  if (header.byteLength === 4) header.setUint16(2, length)
  else if (header.byteLength === 10) header.setBigUint64(2, BigInt(length))
  return concatBytes(new Uint8Array(header.buffer), payload)
}

class Heard {
  readonly frames: Uint8Array[] = []
  readonly words: string[] = []
  isDiscarding = false
  readonly reader = new MessageReader({
    onFrames: bytes => {
      this.frames.push(bytes)
    },
    onPing: payload => {
      this.words.push(`ping ${toHex(payload)}`)
    },
    onCloseFrame: (code, reason) => {
      this.words.push(`close ${code} ${reason}`)
    },
    get isDiscarding() {
      return false
    },
  })

  /** @param sizes  of the reads, over and over */
  hear(bytes: Uint8Array, sizes: readonly number[] = [64 * kib]): string | undefined {
    for (let at = 0, i = 0; at < bytes.length; i++) {
      const { free } = this.reader
      const part = bytes.subarray(at, at + Math.min(free.length, sizes[i % sizes.length]!))
      if (part.length === 0) throw new Error('no room to read')
      free.set(part)
      this.reader.take(part.length)
      at += part.length
      const mistake = this.reader.read()
      if (mistake !== undefined) return mistake
    }
    return undefined
  }
}

const put = (valueBytes: number, id: number): Uint8Array =>
  requestFrame('RawPut', id, {
    context,
    key: Uint8Array.of(1),
    value: new Uint8Array(valueBytes).fill(id),
    ttlSeconds: 0,
  })

t.test('messages of many frames, cut anywhere by the sender and the kernel, with pings between', async () => {
  const size = fc.oneof(fc.nat(300), fc.nat(300), fc.nat(40 * kib), fc.nat(200 * kib))
  const cuts = fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 3 })
  const message = fc.record({ sizes: fc.array(size, { minLength: 1, maxLength: 6 }), cuts, isPinged: fc.boolean() })
  const reads = fc.array(fc.oneof(fc.integer({ min: 1, max: 40 }), fc.integer({ min: 1_000, max: 64 * kib })), {
    minLength: 1,
    maxLength: 5,
  })
  await fc.assert(
    fc.property(fc.array(message, { minLength: 1, maxLength: 5 }), reads, (messages, sizes) => {
      const heard = new Heard()
      const all: Uint8Array[] = []
      const wire = messages.flatMap(({ sizes, cuts, isPinged }) => {
        const payload = join(...sizes.map((bytes, id) => put(bytes, id + 1)))
        all.push(payload)
        const ends = [...cuts.map(cut => Math.floor(cut * payload.length)), payload.length].sort(
          (left, right) => left - right,
        )
        return ends.flatMap((end, i) => [
          wsFrame(i === 0 ? 2 : 0, payload.subarray(ends[i - 1] ?? 0, end), i === ends.length - 1),
          ...(isPinged ? [wsFrame(9, Uint8Array.of(i))] : []),
        ])
      })
      if (heard.hear(join(...wire), sizes) !== undefined) return false
      const pings = messages.reduce((sum, { cuts, isPinged }) => sum + (isPinged ? cuts.length + 1 : 0), 0)
      // Looked at last: what was given away is written over by nobody.
      return equalBytes(join(...heard.frames), join(...all)) && heard.words.length === pings
    }),
    { numRuns: 40 },
  )
})

t.test('a small answer that is kept keeps nothing else, and of large ones none keeps more than 128 KiB', t => {
  const heard = new Heard()
  for (let i = 0; i < 2_000; i++) heard.hear(wsFrame(2, put(256, 1)))
  t.equal(heard.frames.length, 2_000)
  t.ok(heard.frames.every(({ buffer, length }) => buffer.byteLength === length))
  const pages = new Heard()
  for (let i = 0; i < 100; i++) pages.hear(wsFrame(2, put(30 * kib, 1)))
  t.equal(pages.frames.length, 100)
  t.ok(new Set(pages.frames.map(({ buffer }) => buffer)).size < 50, 'they share slabs')
  t.ok(pages.frames.every(({ buffer }) => buffer.byteLength <= 128 * kib))
  t.end()
})

t.test('a frame gets memory for what is there of it, not for what it says', t => {
  const heard = new Heard()
  const start = put(8 << 20, 1).subarray(0, 100)
  const lie = copyBytes(wsFrame(2, new Uint8Array(1 << 20)).subarray(0, 10))
  heard.hear(join(lie, start))
  t.ok(heard.reader.free.buffer.byteLength <= 128 * kib)
  t.end()
})

t.test('what a server never sends', t => {
  const mistake = (bytes: Uint8Array): string | undefined => new Heard().hear(bytes)
  t.match(mistake(wsFrame(1, Uint8Array.of(65))), 'binary messages only')
  t.match(mistake(wsFrame(0, Uint8Array.of(1))), /did not begin/)
  t.match(mistake(join(wsFrame(2, put(1, 1).subarray(0, 9), false), wsFrame(2, Uint8Array.of(1)))), /inside another/)
  t.match(mistake(wsFrame(9, new Uint8Array(126))), /short and unfragmented/)
  t.match(mistake(wsFrame(9, Uint8Array.of(1), false)), /short and unfragmented/)
  t.match(mistake(Uint8Array.of(0x82, 0x81, 0, 0)), /must not mask/)
  t.match(mistake(Uint8Array.of(0xc2, 1, 0)), /extension/)
  const endless = join(Uint8Array.of(0x82, 127, 0, 0, 0, 0, 0xff, 0, 0, 0), put(300, 1).subarray(0, 100))
  t.match(mistake(endless), /a message of more than/, 'it would be kept until it is whole')
  t.match(mistake(wsFrame(11, Uint8Array.of(1))), /unknown/)
  const heard = new Heard()
  heard.hear(wsFrame(8, Uint8Array.of(3, 0xe8, 111, 107)))
  t.same(heard.words, ['close 1000 ok'])
  t.end()
})
