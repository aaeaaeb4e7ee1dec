// Requests that a client pipelines on a Tso stream share a batch, and so a quorum round.
import t from 'tap'
import { ok } from '../../src/common/result.js'
import type { MessageReceiver, MessageStream } from '../../src/gateway/grpc/call.js'
import { tsoStream } from '../../src/gateway/pd/tso-stream.js'
import type { TsoRequest, TsoResponse } from '../../src/kvproto/generated/pdpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import type { PdClient } from '../../src/pd/api.js'
import { TestEnv } from '../world.js'

function open() {
  const seen = { batches: [] as number[], responses: [] as number[][], ends: [] as unknown[], isPaused: false }
  const rounds: (() => void)[] = []
  let receiver = undefined as MessageReceiver | undefined
  let logical = 0
  const call: Partial<MessageStream> = {
    receive: one => {
      receiver = one
    },
    setPaused: isPaused => {
      seen.isPaused = isPaused
    },
    release: () => {},
    retain: () => {},
    finish: error => void seen.ends.push(error),
    writeNow: message => {
      const { count, timestamp } = codecOf<TsoResponse>('pdpb.TsoResponse').decode(message)
      return seen.responses.push([count, Number(timestamp!.logical)]) > 0
    },
  }
  tsoStream({
    env: new TestEnv(),
    pd: { clusterId: 1n } as PdClient,
    ownTso: ({ count }, respond) => {
      seen.batches.push(count)
      rounds.push(() => respond(ok({ physicalMs: 1, logical: (logical += count), count })))
    },
  }).serve(call as MessageStream)
  const send = (...counts: number[]): void => {
    for (const count of counts)
      receiver!.onMessage(Buffer.from(codecOf<TsoRequest>('pdpb.TsoRequest').encode({ count })))
  }
  return { seen, send, confirm: () => rounds.shift()!() }
}

void t.test('a request never joins a batch that began before it arrived', async t => {
  const { seen, send, confirm } = open()
  send(1, 2, 3)
  confirm()
  send(4, 9_999, 20_000)
  t.same(seen.responses, [[1, 1]])
  for (let round = 0; round < 4; round++) confirm()
  t.same(seen.batches, [1, 5, 4, 9_999, 20_000])
  t.same(seen.responses, [
    [1, 1],
    [2, 3],
    [3, 6],
    [4, 10],
    [9_999, 10_009],
    [20_000, 30_009],
  ])
})

void t.test(
  'the stream pauses at 256 waiting requests, and fails after the responses to those before an invalid one',
  async t => {
    const { seen, send, confirm } = open()
    send(...Array.from({ length: 255 }, () => 1))
    t.notOk(seen.isPaused)
    send(1)
    t.ok(seen.isPaused)
    send(0, 1)
    confirm()
    t.same(seen.ends, [])
    confirm()
    t.match([seen.responses.length, seen.ends], [256, [{ message: /count should be positive/ }]])
  },
)
