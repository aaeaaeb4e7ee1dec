/** The fast path in front of `ws` must be invisible: for any input, cut anywhere, the result is that of `ws` alone. */
import { deepStrictEqual } from 'node:assert'
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { setImmediate as nextIteration } from 'node:timers/promises'
import t from 'tap'
import { WebSocketServer, type WebSocket } from 'ws'
import { receiveMessages } from '../../src/transport/sockets/ws-fast-path.js'

const payloadBytesMax = 300
const server = new WebSocketServer({ noServer: true, clientTracking: false, maxPayload: payloadBytesMax })
const upgrade = {
  method: 'GET',
  headers: { upgrade: 'websocket', 'sec-websocket-version': '13', 'sec-websocket-key': btoa('0123456789abcdef') },
} as IncomingMessage

interface FrameOptions {
  readonly first?: number
  readonly mask?: readonly number[]
  readonly lengthBytes?: 0 | 2 | 8
}

/** A client's frame. By default it is a whole binary message with a mask of zeros and the shortest length field. */
function frame(payload: number | Buffer, options: FrameOptions = {}): Buffer {
  const body =
    typeof payload === 'number' ? Buffer.from(Array.from({ length: payload }, (_, at) => 97 + (at % 26))) : payload
  const { first = 0x82, mask = [0, 0, 0, 0], lengthBytes = body.length < 126 ? 0 : 2 } = options
  const header = Buffer.alloc(2 + lengthBytes)
  header[0] = first
  header[1] = (mask.length > 0 ? 0x80 : 0) | { 0: body.length, 2: 126, 8: 127 }[lengthBytes]
  if (lengthBytes > 0) header.writeUInt16BE(body.length, lengthBytes)
  return Buffer.concat([header, Buffer.from(mask), body.map((byte, at) => byte ^ (mask[at % 4] ?? 0))])
}

interface Outcome {
  /** What the server received and sent, in order. */
  readonly events: readonly string[]
  readonly fastMessages: number
}

type Step = Buffer | 'pause' | 'resume'

/** @param head  the bytes that arrive together with the upgrade request */
async function run(isFast: boolean, steps: readonly Step[], head: Buffer = Buffer.alloc(0)): Promise<Outcome> {
  const events: string[] = []
  let fastMessages = 0
  const tcp = new Duplex({
    read: () => {},
    write: (bytes: Buffer, _, done) => {
      events.push(`sent ${bytes.toString('hex')}`)
      done()
    },
  }) as Socket
  // What Node's sockets have for the option `onread`.
  const bufferKey = Symbol('kBuffer')
  const callbackKey = Symbol('kBufferCb')
  const onread: Record<symbol, unknown> = { [bufferKey]: null, [callbackKey]: null }
  const internals = Object.assign(tcp, onread, { _handle: { useUserBuffer: () => {} } })
  const read = (bytes: Buffer): void => {
    const buffer = internals[bufferKey] as Uint8Array | null
    if (buffer === null) return void tcp.push(Buffer.from(bytes))
    buffer.set(bytes)
    ;(internals[callbackKey] as (length: number) => boolean)(bytes.length)
    buffer.fill(0xee, 0, bytes.length)
  }
  const onMessage = (message: Uint8Array, isBinary: boolean): void => {
    events.push(`${isBinary ? 'binary' : 'text'} ${Buffer.from(message).toString('hex')}`)
    fastMessages++
    message.fill(0xdd)
  }
  const ws = await new Promise<WebSocket>(resolve => {
    server.handleUpgrade(upgrade, tcp, Buffer.from(head), opened => {
      if (isFast) receiveMessages(opened, tcp, payloadBytesMax, onMessage)
      else opened.on('message', (message: Buffer, isBinary) => onMessage(message, isBinary))
      opened.on('message', () => fastMessages--)
      for (const name of ['ping', 'pong', 'error', 'close'])
        opened.on(name, (detail: unknown) => events.push(`${name} ${String(detail)}`))
      resolve(opened)
    })
  })
  const closed = new Promise(resolve => ws.once('close', resolve))
  for (const step of steps) {
    await nextIteration()
    if (typeof step === 'string') ws[step]()
    else read(step)
    // This shows that each message is delivered by the read that completes it, and none during a pause.
    events.push('step')
  }
  await nextIteration()
  tcp.push(null)
  await closed
  return { events, fastMessages }
}

