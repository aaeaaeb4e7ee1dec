import t from 'tap'
import type { BatchCommandsRequest, BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import type { CallError } from '../../src/gateway/grpc/call.js'
import { encodeResponses, visitCommands, type UnparsedCommand } from '../../src/gateway/kv/batch-message.js'
import { RefusalBatch } from '../../src/gateway/kv/refusal-batch.js'
import { earlyRefusalOf } from '../../src/gateway/kv/refusal-responses.js'
import { batchedCommands } from '../../src/gateway/methods.js'
import { rawRead, rawWritten } from '../../src/gateway/kv/fast-responses.js'

const requests = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest')
const responses = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse')

/** The message lies between other bytes, as in a chunk of input. */
function commandsOf(message: Uint8Array, arrivedAtMs: number): UnparsedCommand[] {
  const commands: UnparsedCommand[] = []
  visitCommands(Uint8Array.of(1, ...message, 1), 1, 1 + message.length, {
    onCommand: (bytes, start, end, id) => commands.push({ id, arrivedAtMs, bytes: bytes.subarray(start, end) }),
  })
  return commands
}

t.test('a batch of refusals gives each id the response of its own kind', async t => {
  const batch = new RefusalBatch()
  const expected = Array.from({ length: 2_000 }, (_, at) => {
    const name = at % 3 === 0 ? 'RawPut' : 'Coprocessor'
    const id = Math.abs(2 ** (at % 54) - 1 - Math.floor(at / 54))
    batch.add(id, earlyRefusalOf(batchedCommands[name]))
    return `${id} ${name}`
  })
  const sent = responses.decode(batch.take())
  t.strictSame(sent.requestIds.map((id, at) => `${id} ${sent.responses[at]!.cmd!}`).sort(), expected.sort())
})

t.test('a message of more commands than the fast splitter takes is split whole', async t => {
  for (const length of [1_024, 1_025]) {
    const ids = Array.from({ length }, (_, at) => at)
    const message = requests.encode({ requests: ids.map(() => ({})), requestIds: ids.map(BigInt) })
    t.strictSame(
      commandsOf(message, 0).map(({ id }) => id),
      ids,
    )
  }
})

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

t.test('a message in the usual layout is split like one in any other, whole or damaged', async t => {
  const usual = requests.encode({
    requests: [{ Empty: { testId: 1n } }, {}, { RawGet: { key: new Uint8Array(200).fill(1) } }],
    requestIds: [5n, 1n << 30n, 1n << 48n],
  })
  // An unknown field in front leaves the message to the general parser.
  const unknownField = Uint8Array.of(0x78, 0)
  const outcomeOf = (message: Uint8Array): unknown => {
    try {
      return commandsOf(message, 0).map(({ id, bytes }) => [BigInt(id), [...bytes]])
    } catch (error) {
      return (error as CallError).code
    }
  }
  const damaged = [...usual.keys()].flatMap(at => [
    usual.subarray(0, at),
    ...[0, 0x0a, 0x12, 0xff].map(byte => usual.with(at, byte)),
  ])
  const messages = [usual, Buffer.concat([usual, usual]), ...damaged]
  t.equal(commandsOf(usual, 0).length, 3)
  t.same(
    messages.map(outcomeOf),
    messages.map(message => outcomeOf(Buffer.concat([unknownField, message]))),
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
