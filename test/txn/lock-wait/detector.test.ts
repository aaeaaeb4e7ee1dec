/** The detector of deadlocks and the stores that report to it, without a network: what it believes, whom, and for how long. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { regionId, storeId, ts } from '../../../src/common/ids.js'
import type { WaitForEntry } from '../../../src/common/keys/key-error.js'
import type { Region } from '../../../src/common/cluster/region.js'
import type { RpcChannel } from '../../../src/transport/api.js'
import { CommitRetries } from '../../../src/txn/commit/commit-retries.js'
import { DeadlockDetector } from '../../../src/txn/lock-wait/deadlock-detector.js'
import { WaitGraph } from '../../../src/txn/lock-wait/deadlock.js'
import { WaitReports } from '../../../src/txn/lock-wait/wait-reports.js'
import type { Requests, RpcResult } from '../../../src/wire/messages.js'
import { TestEnv } from '../../world.js'

const wait = (txn: number, waitForTxn: number): WaitForEntry => ({
  txn: ts(BigInt(txn)),
  waitForTxn: ts(BigInt(waitForTxn)),
  key: utf8(`held by ${waitForTxn}`),
})
const region = (id: number, start: string): Region => ({
  regionId: regionId(id),
  startKey: utf8(start),
  endKey: utf8(''),
  epoch: { confVer: 1, version: 1 },
  peers: [],
})

class Setup {
  readonly env = new TestEnv()
  readonly detector = new DeadlockDetector(this.env.clock)

  constructor() {
    this.detector.onLeading(region(7, ''))
  }

  /** What store `from` hears. */
  report(from: number, began: readonly WaitForEntry[], more: Partial<Requests['ReportWaits']> = {}): string {
    const answer = this.detector.report(
      { regionId: regionId(7), isAll: true, began, ended: [], ...more },
      storeId(from),
    )
    if (!answer.ok) return answer.error.kind
    return answer.value.deadlocks
      .map(({ at, chain }) => `${at}: ${chain.map(one => `${one.txn}>${one.waitForTxn}`).join(' ')}`)
      .join()
  }
}

t.test('a wait that would close a cycle is refused, with the wait chain', t => {
  const setup = new Setup()
  t.equal(setup.report(1, [wait(1, 2), wait(2, 3)]), '')
  t.equal(setup.report(2, [wait(9, 3), wait(3, 1)]), '1: 1>2 2>3')
  t.equal(setup.report(2, [wait(3, 9)], { isAll: false }), '0: 9>3')
  t.equal(setup.report(1, [], { isAll: false, ended: [wait(1, 2)] }), '')
  t.equal(setup.report(2, [wait(3, 1)], { isAll: false }), '', 'who does not wait any more is in no circle')
  t.end()
})

t.test('the detector trusts only stores with a recent, complete report', t => {
  const setup = new Setup()
  t.equal(setup.report(1, [wait(1, 2)], { isAll: false }), 'StaleCommand', 'a part is nothing')
  t.equal(setup.report(1, [wait(1, 2)]), '')
  t.equal(setup.report(1, [wait(5, 6)]), '', 'everything anew: the former is void')
  t.equal(setup.report(2, [wait(2, 1)]), '')
  t.equal(setup.report(2, [wait(6, 5)], { isAll: false }), '0: 5>6')
  setup.env.world.nowMs += 2_100
  t.equal(setup.report(2, [wait(6, 5)]), '', 'store 1 is silent, perhaps dead')
  t.equal(setup.report(1, [], { isAll: false }), 'StaleCommand')
  t.end()
})

t.test('a store is the detector as long as it leads the first region', t => {
  const setup = new Setup()
  setup.report(1, [wait(1, 2)])
  setup.detector.onSplit([region(8, ''), region(7, 'm')])
  t.equal(setup.report(2, [wait(2, 1)]), 'NotLeader', 'that is another one after a split')
  setup.detector.onLeading(region(8, ''))
  t.equal(setup.report(2, [wait(2, 1)], { regionId: regionId(8) }), '', 'and it begins with an empty graph')
  setup.detector.onFollowing(regionId(7))
  t.equal(setup.detector.firstRegion, 8)
  setup.detector.onFollowing(regionId(8))
  t.equal(setup.report(1, [], { regionId: regionId(8) }), 'NotLeader')
  t.end()
})

