// Stores of different releases exchange these signals, so the expected fields are literals that must never change.
import t from 'tap'
import { peerId, storeId } from '../../../src/common/ids.js'
import { message } from '../../../src/raft/message.js'
import { MessageType, type Message } from '../../../src/raft/types.js'
import { DiskState, DiskStates } from '../../../src/store/context/disk-states.js'
import {
  damagedRowsIn,
  diskStateIn,
  loopDelayIn,
  withDamagedRows,
  withDiskState,
  withLoopDelay,
} from '../../../src/store/replica/heartbeat-signals.js'

const ofType = (type: MessageType, fields: object = {}) => message({ type, from: 1, to: 2, term: 7, ...fields })
const heartbeat = ofType(MessageType.Heartbeat)
const response = ofType(MessageType.HeartbeatResponse)
const signalsIn = (one: Message) => [damagedRowsIn(one), diskStateIn(one)]
const withAll = (one: Message) => withDiskState(withDamagedRows(one), DiskState.Full)

t.test('each signal sets its released field, and no other', async t => {
  t.strictSame(withDamagedRows(response), { ...response, reject: true })
  t.strictSame(withDiskState(response, DiskState.Full), { ...response, logTerm: 3 })
  t.strictSame(withAll(response), { ...response, reject: true, logTerm: 3 })
  t.equal(withAll(heartbeat), heartbeat)
  t.strictSame(DiskState, { Healthy: 0, WithoutPd: 1, Slow: 2, Full: 3, Exhausted: 4, Hung: 5 })
})

t.test('the released fields are read as signals, and their defaults as nothing to report', async t => {
  const fields = { reject: true, index: 42, logTerm: 3 }
  t.strictSame(signalsIn(ofType(MessageType.HeartbeatResponse, fields)), [true, 3])
  t.strictSame(signalsIn(ofType(MessageType.Heartbeat, fields)), [undefined, undefined])
  t.strictSame(signalsIn(response), [false, 0])
  t.equal(withDiskState(response, DiskState.Healthy), response, 'which costs no copy')
})

t.test("Raft's own use of the fields is neither overwritten nor read as a signal", async t => {
  for (const type of Object.values(MessageType)) {
    if (type === MessageType.Heartbeat || type === MessageType.HeartbeatResponse) continue
    const other = ofType(type, { reject: true, index: 9, logTerm: 5 })
    t.equal(withAll(other), other)
    t.strictSame(signalsIn(other), [undefined, undefined])
  }
})

t.test('a loop delay of 0 differs from an unknown one', async t => {
  t.strictSame(withLoopDelay(response, 0), { ...response, vote: 1 })
  t.equal(withLoopDelay(heartbeat, 300), heartbeat)
  const messages = [withLoopDelay(response, 300), withLoopDelay(response, Infinity), { ...heartbeat, vote: peerId(5) }]
  t.strictSame(messages.map(loopDelayIn), [300, Infinity, Infinity])
})

t.test('a disk state of a later release counts as the worst known one', async t => {
  const disks = new DiskStates(storeId(2))
  disks.onMessage(storeId(1), withDiskState(response, 9))
  t.equal(disks.reportOf(storeId(1)), DiskState.Hung)
})
