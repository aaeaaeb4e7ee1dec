/** What a store refuses while a range is sealed, and once it no longer is. */
import t from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ts, type Ts } from '../../src/common/ids.js'
import { tsMax } from '../../src/common/keys/ts-codec.js'
import {
  decodeIngestHistory,
  encodeIngestHistory,
  historyWithin,
  joinedHistory,
  noIngests,
  withNote,
} from '../../src/meta/files/ingest-history.js'
import { isSealed } from '../../src/meta/files/range-seals.js'
import type { Requests } from '../../src/wire/messages.js'
import { key, put, TxnStores } from './stores.js'

const stores = new TxnStores()
const { world } = stores.cluster
world.runFor(2_000)

const under = (name: string) => ({ start: encodeBytes(key(name)), end: encodeBytes(key(`${name}~`)) })
function seal(name: string, holdMs = 5_000): Ts {
  const sealTs = stores.now()
  stores.must('KvSealRange', { ...under(name), sealTs, holdMs })
  return sealTs
}
function refusalOf<N extends 'KvSealRange' | 'KvDeleteRange' | 'KvPrewrite' | 'KvPessimisticLock'>(
  name: N,
  request: Omit<Requests[N], 'context'>,
): string | undefined {
  const sent = stores.ask(name, request)
  world.runFor(50)
  return sent.result!.ok ? undefined : sent.result!.error.kind
}
const write = (name: string) => stores.prewriteOf(stores.now(), [put(name, 'v')], { tryOnePc: true })
function read(name: string, checksDestructions: boolean, readTs = stores.now()): unknown {
  const locks = { resolvedLocks: [], committedLocks: [] }
  const at = { ts: readTs, isolation: 'SI', isReplicaRead: false, needCommitTs: false, ...locks } as const
  const { rows, errors } = stores.must('KvGet', { at: { ...at, checksDestructions }, keys: [key(name)] })
  return errors[0]?.kind ?? rows.length
}

t.test('a prewrite waits for a seal and then conflicts, and a lock request waits', t => {
  seal('a')
  t.equal(refusalOf('KvPrewrite', write('a1')), 'ServerIsBusy')
  world.runFor(300)
  t.match(stores.must('KvPrewrite', write('a1')).errors, [{ kind: 'WriteConflict' }])
  t.equal(refusalOf('KvPessimisticLock', stores.lockOf(stores.now(), 'a1')), 'ServerIsBusy')
  t.same(stores.must('KvPrewrite', write('b1')).errors, [])
  t.end()
})

t.test("the reads of TiKV's clients notice neither a seal nor a destruction", t => {
  stores.must('KvPrewrite', write('c1'))
  const sealTs = seal('c')
  t.same([read('c1', false), read('c1', true)], [1, 'WriteConflict'])
  stores.must('KvDeleteRange', { ...under('c'), sealTs })
  stores.must('KvSealRange', { ...under('c'), sealTs, holdMs: 0 })
  t.same([read('c1', false, sealTs), read('c1', true, sealTs), read('c1', true)], [0, 'WriteConflict', 0])
  t.end()
})

t.test("a deletion is refused, and not recorded, unless its own call's seal covers it", t => {
  stores.must('KvPrewrite', write('d1'))
  const expiredTs = seal('d', 100)
  world.runFor(1_000)
  const narrowTs = seal('d2')
  const otherTs = seal('d')
  for (const sealTs of [expiredTs, narrowTs])
    t.equal(refusalOf('KvDeleteRange', { ...under('d'), sealTs }), 'OtherFailure')
  stores.must('KvSealRange', { ...under('d'), sealTs: otherTs, holdMs: 0 })
  t.equal(refusalOf('KvSealRange', { ...under('d'), sealTs: otherTs, holdMs: 5_000 }), 'OtherFailure', 'a late copy')
  t.equal(read('d1', true, expiredTs), 1)
  t.end()
})

for (const [name, holdMs, lateMs] of [
  ['i', 600_000, 32_000],
  ['j', 1_000, 3_000],
] as const)
  t.test(`a new leader refuses the copy of a seal with a hold of ${holdMs} ms that its predecessor has lifted`, t => {
    const sealTs = seal(name, holdMs)
    world.runFor(lateMs)
    stores.transfer()
    world.runFor(100)
    t.equal(refusalOf('KvSealRange', { ...under(name), sealTs, holdMs }), 'OtherFailure')
    t.equal(read(`${name}1`, true), 0)
    t.end()
  })

t.test('no lock follows a seal that is still in the log', t => {
  stores.stallLogs(true)
  const sealing = stores.ask('KvSealRange', { ...under('f'), sealTs: stores.now(), holdMs: 2_000 })
  world.runFor(20)
  const prewrite = stores.ask('KvPrewrite', write('f1'))
  world.runFor(20)
  stores.stallLogs(false)
  stores.answerOf(sealing)
  world.runFor(50)
  t.match(prewrite.result, { ok: false, error: { kind: 'ServerIsBusy' } })
  t.end()
})

t.test('a deletion is refused if its seal is lifted while it is being recorded', t => {
  stores.must('KvPrewrite', write('g1'))
  const sealTs = seal('g')
  const deletion = stores.ask('KvDeleteRange', { ...under('g'), sealTs })
  stores.must('KvSealRange', { ...under('g'), sealTs, holdMs: 0 })
  world.runFor(200)
  t.match(deletion.result, { ok: false, error: { kind: 'OtherFailure' } })
  t.equal(read('g1', true), 1)
  t.end()
})

t.test('a renewal seals nothing', t => {
  stores.must('KvSealRange', { ...under('h'), sealTs: stores.now(), holdMs: 5_000, isRenewal: true })
  t.equal(read('h1', true), 0)
  t.end()
})

t.test('seals are limited in time and in size', t => {
  t.equal(refusalOf('KvSealRange', { ...under('e'), sealTs: stores.now(), holdMs: 3_600_001 }), 'InvalidArgument')
  t.equal(refusalOf('KvSealRange', { ...under('e'), sealTs: ts(tsMax / 4n), holdMs: 1 }), 'InvalidArgument')
  const sealLong = () => refusalOf('KvSealRange', { ...under('e'.repeat(4_000)), sealTs: stores.now(), holdMs: 2_000 })
  t.equal(Array.from({ length: 9 }, sealLong).at(-1), 'ServerIsBusy')
  world.runFor(3_000)
  t.equal(sealLong(), undefined)
  t.end()
})

t.test('a merge does not hide that a part of a seal was lifted', t => {
  const whole = { start: utf8('a'), end: emptyBytes, sealTs: ts(7n), holdMs: 1 }
  const sealed = withNote(noIngests, { kind: 'seal', seal: whole })
  t.strictSame(decodeIngestHistory(encodeIngestHistory(sealed)), sealed)
  const left = historyWithin(sealed, { startKey: emptyBytes, endKey: utf8('m') })
  const right = historyWithin(sealed, { startKey: utf8('m'), endKey: emptyBytes })
  const lifted = withNote(right, { kind: 'seal', seal: { ...whole, holdMs: 0 } })
  t.ok(isSealed(joinedHistory(right, left).seals, whole.sealTs, whole))
  t.notOk(isSealed(joinedHistory(lifted, left).seals, whole.sealTs, whole))
  t.equal(encodeIngestHistory(lifted)[0], 2, 'the previous release reads a history without seals')
  t.end()
})
