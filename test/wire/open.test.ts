/** Numbers that this version does not know: what each enumeration makes of them, wherever it occurs. */
import t, { type Test } from 'tap'
import { copyBytes } from '../../src/common/encoding/bytes.js'
import { peerOnStore } from '../../src/common/cluster/region.js'
import { err, ok } from '../../src/common/result.js'
import { FrameDecoder, encodeHello, encodeRequest, encodeResponse } from '../../src/wire/codec.js'
import { FrameReader } from '../../src/wire/frame.js'
import { FrameWriter } from '../../src/wire/frame-writer.js'
import { rpcCodecs } from '../../src/wire/generated/codec.js'
import * as layouts from '../../src/wire/generated/layouts.js'
import { FieldKind, type Layout, type NameList, type StructLayout } from '../../src/wire/layout.js'
import type { Hello, Requests, Responses, RpcName } from '../../src/wire/messages.js'
import { errors, peer, region, requests, responses } from './samples.js'

const decoder = new FrameDecoder()

function frameOf(write: (w: FrameWriter) => void): FrameReader {
  const w = new FrameWriter()
  write(w)
  const reader = new FrameReader()
  reader.reset(copyBytes(w.view()))
  if (reader.next() !== 'frame') throw new Error('no frame')
  return reader
}

interface Place {
  readonly at: number
  readonly names: NameList
  readonly path: string
}

/** Where the enum values of a table are, with all that hangs on it. */
class Places {
  readonly found: Place[] = []
  constructor(readonly view: DataView) {}

  table(at: number, layout: Layout): void {
    const vt = at - this.view.getInt32(at, true)
    for (const field of layout.fields) {
      const offset = field.slot < this.view.getUint16(vt, true) ? this.view.getUint16(vt + field.slot, true) : 0
      if (offset === 0) continue
      const place = at + offset
      const path = `${layout.name}.${field.path}`
      if (field.kind === FieldKind.Name) this.found.push({ at: place, names: field.names!, path })
      else if (field.kind === FieldKind.Struct) this.#struct(place, field.struct!, path)
      else if (field.kind === FieldKind.Table) this.table(place + this.view.getUint32(place, true), field.table!())
      else if (field.kind === FieldKind.Tables || field.kind === FieldKind.Structs) {
        const list = place + this.view.getUint32(place, true)
        for (let i = 0; i < this.view.getUint32(list, true); i++) {
          const item = list + 4 + i * (field.struct?.bytes ?? 4)
          if (field.struct !== undefined) this.#struct(item, field.struct, path)
          else this.table(item + this.view.getUint32(item, true), field.table!())
        }
      }
    }
  }

  #struct(at: number, struct: StructLayout, path: string): void {
    for (const field of struct.fields) {
      if (field.kind === FieldKind.Name)
        this.found.push({ at: at + field.offset, names: field.names!, path: `${path}.${field.path}` })
    }
  }
}

/** Tries each number at each place. @returns the places that were looked at */
function tryAll(t: Test, frame: FrameReader, layout: Layout, decode: () => { readonly ok: boolean }): string[] {
  const places = new Places(frame.view)
  places.table(frame.bodyStart + frame.view.getUint32(frame.bodyStart, true), layout)
  for (const { at, names, path } of places.found) {
    const before = frame.view.getUint8(at)
    // A known operator needs the fields of its own kind.
    const known = path === 'Operator.kind' ? 7 : 0
    const refused = Array.from({ length: 256 }, (_, number) => number).filter(number => {
      if (number > 0 && number <= known) return false
      frame.view.setUint8(at, number)
      return !decode().ok
    })
    frame.view.setUint8(at, before)
    t.same(refused, names[0] === undefined ? [0] : [], path)
  }
  return places.found.map(place => place.path)
}

