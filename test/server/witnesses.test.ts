/** Which responses end a store's round with its witnesses. */
import t from 'tap'
import type { Env, Timer } from '../../src/common/env.js'
import { err, ok } from '../../src/common/result.js'
import { Witnesses } from '../../src/server/reverts/witnesses.js'
import type { CallFailure, CallResult, RpcChannel } from '../../src/transport/api.js'

type Done = (result: CallResult<'ReportSynced'>) => void
type Result = Extract<CallResult<'ReportSynced'>, { answered: true }>['result']

/** Three witnesses whose calls the test ends. No time passes. */
class Site {
  readonly witnesses: Witnesses
  readonly calls: Record<string, Done[]> = { a: [], b: [], c: [], d: [], e: [] }
  readonly timers: (() => void)[] = []
  isOver = false

  constructor() {
    const setTimer = (_ms: number, run: () => void): Timer => {
      this.timers.push(run)
      return { cancel: () => {} }
    }
    const env = { clock: { monotonicMs: () => 0 }, setTimer } as unknown as Env
    const openChannel = (address: string): RpcChannel =>
      ({
        send: (_name: string, _request: unknown, _options: unknown, done: Done) => this.calls[address]!.push(done),
        close: () => {},
      }) as unknown as RpcChannel
    this.witnesses = new Witnesses({
      env,
      openChannel,
      report: () => ({ incarnation: 1, count: 1 }),
      onResponse: () => {},
    })
    this.witnesses.learnMemberAddresses(['a', 'b', 'c'])
    this.witnesses.notify()
  }

  respond(address: string, result: Result = ok({ incarnation: 1, count: 1, stores: [] })): void {
    for (const done of this.calls[address]!.splice(0)) done({ answered: true, result })
  }
  fail(address: string, kind: CallFailure['kind'], sent: boolean): void {
    for (const done of this.calls[address]!.splice(0)) done({ answered: false, failure: { kind, sent, reason: '' } })
  }
  round(): void {
    this.witnesses.round({ graceMs: 0, limitMs: 1_000 }, () => {
      this.isOver = true
    })
  }
}

t.test('a witness that was away does not stand in for one that was present', async t => {
  const site = new Site()
  site.respond('a')
  for (const address of ['b', 'c']) site.fail(address, 'Refused', false)
  site.round()
  site.respond('b')
  t.notOk(site.isOver)
  site.respond('a')
  t.ok(site.isOver)
})

for (const [kind, sent] of [
  ['ConnectionLost', true],
  ['ConnectionLost', false],
  ['Timeout', true],
] as const)
  t.test(`a witness is not away because an old connection failed (${kind}, sent: ${sent})`, async t => {
    const site = new Site()
    site.respond('a')
    for (const address of ['b', 'c']) site.fail(address, kind, sent)
    t.equal(site.calls['b']!.length, 1, 'the report is repeated')
    site.round()
    site.respond('a')
    t.notOk(site.isOver)
    site.respond('b')
    t.ok(site.isOver)
  })

t.test(
  'a member that is starting is asked until it names its stores, and then each of those is waited for',
  async t => {
    const site = new Site()
    site.witnesses.askThrough('a', 1_000, () => {
      site.isOver = true
    })
    site.respond('a', err({ kind: 'ServerIsBusy', reason: 'starting', backoffMs: 1 }))
    t.notOk(site.isOver)
    site.timers.pop()!()
    const stores = ['d', 'e'].map((address, storeId) => ({ storeId: storeId + 1, address }))
    site.respond('a', ok({ incarnation: 1, count: 1, stores }))
    site.respond('d')
    t.notOk(site.isOver)
    site.fail('e', 'Refused', false)
    t.ok(site.isOver)
  },
)

t.test('a member whose request fails is asked three times', async t => {
  const site = new Site()
  site.witnesses.askThrough('d', 1_000, () => {
    site.isOver = true
  })
  for (let failures = 1; failures <= 3; failures++) {
    t.equal(site.calls['d']!.length, 1)
    site.fail('d', 'ConnectionLost', true)
    t.equal(site.isOver, failures === 3)
    if (!site.isOver) site.timers.pop()!()
  }
})
