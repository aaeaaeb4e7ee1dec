import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { ResponseBudget } from '../../src/gateway/grpc/response-budget.js'

const mib = 1 << 20
const clock = { nowMs: 0 }
const env = { clock: { monotonicMs: () => clock.nowMs }, log: () => {} } as unknown as Env

t.test('one response at a time may exceed the shared memory, and leaves that to the others', t => {
  const budget = new ResponseBudget(env)
  const closed: string[] = []
  const open = (name: string): ReturnType<typeof budget.open> =>
    budget.open({ remote: name }, () => {
      closed.push(name)
    })
  const first = open('first')
  const second = open('second')
  const claim = first.claim()
  t.ok([20, 40, 400].every(size => claim.reach(size * mib)))
  t.equal(budget.heldBytes, 0)
  const own = first.claim()
  const other = second.claim()
  t.same([own.reach(10 * mib), other.reach(400 * mib), other.reach(60 * mib)], [true, false, true])
  for (const each of [own, claim]) each.end()
  first.onSent(400 * mib)
  t.same([other.reach(400 * mib), closed, budget.heldBytes], [false, [], 60 * mib], 'also while it is unread')
  first.onRead(400 * mib)
  t.same([other.reach(400 * mib), budget.heldBytes], [true, 0])
  other.end()
  second.onSent(400 * mib)

  const next = first.claim()
  clock.nowMs += 30_000
  t.same([next.reach(400 * mib), closed], [false, []], 'a slow link has time for it')
  clock.nowMs += 40_000
  t.same([next.reach(400 * mib), closed], [true, ['second']], 'a client that does not read it is disconnected')
  second.onRead(400 * mib)
  next.end()
  t.same([budget.heldBytes, budget.oversized], [0, undefined])
  t.end()
})
