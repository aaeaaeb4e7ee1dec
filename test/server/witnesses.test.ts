/** Which responses end a store's round with its witnesses. */
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { ok } from '../../src/common/result.js'
import { Witnesses } from '../../src/server/reverts/witnesses.js'
import type { CallFailure, CallResult, RpcChannel } from '../../src/transport/api.js'

type Done = (result: CallResult<'ReportSynced'>) => void

/** Three witnesses whose calls the test ends. No time passes. */
class Site {
  readonly witnesses: Witnesses
  readonly calls: Record<string, Done[]> = { a: [], b: [], c: [] }
  isOver = false

  constructor() {
    const env = { clock: { monotonicMs: () => 0 }, setTimer: () => ({ cancel: () => {} }) } as unknown as Env
    const openChannel = (address: string): RpcChannel =>
      ({
        send: (_name: string, _request: unknown, _options: unknown, done: Done) => this.calls[address]!.push(done),
      }) as unknown as RpcChannel
    this.witnesses = new Witnesses({
      env,
      openChannel,
      report: () => ({ incarnation: 1, count: 1 }),
      onResponse: () => {},
    })
    this.witnesses.learnMemberAddresses(Object.keys(this.calls))
    this.witnesses.notify()
  }

  respond(address: string): void {
    for (const done of this.calls[address]!.splice(0))
      done({ answered: true, result: ok({ incarnation: 1, count: 1, stores: [] }) })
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
