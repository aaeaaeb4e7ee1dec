import assert from 'node:assert/strict'
import t from 'tap'
import { planPlacement } from '../../src/backup/restore-placement.js'
import { Layout } from '../../src/pd/core/rules/layout.js'
import { bundlesJson, parsePlacement } from '../../src/pd/core/rules/placement-json.js'
import { PlacementState } from '../../src/pd/core/rules/placement-state.js'
import { ruleName } from '../../src/pd/core/rules/rule.js'

function changed(state: PlacementState, changes: readonly object[]): PlacementState {
  if (changes.length === 0) return state
  const parsed = parsePlacement(JSON.stringify(changes))
  const next = parsed.ok ? state.changed(parsed.value) : parsed
  assert(next.ok, JSON.stringify(next))
  return next.value
}

const rulesOf = (state: PlacementState, maxReplicas: number) =>
  state.effective({ maxReplicas, locationLabels: [], isolationLevel: '' })
const rule = (name: string, count: number, more = {}): object => ({
  group_id: name.split('/')[0],
  id: name.split('/')[1],
  start_key: '',
  end_key: '',
  role: 'voter',
  count,
  ...more,
})
const noDefault = { action: 'del', group_id: 'pd', id: 'default' }
const inZone = (zone: string): object => ({ label_constraints: [{ key: 'zone', op: 'in', values: [zone] }] })

/** The rules that apply after a restore from a cluster with `max-replicas` 5 into one with 3, which has three stores in zone a. */
function restored(source: readonly object[], target: readonly object[] = []): string {
  const from = changed(PlacementState.empty, source)
  const stores = [1, 2, 3].map(() => ({ labels: { zone: 'a' } }))
  const plan = (to: PlacementState) =>
    planPlacement(bundlesJson(rulesOf(from, 5), from.groups), bundlesJson(rulesOf(to, 3), to.groups), stores)
  const before = changed(PlacementState.empty, target)
  const after = changed(before, plan(before).changes)
  assert.deepEqual(changed(after, plan(after).changes), after, 'a resumed restore changes nothing more')
  const layout = Layout.of(rulesOf(after, 3), after.groups)
  assert(layout.ok)
  return [
    layout.value
      .at('')
      .rules.map(one => `${ruleName(one)} ${one.count}`)
      .join(', '),
    ...plan(before).warnings,
  ].join('; ')
}

t.test('the target keeps its number of replicas if the backup has only the default rule', async t => {
  t.equal(restored([]), 'pd/default 3')
  t.equal(restored([], [rule('own/all', 2), noDefault]), 'own/all 2')
  t.equal(restored([rule('app/copy', 1, { role: 'learner' })]), 'app/copy 1, pd/default 3')
  t.equal(
    restored([{ group_id: 'tidb', group_index: 40, group_override: true, rules: [rule('tidb/all', 2)] }]),
    'tidb/all 2',
  )
  t.equal(restored([rule('pd/over', 2, { index: 1, override: true })]), 'pd/over 2')
})

t.test('voter rules are restored together', async t => {
  t.match(restored([rule('app/all', 3), noDefault]), /^app\/all 3; .*replaced/)
  t.match(restored([{ group_id: 'pd', rules: [rule('pd/a', 2), rule('pd/b', 1)] }]), /^pd\/a 2, pd\/b 1; .*replaced/)
  t.match(restored([rule('pd/default', 2), rule('pd/more', 1)]), /^pd\/default 2, pd\/more 1; .*replaced/)
  t.match(restored([rule('pd/default', 3, inZone('a'))]), /^pd\/default 3; .*replaced/)
  t.match(
    restored([{ group_id: 'tidb', group_override: true, rules: [rule('tidb/all', 2)] }, noDefault]),
    /^tidb\/all 2; .*replaced/,
  )
  const overriding = { action: 'group', group_id: 'pd', group_index: 9, group_override: true }
  t.equal(restored([rule('pd/default', 3), rule('app/hidden', 1), overriding]), 'pd/default 3')
})

t.test('voter rules that do not fit the target are left out together', async t => {
  t.match(
    restored([rule('app/all', 3, inZone('b')), noDefault]),
    /^pd\/default 3; .*\(app\/all\) were not restored.*too few stores/,
  )
  t.match(restored([rule('app/a', 2), rule('app/b', 2), noDefault]), /^pd\/default 3; .*too few stores/)
  t.match(restored([rule('app/all', 3), noDefault], [rule('own/all', 3), noDefault]), /^own\/all 3; .*rules of its own/)
  t.match(restored([rule('app/all', 3), noDefault], [rule('app/own', 2), noDefault]), /^app\/own 2; .*rules of its own/)
})

t.test('a rule that no store of the target matches is left out, and the others are restored', async t => {
  const learner = rule('app/learner', 1, { role: 'learner' })
  const lost = /^app\/learner 1, pd\/default 3; .*\/b\b.* were not restored/
  t.match(restored([learner, rule('app/b', 1, { role: 'learner', ...inZone('b') })]), lost)
  t.match(restored([learner, rule('pd/b', 3, { index: 1, override: true, ...inZone('b') })]), lost)
  t.match(restored([learner, rule('more/b', 1, inZone('b'))]), lost)
  const rules = [rule('tidb/a', 2, inZone('a')), rule('tidb/b', 1, inZone('b'))]
  t.match(restored([learner, { group_id: 'tidb', group_override: true, rules }]), lost, 'its group has too few voters')
})
