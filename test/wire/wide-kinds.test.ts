/** Kind 127 as the escape to wide kinds. The requests of `wideCodecs` stand in for future ones. */
import t from 'tap'
import { copyBytes } from '../../src/common/encoding/bytes.js'
import { err, ok } from '../../src/common/result.js'
import { encodeErrorOfKind, encodeRequest, encodeResponse, FrameDecoder } from '../../src/wire/codec.js'
import { FrameReader } from '../../src/wire/frame.js'
import { FrameWriter } from '../../src/wire/frame-writer.js'
import { writePingRequest } from '../../src/wire/generated/codec.js'
import { repair, wideCodecs, widened, wideKindOf } from './fuzz.js'

const decoder = new FrameDecoder()
const wideDecoder = new FrameDecoder(wideCodecs)
const ping = { sentAtMs: 12.5 }
const kind = wideKindOf('Ping')
const unimplemented = { kind: 'Unimplemented', what: 'frame kind 127' } as const

function written(write: (w: FrameWriter) => unknown): Uint8Array {
  const w = new FrameWriter()
  write(w)
  return copyBytes(w.view())
}

function read(frame: Uint8Array): FrameReader {
  const reader = new FrameReader()
  reader.reset(frame)
  if (reader.next() !== 'frame') throw new Error(`a damaged header: ${reader.error?.kind}`)
  return reader
}

const request = written(w => encodeRequest('Ping', 7, ping, w))
const response = written(w => encodeResponse('Ping', 7, ok(ping), w))

t.test('a wide kind is written as the protocol says', async t => {
  const wide = written(w => {
    w.beginRpcFrame(300, 0, 7)
    w.endFrame(writePingRequest(w, ping))
  })
  t.equal(Buffer.from(wide).toString('hex', 3, 8), '7f00002c01')
  t.same(wide, widened(request, 300))
  t.equal(Buffer.from(written(w => encodeErrorOfKind(300, 7, unimplemented, w))).toString('hex', 3, 8), 'ff00002c01')
})

t.test('a wide request and its response are verified and decoded', async t => {
  t.same(wideDecoder.decodeRequest(read(widened(request, kind))), ok({ name: 'Ping', request: ping }))
  t.match(wideDecoder.decodeResponse('Ping', read(widened(response, kind))), ok(ok(ping)))
  const cut = widened(request, kind).slice(0, 32)
  repair(cut, true)
  t.match(wideDecoder.decodeRequest(read(cut)), err({ kind: 'BadBody' }))
})

t.test('the error of a server without wide kinds is accepted, and no other mismatch', async t => {
  const old = written(w => encodeErrorOfKind(127, 7, unimplemented, w))
  t.same(wideDecoder.decodeResponse('Ping', read(old)), ok(err(unimplemented)))
  const unknown = err({ kind: 'UnknownKind' })
  t.match(wideDecoder.decodeResponse('Ping', read(widened(response, 0))), unknown, 'a result without its kind')
  t.match(wideDecoder.decodeResponse('Ping', read(widened(response, kind - 1))), unknown, 'another wide kind')
  t.match(wideDecoder.decodeResponse('Ping', read(widened(request, kind))), unknown, 'a request')
  t.match(wideDecoder.decodeRequest(read(widened(response, kind))), unknown, 'a response')
  t.match(decoder.decodeResponse('Ping', read(old)), unknown, 'the escape in response to a narrow kind')
})

t.test('a narrow kind has one encoding, and its flags are still ignored', async t => {
  t.match(decoder.decodeRequest(read(widened(request, request[3]!))), err({ kind: 'UnknownKind' }))
  const flagged = widened(request, 300)
  flagged[3] = request[3]!
  repair(flagged, false)
  t.same(decoder.decodeRequest(read(flagged)), ok({ name: 'Ping', request: ping }))
})
