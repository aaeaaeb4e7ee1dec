/** An administrator's checks read the regions of a large node in slices. */
import t, { type Test } from 'tap'
import { nodeLabel } from '../../../src/meta/nodes.js'
import { RegionTree } from '../../../src/pd/core/regions/region-tree.js'
import { scheduleHandlers } from '../../../src/pd/schedule-requests/schedule-handlers.js'
import { completingMax } from '../../../src/pd/slices.js'
import type { Requests, RpcName } from '../../../src/wire/messages.js'
import { ask } from '../kit.js'
import { command, mib, Model } from '../model-kit.js'

const regions = 9_000

/** The regions are on the nodes a, b and c. PD has them, and its patrol has not begun. */
function modelOf(): Model {
  const model = new Model(0, { tickMs: 1_000, regionScheduleLimit: 0, leaderScheduleLimit: 0 })
  const stores = [...'abcd'].map(name => model.addStore({ [nodeLabel]: name }))
  model.fill(regions, () => stores.slice(0, 3), mib)
  model.run(12_000)
  return model
}

function send<N extends RpcName>(model: Model, name: N, request: Requests[N]) {
  const { leadership } = model.pd
  const handlers = scheduleHandlers(
    handle =>
      (...given) =>
        handle(leadership, ...given),
    () => [],
  )
  return ask(handlers, name, request)
}

/** @returns the most regions that are looked up in one event, until `start`'s result is there */
function mostPerEvent(t: Test, model: Model, start: () => { readonly result: unknown }): number {
  const { byId } = RegionTree.prototype
  let count = 0
  let most = 0
  RegionTree.prototype.byId = function (id) {
    count++
    return byId.call(this, id)
  }
  try {
    const asked = start()
    for (const untilMs = model.time.now + 900; asked.result === undefined; count = 0) {
      most = Math.max(most, count)
      count = 0
      if (!model.time.step(untilMs)) break
      most = Math.max(most, count)
    }
    t.match(asked.result, { ok: true })
    return Math.max(most, count)
  } finally {
    RegionTree.prototype.byId = byId
  }
}

t.test('no event reads all regions of a node', async t => {
  const model = modelOf()
  const id = String(model.stores[0]!.storeId)
  for (const [subject, name, max] of [
    ['node', 'a', 1_024],
    ['store', id, 1_024],
    ['node-stop', 'a', 8_192],
  ] as const) {
    const most = mostPerEvent(t, model, () => send(model, 'Explain', { subject, name }))
    t.ok(most >= max / 2 && most <= max, `${subject}: ${most} regions`)
  }
  const steps = model.pd.leadership.checkTombstone(model.stores[0]!.storeId)
  let step = steps.next()
  let count = 1
  for (; step.done !== true; count++) step = steps.next()
  t.ok(count > regions / 1_024, `the check for a tombstone takes ${count} steps`)
  t.match(step.value, { error: { reason: `holds replicas of ${regions} regions` } })
})

t.test(
  'a maintenance is refused if a store begins to stop during its check, and no other is checked meanwhile',
  async t => {
    const model = modelOf()
    const first = send(model, 'ChangeScheduling', command('begin-maintenance', 'a'))
    t.match(send(model, 'ChangeScheduling', command('begin-maintenance', 'b')).result, {
      error: { kind: 'ServerIsBusy' },
    })
    const other = model.stores[1]!
    other.isStopping = true
    model.pd.leadership.storeHeartbeat(
      other.stats(() => 1),
      0,
    )
    model.run(900)
    t.match(first.result, {
      error: { reason: `and ${regions - 5} more would lose their quorum: store ${other.storeId} is stopping` },
    })
    const next = send(model, 'ChangeScheduling', command('begin-maintenance', 'b'))
    model.run(900)
    t.match(next.result, { ok: true })
  },
)

t.test('the number of running checks is limited, and the end of the leadership fails them', async t => {
  const model = modelOf()
  const all = Array.from({ length: completingMax + 1 }, () => send(model, 'Explain', { subject: 'node', name: 'a' }))
  t.match(all.pop()!.result, { error: { kind: 'ServerIsBusy' } })
  model.pd.changeLeader()
  t.strictSame(new Set(all.map(({ result }) => result?.ok === false && result.error.kind)), new Set(['NotLeader']))
})