t.test('a store sends one report at a time, and a full one when a response is lost', async t => {
  const env = new TestEnv()
  const said: Requests['ReportWaits'][] = []
  let answer: (result: RpcResult<'ReportWaits'> | undefined) => void = () => {}
  const channel = {
    send: (_name: string, request: Requests['ReportWaits'], _options: object, done: (result: object) => void) => {
      said.push(request)
      answer = result => {
        done(result === undefined ? { answered: false } : { answered: true, result })
      }
    },
  } as unknown as RpcChannel
  const nowhere = {
    firstRegion: undefined,
    report: (): never => {
      throw new Error('it is elsewhere')
    },
  }
  const reports = new WaitReports(env, nowhere, done => {
    done({ regionId: regionId(7), channel })
  })
  const heard: string[] = []
  const begin = (txn: number, waitForTxn: number): Parameters<WaitReports['begin']>[0] => {
    const report = {
      wait: wait(txn, waitForTxn),
      onDeadlock: () => {
        heard.push(`${txn}`)
      },
    }
    reports.begin(report)
    return report
  }
  const [first] = [begin(1, 2), begin(2, 3)]
  await env.advance(0)
  t.match(said, [{ isAll: true, began: [{ txn: 1n }, { txn: 2n }] }])
  begin(3, 4)
  reports.end(first)
  await env.advance(10)
  t.equal(said.length, 1, 'the first report is not answered')
  answer({ ok: true, value: { deadlocks: [{ at: 0, chain: [] }] } })
  t.same(heard, [], 'that one does not wait any more')
  await env.advance(0)
  t.match(said[1], { isAll: false, began: [{ txn: 3n }], ended: [{ txn: 1n }] })
  answer(undefined)
  await env.advance(100)
  t.match(said[2], { isAll: true, ended: { length: 0 } })
  t.same(
    said[2]!.began.map(({ txn }) => txn),
    [2n, 3n],
    'to whoever is the detector now',
  )
  answer({ ok: true, value: { deadlocks: [{ at: 1, chain: [] }] } })
  t.same(heard, ['3'])
  await env.advance(250)
  t.match(
    said[3],
    { isAll: false, began: { length: 0 }, ended: { length: 0 } },
    'it says now and then that it is there',
  )
})

t.test('waits that are over cause no deadlock, even if their ends do not fit in one report', async t => {
  const { env, detector } = new Setup()
  const reports = new WaitReports(env, detector, () => t.fail('this store is the detector'))
  const victims: number[] = []
  const begin = (txn: number, waitForTxn: number): Parameters<WaitReports['begin']>[0] => {
    const report = { wait: wait(txn, waitForTxn), onDeadlock: () => void victims.push(txn) }
    reports.begin(report)
    return report
  }
  // One wait stays, so that the store does not start over with a full report.
  begin(2, 3)
  const waiters = Array.from({ length: 5_000 }, (_, at) => begin(10 + at, 1))
  await env.advance(10)
  for (const waiter of waiters) reports.end(waiter)
  begin(1, 5_009)
  await env.advance(10)
  t.same(victims, [])
  begin(5_009, 1)
  await env.advance(10)
  t.same(victims, [5_009], 'the new wait has reached the detector')
})

t.test('the same start timestamp in another keyspace closes no cycle, and suspends no pushes', async t => {
  const one = Uint8Array.of(0x78, 0, 0, 1, 7)
  const other = Uint8Array.of(0x78, 0, 0, 2, 7)
  const graph = new WaitGraph(key => key === other)
  t.equal(graph.add({ ...wait(1, 2), key: other }, storeId(1)), undefined)
  t.equal(graph.add({ ...wait(2, 1), key: one }, storeId(1)), undefined)
  t.same(graph.add({ ...wait(1, 2), key: one }, storeId(1)), [{ ...wait(2, 1), key: one }])

  const ungranted = new WaitGraph(() => false)
  ungranted.add({ ...wait(1, 2), key: other }, storeId(1))
  t.equal(ungranted.add({ ...wait(2, 1), key: one }, storeId(1))?.length, 1, 'without grants, it may span keyspaces')

  const retries = new CommitRetries(new TestEnv().clock)
  retries.onRefused(ts(1n), ts(5n), other)
  t.same(
    [one, other].map(key => retries.suspendsPush(ts(1n), ts(9n), key)),
    [false, true],
  )
})
