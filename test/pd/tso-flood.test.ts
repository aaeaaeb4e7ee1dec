import t from 'tap'
import type { Client } from '../../src/common/flow/quota.js'
import { logicalMax } from '../../src/pd/core/tso.js'
import { certified } from '../clients.js'
import { ask, Group, World } from './kit.js'

function start() {
  const world = new World(1)
  const group = new Group(world, 1)
  group.startAll()
  const leader = group.awaitLeader()
  world.runFor(100)
  const tso = (count: number, from: Client) =>
    ask(leader.node!.server.handlers, 'Tso', { count }, { remote: from.remote, identity: from.identity })
  return { world, tso, wallMs: leader.env.clock.wallMs }
}

t.test('no rate of requests moves the time, or delays smaller requests', async t => {
  for (const [count, perMs] of [
    [logicalMax, 10],
    [10_000, 40],
  ] as const) {
    const { world, tso, wallMs } = start()
    const flood: ReturnType<typeof tso>[] = []
    const leads = new Set<number>()
    for (let ms = 0; ms < 600; ms++) {
      for (let at = 0; at < perMs; at++) flood.push(tso(count, certified('reader', 'read-only', `connection ${at}`)))
      const { result } = tso(100, { remote: 'other' })
      leads.add(result?.ok === true ? result.value.physicalMs - wallMs() : Infinity)
      world.runFor(1)
    }
    t.ok(Math.max(...leads) <= 100, `${Math.max(...leads)} ms ahead`)
    world.runFor(2_500)
    const results = flood.map(({ result }) => result!)
    t.same(new Set(results.map(result => result.ok || result.error.kind)), new Set([true, 'ServerIsBusy']))
    const batches = results.flatMap(result => (result.ok ? [`${result.value.physicalMs}/${result.value.logical}`] : []))
    t.equal(new Set(batches).size, batches.length)
    t.ok(batches.length * count > 500 * logicalMax, 'the flood gets what the clock allows')
  }
})

t.test('clients with equal requests take turns, and a full line keeps nobody else out', async t => {
  const { world, tso } = start()
  const flood = Array.from({ length: 5_000 }, () => tso(logicalMax, certified('reader', 'read-only')))
  t.match(flood.at(-1)!.result, { error: { kind: 'ServerIsBusy', reason: /the certificate "reader"/ } })
  const others = [certified('writer', 'read-write'), certified('ops', 'admin')].map(client => tso(logicalMax, client))
  world.runFor(10)
  t.same(
    others.map(({ result }) => result?.ok),
    [true, true],
  )
})
