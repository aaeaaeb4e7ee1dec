/** How long a store lets somebody wait for a lock. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import type { Env } from '../../../src/common/env.js'
import { regionId, ts } from '../../../src/common/ids.js'
import type { KeyError, LockInfo } from '../../../src/common/keys/key-error.js'
import { err, ok } from '../../../src/common/result.js'
import { LockRequests } from '../../../src/txn/lock-wait/lock-requests.js'
import { LockWaits } from '../../../src/txn/lock-wait/lock-waits.js'
import type { Report, WaitReports } from '../../../src/txn/lock-wait/wait-reports.js'
import type { Requests } from '../../../src/wire/messages.js'
import { TestEnv } from '../../world.js'

t.test("queues are listed longest first, in grant order, and a wait continues across its client's retries", async t => {
  const env = new TestEnv()
  const waits = new LockWaits(env)
  const wait = (startTs: number, row: string, forMs = 1_000): void => {
    const lock = { key: utf8(row), lockVersion: ts(1n) } as LockInfo
    waits.add({
      regionId: regionId(1),
      startTs: ts(BigInt(startTs)),
      lock,
      untilMs: env.clock.monotonicMs() + forMs,
      resume: () => {},
    })
  }
  const queueLines = (): string[] =>
    waits
      .queues(10, 2)
      .map(
        ({ key, waiting, waiters }) =>
          `${fromUtf8(key)} ${waiting}: ${waiters.map(({ txn, waitedMs }) => `${txn} since ${waitedMs}`).join(', ')}`,
      )
  wait(9, 'cold')
  wait(5, 'hot')
  await env.advance(300)
  wait(4, 'hot')
  wait(6, 'hot')
  t.same(queueLines(), ['hot 3: 4 since 0, 5 since 300', 'cold 1: 9 since 300'])
  t.equal(waits.queues(1, 2).length, 1)
  await env.advance(1_100)
  t.same(queueLines(), [], 'all were told to ask again')
  wait(5, 'hot')
  wait(5, 'cold')
  t.same(queueLines(), ['hot 1: 5 since 1400', 'cold 1: 5 since 0'])
  await env.advance(4_000)
  wait(4, 'hot')
  t.same(queueLines(), ['hot 1: 4 since 0'], 'that is another wait')
  await env.advance(4_000)
})

t.test(
  'those who stay in a queue retry once its lock has stopped changing hands, and the later the more they are',
  async t => {
    for (const [waiters, delayMs] of [
      [4, 21],
      [1_002, 520],
    ] as const) {
      const env = new TestEnv()
      const waits = new LockWaits(env)
      const lock = { key: utf8('hot'), lockVersion: ts(1n) } as LockInfo
      let woken = 0
      for (let at = 0; at < waiters; at++) {
        waits.add({
          regionId: regionId(1),
          startTs: ts(BigInt(2 + at)),
          lock,
          untilMs: env.nowMs + 5_000,
          resume: () => {
            woken++
          },
        })
      }
      waits.next(lock.key)
      await env.advance(15)
      waits.next(lock.key)
      await env.advance(delayMs - 1)
      t.equal(woken, 2, 'one for each release')
      await env.advance(1)
      t.same([woken, waits.count], [waiters, 0])
    }
  },
)

t.test('a request to wait for seven weeks releases its slot within half a minute', t => {
  let nowMs = 0
  const timers: { readonly atMs: number; readonly run: () => void }[] = []
  const env = {
    clock: { monotonicMs: () => nowMs },
    defer: () => {},
    setTimer: (ms: number, run: () => void) => {
      timers.push({ atMs: nowMs + ms, run })
      return { cancel: () => {} }
    },
  } as unknown as Env
  const waits = new LockWaits(env)
  const reports = { begin: () => {}, end: () => {} } as unknown as WaitReports
  const locked = { kind: 'Locked', lock: { key: utf8('row'), lockVersion: ts(1n) } } as KeyError
  const request = {
    context: { regionId: regionId(1) },
    startTs: ts(2n),
    keys: [],
    waitMs: 2 ** 32 - 1,
  } as unknown as Requests['KvPessimisticLock']
  const answers: unknown[] = []
  new LockRequests(env, waits, reports).run(
    request,
    done => {
      done(ok(err([locked])))
    },
    result => {
      answers.push(result)
    },
  )
  t.equal(waits.count, 1)
  while (answers.length === 0 && nowMs < 30_000) {
    const timer = timers.shift()!
    nowMs = timer.atMs
    timer.run()
  }
  t.match(answers, [{ ok: true, value: { ok: false, error: [{ kind: 'Locked' }] } }])
  t.equal(waits.count, 0)
  t.end()
})

t.test("the wait for a transaction's first lock is not reported to the deadlock detector", async t => {
  const env = new TestEnv()
  const reported: bigint[] = []
  const reports = { begin: ({ wait }: Report) => reported.push(wait.txn), end: () => {} } as unknown as WaitReports
  const waits = new LockWaits(env)
  const requests = new LockRequests(env, waits, reports)
  const locked = { kind: 'Locked', lock: { key: utf8('hot'), lockVersion: ts(1n) } } as KeyError
  for (const [startTs, isFirstLock, rows] of [
    [2n, true, ['hot']],
    [3n, false, ['hot']],
    [4n, undefined, ['hot']],
    [5n, true, ['hot', 'other']],
  ] as const) {
    const keys = rows.map(row => ({ key: utf8(row) }))
    const request = { context: { regionId: regionId(1) }, startTs, keys, waitMs: 1_000, isFirstLock }
    requests.run(
      request as unknown as Requests['KvPessimisticLock'],
      done => done(ok(err([locked]))),
      () => {},
    )
  }
  t.same(reported, [3n, 4n, 5n])
  t.equal(waits.count, 4)
  await env.advance(2_000)
})
