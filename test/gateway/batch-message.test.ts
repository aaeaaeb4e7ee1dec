import t from 'tap'
import type { BatchCommandsRequest, BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { commandsOf, encodeResponses } from '../../src/gateway/kv/batch-message.js'
import { rawRead, rawWritten } from '../../src/gateway/kv/fast-responses.js'

const requests = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest')
const responses = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse')

t.test('an id of any width comes back with its response, also at the end of a message', async t => {
  const ids = [0n, ...Array.from({ length: 64 }, (_, bit) => [1n << BigInt(bit), (2n << BigInt(bit)) - 1n]).flat()]
  const returned = ids.map(id => {
    const [command] = commandsOf(requests.encode({ requests: [{ Empty: {} }], requestIds: [id] }), 0)
    return responses.decode(encodeResponses([{ id: command!.id, response: rawWritten }])).requestIds
  })
  t.same(
    returned,
    ids.map(id => [id]),
  )
})

t.test('encoded and declared responses share a message in order', async t => {
  const large = new Uint8Array(3 << 20).fill(7)
  const all = [
    rawRead(large),
    { RawDelete: { error: 'refused' } },
    rawRead(undefined),
    rawRead(new Uint8Array()),
    rawWritten,
  ]
  const { responses: got, requestIds } = responses.decode(
    encodeResponses(all.map((response, id) => ({ id, response }))),
  )
  t.same(requestIds, [0n, 1n, 2n, 3n, 4n])
  t.same(
    got.map(({ cmd }) => cmd),
    ['RawGet', 'RawDelete', 'RawGet', 'RawGet', 'RawPut'],
  )
  t.equal(Buffer.compare(got[0]!.RawGet!.value, large), 0)
  t.equal(got[1]!.RawDelete!.error, 'refused')
  t.same([got[2]!.RawGet!.notFound, got[3]!.RawGet!.notFound], [true, false])
})