/** @throws if the fast path changes any event */
async function compare(steps: readonly Step[], head?: Buffer): Promise<Outcome> {
  const [fast, plain] = await Promise.all([run(true, steps, head), run(false, steps, head)])
  deepStrictEqual(fast.events, plain.events)
  return fast
}

const usual = frame(3)
/** Each frame, and the number of messages that a server accepts when it is between two usual ones. */
const cases: Readonly<Record<string, readonly [Buffer, number]>> = {
  empty: [frame(0), 3],
  'the longest short length': [frame(125), 3],
  'the shortest 16-bit length': [frame(126), 3],
  'at the limit': [frame(payloadBytesMax), 3],
  'over the limit': [frame(payloadBytesMax + 1), 1],
  'a payload that looks like frames': [frame(Buffer.concat([usual, usual])), 3],
  'a needless 16-bit length': [frame(Buffer.concat([usual, usual]), { lengthBytes: 2 }), 3],
  'a needless 64-bit length': [frame(5, { lengthBytes: 8 }), 3],
  ...Object.fromEntries(
    [0, 1, 2, 3].map(at => [`mask byte ${at}`, [frame(5, { mask: [0, 0, 0, 0].with(at, 7) }), 3] as const]),
  ),
  'no mask': [frame(Buffer.alloc(8), { mask: [] }), 1],
  text: [frame(5, { first: 0x81 }), 3],
  'a reserved bit': [frame(5, { first: 0xc2 }), 1],
  'an unknown opcode': [frame(5, { first: 0x83 }), 1],
  'fragments around a ping': [
    Buffer.concat([frame(2, { first: 0x02 }), frame(1, { first: 0x89 }), frame(2, { first: 0x80 })]),
    3,
  ],
  'a message inside a fragmented one': [frame(0, { first: 0x02 }), 1],
  'a continuation of nothing': [frame(2, { first: 0x80 }), 1],
  ping: [frame(4, { first: 0x89 }), 2],
  pong: [frame(0, { first: 0x8a }), 2],
  'a long ping': [frame(126, { first: 0x89 }), 1],
  close: [frame(Buffer.from([3, 0xe8, 111, 107]), { first: 0x88 }), 1],
}

for (const [name, [middle, messages]] of Object.entries(cases)) {
  t.test(`${name}, cut at every byte`, async t => {
    const bytes = Buffer.concat([usual, middle, usual])
    const cuts = Array.from({ length: bytes.length - 1 }, (_, at) => [
      bytes.subarray(0, at + 1),
      bytes.subarray(at + 1),
    ])
    const single = Array.from(bytes, byte => Buffer.of(byte))
    const outcomes = await Promise.all([[bytes], [usual, middle, usual], single, ...cuts].map(steps => compare(steps)))
    const counts = outcomes.map(({ events }) => events.filter(event => /^(binary|text) /.test(event)).length)
    t.same([...new Set(counts)], [messages])
  })
}

t.test('usual messages bypass ws, also after one that did not', async t => {
  const fastOf = async (...steps: Step[]): Promise<number> => (await compare(steps)).fastMessages
  t.equal(await fastOf(Buffer.concat([usual, frame(0), frame(126)]), frame(payloadBytesMax)), 4)
  const long = frame(200)
  t.equal(await fastOf(Buffer.concat([usual, long.subarray(0, 50)]), long.subarray(50), usual), 2)
  for (const other of ['ping', 'pong', 'text', 'mask byte 0']) t.equal(await fastOf(cases[other]![0], usual), 1, other)
})

t.test('a paused connection delivers nothing, and then everything in order', async t => {
  const { events, fastMessages } = await compare([frame(1), 'pause', frame(2), frame(3), 'resume', frame(4)])
  t.same(
    events.filter(event => /^(step|binary)/.test(event)),
    ['binary 61', 'step', 'step', 'step', 'step', 'step', 'binary 6162', 'binary 616263', 'binary 61626364', 'step'],
  )
  t.equal(fastMessages, 2)
})

t.test('bytes that arrive with the upgrade request come first', async t => {
  const bytes = frame(Buffer.concat([usual, usual]))
  for (let at = 1; at < bytes.length; at++)
    t.equal((await compare([bytes.subarray(at), usual], bytes.subarray(0, at))).fastMessages, 1)
})
