// The hand-written codec of the Tso stream agrees with the general one.
import t from 'tap'
import type { TsoRequest, TsoResponse } from '../../src/kvproto/generated/pdpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { readTsoRequest, tsoResponse } from '../../src/gateway/pd/tso-messages.js'

const requests = codecOf<TsoRequest>('pdpb.TsoRequest')
const responses = codecOf<TsoResponse>('pdpb.TsoResponse')
const clusterIds = [0n, 1n, 2n ** 63n + 5n, 2n ** 64n - 1n]
const counts = [0, 1, 200, 2 ** 32 - 1]

void t.test('requests', t => {
  for (const clusterId of clusterIds) {
    for (const count of counts) {
      const header = { clusterId, senderId: 7n, callerId: Buffer.from('tidb') }
      t.match(readTsoRequest(requests.encode({ header, count, dcLocation: 'global' })), { clusterId, count })
      t.same(readTsoRequest(requests.encode({ header, count, dcLocation: 'dc-1' })), {
        clusterId,
        count,
        dcLocation: 'dc-1',
      })
    }
  }
  t.same(
    readTsoRequest(Uint8Array.of(0x10, 3, 0x78, 1)),
    { clusterId: 0n, count: 3, dcLocation: '' },
    'an unknown field',
  )
  t.throws(() => readTsoRequest(Uint8Array.of(0x0a, 9, 8)), { code: 3 }, 'a truncated header')
  t.end()
})

void t.test('responses', t => {
  for (const clusterId of clusterIds) {
    for (const logical of [0, 2 ** 18 - 1]) {
      const count = 2 ** 18
      const physicalMs = 2 ** 46 - 1
      const timestamp = { physical: BigInt(physicalMs), logical: BigInt(logical) }
      const expected = responses.decode(responses.encode({ header: { clusterId }, count, timestamp }))
      const { header, ...found } = responses.decode(tsoResponse(clusterId, count, { physicalMs, logical }))
      t.same(
        [header?.clusterId, found.count, found.timestamp?.physical, found.timestamp?.logical],
        [expected.header?.clusterId, expected.count, timestamp.physical, timestamp.logical],
      )
    }
  }
  t.end()
})
