/** What operators change while PD runs: settings, weights of stores, pauses with an end. */
import t from 'tap'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import type { TuningChange } from '../../../src/pd/core/schedule/tuning.js'
import { minute, Model } from '../model-kit.js'

function tune(model: Model, change: TuningChange): void {
  model.pd.leadership.coordinator.change(change, error => {
    if (error !== undefined) throw new Error(JSON.stringify(error))
  })
  model.run(0)
}
const sum = (counts: readonly number[]): number => counts.reduce((all, count) => all + count)

t.test('a setting holds at once, under the next leader, and until it is taken back', async t => {
  const model = new Model(5)
  model.fill(20, () => model.first.slice(0, 3))
  tune(model, { kind: 'configure', settings: { maxReplicas: 5 } })
  t.equal(model.pd.leadership.config.maxReplicas, 5)
  model.pd.changeLeader()
  model.run(2 * minute)
  t.equal(sum(model.replicas), 5 * 20)
  tune(model, { kind: 'configure', settings: { maxReplicas: null } })
  model.run(2 * minute)
  t.equal(sum(model.replicas), 3 * 20)
})

t.test('stores get leaders and replicas by their weights, and then nothing moves', async t => {
  const model = new Model(6, { storeLimit: 600 })
  model.fill(200, () => model.first.slice(0, 3))
  const [leading, light, plain] = model.first
  tune(model, { kind: 'weigh', storeId: leading.storeId, weights: { leader: 2, region: 1 } })
  tune(model, { kind: 'weigh', storeId: light.storeId, weights: { leader: 1, region: 0.5 } })
  const bytes = model.pd.state.encode()
  t.same(ClusterState.decode(bytes).encode(), bytes)
  model.run(5 * minute)
  t.ok(Math.abs(leading.led.size / 2 - plain.led.size) <= 5, `leaders: ${model.leaders.join()}`)
  t.ok(Math.abs(light.regions * 2 - plain.regions) <= 6, `replicas: ${model.replicas.join()}`)
  t.same(model.movesIn(2 * minute), [])
})

t.test('a pause ends by itself, also under the next leader, unless it was made one without an end', async t => {
  const model = new Model(3)
  const names = ['balance-leader', 'balance-region']
  const areOn = (): boolean[] => names.map(name => model.pd.state.scheduling.isOn(name))
  const untilMs = model.pd.leadership.coordinator.wallMs + minute
  for (const name of names) tune(model, { kind: 'pauseUntil', name, untilMs })
  model.steer('pause', 'balance-region')
  model.pd.changeLeader()
  model.run(minute - 2_000)
  t.same(areOn(), [false, false])
  model.run(4_000)
  t.same(areOn(), [true, false])
})