t.test('no number of an open enumeration is damage, in any message', async t => {
  const seen = new Set<string>()
  const look = (frame: FrameReader, layout: Layout, decode: () => { readonly ok: boolean }): void => {
    for (const path of tryAll(t, frame, layout, decode)) seen.add(path)
  }
  for (const name of Object.keys(requests) as RpcName[]) {
    for (const request of requests[name]) {
      const frame = frameOf(w => {
        encodeRequest(name, 1, request as Requests[typeof name], w)
      })
      look(frame, rpcCodecs[name].requestLayout, () => decoder.decodeRequest(frame))
    }
    for (const response of responses[name]) {
      const frame = frameOf(w => {
        encodeResponse(name, 1, ok(response as Responses[typeof name]), w)
      })
      look(frame, rpcCodecs[name].responseLayout, () => decoder.decodeResponse(name, frame))
    }
  }
  for (const error of errors) {
    const frame = frameOf(w => {
      encodeResponse('RawPut', 1, err(error), w)
    })
    look(frame, layouts.emptyResponseLayout, () => decoder.decodeResponse('RawPut', frame))
  }
  const hello = frameOf(w => {
    encodeHello({ protocolVersion: 1, clusterId: 1n, role: 'store', nodeId: 3 }, w)
  })
  look(hello, layouts.helloLayout, () => decoder.decodeHello(hello))
  for (const path of [
    'ServerError.kind',
    'ServerError.leader.role',
    'Operator.kind',
    'StoreMeta.state',
    'Hello.role',
    'DownPeer.peer.role',
  ]) {
    t.ok(seen.has(path), path)
  }
})

t.test('the number of an unknown error says what may be concluded', async t => {
  const errorOf = (number: number): unknown => {
    const frame = frameOf(w => {
      encodeResponse('RawPut', 1, err({ kind: 'Undetermined', reason: 'why' }), w)
    })
    const places = new Places(frame.view)
    places.table(frame.bodyStart + frame.view.getUint32(frame.bodyStart, true), layouts.emptyResponseLayout)
    frame.view.setUint8(places.found.find(place => place.path === 'ServerError.kind')!.at, number)
    const decoded = decoder.decodeResponse('RawPut', frame)
    return decoded.ok && !decoded.value.ok && decoded.value.error
  }
  for (const number of [21, 40, 63]) t.same(errorOf(number), { kind: 'OtherRegionError', reason: 'why' })
  for (const number of [64, 65, 95]) t.same(errorOf(number), { kind: 'Undetermined', reason: 'why' })
  for (const number of [103, 200, 255]) t.same(errorOf(number), { kind: 'OtherFailure', reason: 'why' })
})

t.test('what other unknown numbers are taken for', async t => {
  t.equal(layouts.peerRoleNames[9], 'learner')
  t.equal(layouts.nodeRoleNames[3], 'client')
  t.equal(layouts.storeStateNames[3], 'other')
  t.equal(layouts.operatorKindNames[8], 'other')
})

t.test('a replica whose role is wider than a byte does not vote', async t => {
  const frame = frameOf(w => {
    encodeResponse('SplitRegion', 1, ok({ regions: [region] }), w)
  })
  // Peer record: u64 peer id, u64 store id, u32 role.
  const { view } = frame
  for (let at = frame.bodyStart; at < frame.bodyEnd - 20; at++) {
    if (view.getBigUint64(at, true) !== BigInt(peer.peerId) || view.getBigUint64(at + 8, true) !== BigInt(peer.storeId))
      continue
    view.setUint32(at + 16, 0x8000_0001, true)
    break
  }
  const decoded = decoder.decodeResponse('SplitRegion', frame)
  t.equal(decoded.ok && decoded.value.ok && peerOnStore(decoded.value.value.regions[0]!, peer.storeId)?.role, 'learner')
})

t.test('Hello of a client with a role to come', async t => {
  const frame = frameOf(w => {
    encodeHello(
      { protocolVersion: 1, protocolVersionMax: 7, features: 2n ** 63n, clusterId: 1n, role: 'store', nodeId: 3 },
      w,
    )
  })
  const places = new Places(frame.view)
  places.table(frame.bodyStart + frame.view.getUint32(frame.bodyStart, true), layouts.helloLayout)
  frame.view.setUint8(places.found[0]!.at, 77)
  const expected: Hello = {
    protocolVersion: 1,
    protocolVersionMax: 7,
    features: 2n ** 63n,
    clusterId: 1n,
    role: 'client',
    nodeId: 3,
  }
  t.match(decoder.decodeHello(frame), ok(expected))
})
