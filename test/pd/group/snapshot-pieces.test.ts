import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { SnapshotAssembly, SnapshotSender } from '../../../src/pd/group/snapshot-pieces.js'
import type { Message } from '../../../src/raft/types.js'

const data = Buffer.alloc(17 << 20, 'not a divisor of a piece')
const snapshotOf = (bytes: Uint8Array, index = 9): Message =>
  ({ from: 1, to: 2, term: 3, context: emptyBytes, snapshot: { meta: { index }, data: bytes } }) as unknown as Message

function transfer(
  message: Message,
  isFull: (tick: number) => boolean = () => false,
  termAt: (tick: number) => number = () => 3,
) {
  const sent: Message[] = []
  let tick = 0
  let isLost = false
  const sender = new SnapshotSender(
    piece => !isFull(tick) && sent.push(piece) > 0,
    () => {
      isLost = true
    },
  )
  for (sender.start(message); !isLost;) sender.onTick(termAt(++tick))
  return { sent, ticks: tick }
}

function wholeOf(pieces: readonly Message[]): boolean[] {
  const assembly = new SnapshotAssembly()
  return pieces
    .flatMap(piece => assembly.receive(piece) ?? [])
    .map(({ snapshot, context }) => context.length === 0 && data.equals(snapshot!.data))
}

t.test('a snapshot that fits a frame is sent as earlier releases expect it', async t => {
  const message = snapshotOf(data.subarray(0, 15 << 20))
  const { sent } = transfer(message)
  t.ok(sent.length === 1 && sent[0] === message && new SnapshotAssembly().receive(message) === message)
})

t.test('only all pieces of one snapshot, in order, make a snapshot', async t => {
  const { sent } = transfer(snapshotOf(data), tick => tick % 3 === 0)
  t.equal(sent.length, 5)
  t.same(wholeOf(sent), [true])
  t.same(wholeOf([sent[0]!, sent[1]!, ...sent.slice(1)]), [true], 'a duplicate')
  const gapped = sent.filter((_, at) => at !== 2)
  t.same(wholeOf(gapped), [], 'a loss')
  t.same(wholeOf([...gapped, ...sent]), [true], 'and the next attempt')
  t.same(wholeOf([...sent.slice(0, 2), ...transfer(snapshotOf(data, 10)).sent.slice(2)]), [], 'two snapshots')
  t.same(wholeOf([{ ...sent[0]!, context: Uint8Array.of(0, 0, 0, 0, 255, 255, 255, 255) }]), [], 'an impossible size')
})

t.test('a transfer ends with its term, or when the link stays full', async t => {
  t.match(
    transfer(snapshotOf(data), undefined, tick => (tick < 2 ? 3 : 4)),
    { sent: { length: 2 }, ticks: 2 },
  )
  t.match(
    transfer(snapshotOf(data), () => true),
    { sent: { length: 0 }, ticks: 180 },
  )
})
