/** What placement rules mean: the semantics of TiKV's PD, case by case. */
import t from 'tap'
import { emptyBytes, toHex } from '../../../src/common/encoding/bytes.js'
import { peerId, storeId } from '../../../src/common/ids.js'
import { defaultPdConfig } from '../../../src/pd/config.js'
import { ClusterState } from '../../../src/pd/core/cluster-state.js'
import { decodeProposal, encodeProposal, type PdCommand } from '../../../src/pd/core/commands.js'
import { keyText } from '../../../src/pd/core/key-text.js'
import { borderRefusal, leaderRefusal, moveRefusal } from '../../../src/pd/core/placement.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import { checkReplicas, emptyContext } from '../../../src/pd/core/replica-checker.js'
import { matches } from '../../../src/pd/core/rules/constraints.js'
import { Layout } from '../../../src/pd/core/rules/layout.js'
import { bundlesJson, parsePlacement } from '../../../src/pd/core/rules/placement-json.js'
import { PlacementState } from '../../../src/pd/core/rules/placement-state.js'
import { ruleName, type LabelConstraint } from '../../../src/pd/core/rules/rule.js'
import type { StoreView, ViewFacts } from '../../../src/pd/core/stores/store-view.js'
import { engineKeyOf, wireKeyOfText } from '../../../src/rawkv/codec.js'
import { peersOf, RegionModel, storeAt, storesOf } from './rules-model.js'
import { region, store } from '../samples.js'

/** A border between two keys of clients, as regions have it. */
const border = (text: string): Uint8Array => engineKeyOf(wireKeyOfText(0, text))
const hex = (text: string): string => toHex(border(text))

function stateOf(...rules: readonly object[]): PlacementState {
  const parsed = parsePlacement(JSON.stringify(rules))
  if (!parsed.ok) throw new Error(parsed.error)
  const state = PlacementState.empty.changed(parsed.value)
  if (!state.ok) throw new Error(JSON.stringify(state.error))
  return state.value
}

function layoutOf(state: PlacementState): Layout {
  const layout = Layout.of(state.effective(defaultPdConfig), state.groups)
  if (!layout.ok) throw new Error(layout.error)
  return layout.value
}

const rule = (id: string, more: object = {}): object => ({ group_id: 'pd', id, role: 'voter', count: 1, ...more })
const inDc = (...values: string[]): object => ({
  label_constraints: [{ key: 'dc', op: 'in', values }],
  location_labels: ['dc'],
})
const at = (id: number, dc: string, more: Partial<ViewFacts> = {}): StoreView => storeAt(id, { dc }, more)

t.test('constraints look at labels; reserved stores are taken only by rules that name the label', async t => {
  const is = (labels: Record<string, string>, key: string, op: LabelConstraint['op'], ...values: string[]): boolean =>
    matches(labels, [{ key, op, values }])
  t.ok(is({ dc: 'a' }, 'dc', 'in', 'a', 'b'))
  t.notOk(is({ dc: 'c' }, 'dc', 'in', 'a', 'b'))
  t.notOk(is({}, 'dc', 'in', 'a'))
  t.ok(is({}, 'dc', 'notIn', 'a'), 'who has no such label is not in it')
  t.notOk(is({ dc: 'a' }, 'dc', 'notIn', 'a'))
  t.ok(is({ disk: 'ssd' }, 'disk', 'exists'))
  t.ok(is({ disk: '' }, 'disk', 'notExists'), 'an empty label is none')
  for (const key of ['engine', 'exclusive', '$dedicated']) {
    t.notOk(matches({ [key]: 'x' }, []), `${key} reserves a store`)
    t.ok(is({ [key]: 'x' }, key, 'in', 'x'))
  }
  t.ok(matches({ 'karst-grpc': 'a:1', __proto__: 'x' } as Record<string, string>, []))
})

t.test('rules hold by key range; groups and rules that override leave out what stands before them', async t => {
  const state = stateOf(
    rule('wide', { index: 1, count: 2 }),
    rule('mine', { index: 2, override: true, start_key: hex('m'), end_key: hex('t') }),
    {
      group_id: 'top',
      group_index: 5,
      group_override: true,
      rules: [{ id: 'x', role: 'voter', count: 5, start_key: hex('s') }],
    },
  )
  const layout = layoutOf(state)
  const held = (key: string): string =>
    layout
      .at(keyText(border(key)))
      .rules.map(ruleName)
      .join(' ')
  t.equal(held('a'), 'pd/default pd/wide')
  t.equal(held('m'), 'pd/mine')
  t.equal(held('rz'), 'pd/mine')
  t.equal(held('s'), 'top/x')
  t.equal(held('z'), 'top/x')
  const m = keyText(border('m'))
  const s = keyText(border('s'))
  t.same(layout.bordersIn('', '', 9), [m, s])
  t.same(layout.bordersIn(m, s, 9), [])
  t.same(layout.bordersIn('', keyText(border('q')), 9), [m])
  t.same(layout.bordersIn('', '', 1), [m])
})

t.test('a region is split where other rules begin, and each part follows its rules', async t => {
  const rules = layoutOf(stateOf(rule('mine', { start_key: hex('m'), override: true })))
  const region = new RegionModel(peersOf('1 2 3'), () => true)
  const step = checkReplicas(
    region.record(),
    storesOf([at(1, 'a'), at(2, 'b'), at(3, 'c')]),
    { ...defaultPdConfig, rules },
    emptyContext,
  )
  t.match(step, { kind: 'splitRegion', keys: [border('m')] })
})

t.test('neighbours with other rules are not merged: they would be cut again', async t => {
  const rules = layoutOf(stateOf(rule('mine', { start_key: hex('m'), override: true })))
  const part = (id: number, start: string, end: string): RegionRecord =>
    RegionRecord.fromRegion(
      {
        ...region({ id }),
        startKey: start === '' ? emptyBytes : border(start),
        endKey: end === '' ? emptyBytes : border(end),
      },
      peerId(3),
    )
  const left = part(1, '', 'f')
  const middle = part(2, 'f', 'm')
  const right = part(3, 'm', '')
  t.equal(borderRefusal(left, middle, { rules }), undefined)
  t.equal(borderRefusal(middle, right, { rules }), 'different placement rules apply to region 3')
  t.equal(borderRefusal(right, middle, { rules }), 'different placement rules apply to region 2')
  t.equal(borderRefusal(middle, right, {}), undefined)
})

/** What the checker does, to the end. */
function play(region: RegionModel, stores: readonly StoreView[], rules: Layout): string[] {
  const steps: string[] = []
  for (let i = 0; i < 40; i++) {
    const next = checkReplicas(region.record(), storesOf(stores), { ...defaultPdConfig, rules }, emptyContext)
    if (next.kind === 'none') return [...steps, `none: ${next.reason}`]
    const before = region.alive
    region.do(next)
    steps.push(region.describe())
    if (region.alive < Math.min(before, 3)) throw new Error(`fewer than three live voters: ${steps.join(' → ')}`)
  }
  throw new Error(steps.join(' → '))
}

t.test('leaders in dc1, one voter each in dc2 and dc3', async t => {
  const rules = layoutOf(
    stateOf(
      { group_id: 'pd', id: 'default', action: 'del' },
      rule('lead', { role: 'leader', ...inDc('dc1') }),
      rule('second', { role: 'follower', ...inDc('dc2') }),
      rule('third', { role: 'follower', ...inDc('dc3') }),
    ),
  )
  const stores = [at(1, 'dc1'), at(2, 'dc2'), at(3, 'dc3'), at(4, 'dc2'), at(5, 'dc3')]
  const region = new RegionModel(peersOf('2 3 1'), () => true)
  t.same(play(region, stores, rules), ['1! 2 3', 'none: all replicas are in place'])
  const colocated = new RegionModel(peersOf('2 4 3'), () => true)
  t.same(play(colocated, stores, rules).at(-1), 'none: all replicas are in place')
  t.match(colocated.describe(), '1! 3 4')
  const record = region.record()
  const config = { ...defaultPdConfig, rules }
  const first = region.peers.find(one => one.storeId === 1)!
  const second = region.peers.find(one => one.storeId === 2)!
  t.match(
    leaderRefusal(record, second, storesOf(stores), config),
    /store 2 should not lead: rule pd\/lead requires the leader at dc in dc1/,
  )
  t.equal(leaderRefusal(record, first, storesOf(stores), config), undefined)
  t.equal(moveRefusal(record, second, stores[3]!, storesOf(stores), config), undefined)
  t.match(
    moveRefusal(record, second, stores[4]!, storesOf(stores), config),
    /store 5 is not allowed by rule pd\/second: dc in dc2/,
  )
})

t.test('all of a region moves to another zone without ever having fewer than three live voters', async t => {
  const rules = layoutOf(
    stateOf({ group_id: 'pd', id: 'default', action: 'del' }, rule('all', { count: 3, ...inDc('z2') })),
  )
  const stores = [1, 2, 3].map(id => at(id, 'z1')).concat([4, 5, 6].map(id => at(id, 'z2')))
  const region = new RegionModel(peersOf('1 2 3'), () => true)
  t.equal(play(region, stores, rules).at(-1), 'none: all replicas are in place')
  t.match(region.describe(), /^4!? 5!? 6!?$/)
})

t.test('permanent learners beside voters; a voter that should be a learner is demoted', async t => {
  const rules = layoutOf(
    stateOf(
      rule('default', { count: 3, ...inDc('a', 'b', 'c') }),
      rule('reports', { role: 'learner', ...inDc('far') }),
    ),
  )
  const stores = [at(1, 'a'), at(2, 'b'), at(3, 'c'), at(4, 'far')]
  const region = new RegionModel(peersOf('1 2 3'), () => true)
  t.same(play(region, stores, rules), ['1! 2 3 4l', 'none: all replicas are in place'])
  const voting = new RegionModel(peersOf('1 2 3 4'), () => true)
  t.same(play(voting, stores, rules), ['1! 2 3 4l', 'none: all replicas are in place'])
})

t.test('voters are isolated, not just replicas: a learner and a voter swap roles', async t => {
  const rules = layoutOf(
    stateOf(rule('default', { count: 3, location_labels: ['dc'] }), rule('reports', { role: 'learner' })),
  )
  const region = new RegionModel(peersOf('1 2 3 4l'), () => true)
  t.same(play(region, [at(1, 'a'), at(2, 'b'), at(3, 'a'), at(4, 'c')], rules), [
    '1! 2 3l 4',
    'none: all replicas are in place',
  ])
})

t.test('the isolation level is kept even at the cost of a replica, and a missing replica has a reason', async t => {
  const rules = layoutOf(stateOf(rule('default', { count: 3, location_labels: ['dc'], isolation_level: 'dc' })))
  const two = [at(1, 'a'), at(2, 'b'), at(3, 'b')]
  t.same(play(new RegionModel(peersOf('1 2'), () => true), two, rules), [
    'none: no healthy store in another dc is without a replica',
  ])
  t.same(
    play(new RegionModel(peersOf('1 2 3'), () => true), [...two, at(4, 'c')], rules).at(-1),
    'none: all replicas are in place',
  )
  const nowhere = layoutOf(stateOf(rule('default', { count: 3, ...inDc('dc9') })))
  t.match(play(new RegionModel(peersOf('1 2 3'), () => true), two, nowhere), [
    'none: the replicas stay: no store has the labels of placement rule pd/default (dc in dc9)',
  ])
})

t.test('the only store of the wanted data centre is emptied: leaders go at once, and do not come back', async t => {
  const rules = layoutOf(
    stateOf(
      rule('lead', { role: 'leader', ...inDc('dc1') }),
      rule('default', { role: 'follower', count: 2, location_labels: ['dc'] }),
    ),
  )
  const draining = at(1, 'dc1', { meta: store(1, { labels: { dc: 'dc1' }, state: 'offline' }) })
  const stores = [draining, at(2, 'dc2'), at(3, 'dc3')]
  const region = new RegionModel(peersOf('1 2 3'), () => true)
  t.same(play(region, stores, rules), ['1 2! 3', 'none: no healthy store with dc in dc1 is without a replica'])
})

t.test("PD's JSON round-trips, and all errors are reported at once with the allowed values", async t => {
  const json = [
    {
      group_id: 'pd',
      group_index: 2,
      group_override: true,
      rules: [
        {
          group_id: 'pd',
          id: 'b',
          start_key: '',
          end_key: '',
          role: 'voter',
          is_witness: false,
          count: 1,
        },
        {
          group_id: 'pd',
          id: 'a',
          index: 3,
          override: true,
          start_key: hex('a').toUpperCase(),
          end_key: hex('k').toUpperCase(),
          role: 'voter',
          is_witness: false,
          count: 2,
          label_constraints: [
            { key: 'dc', op: 'in', values: ['x'] },
            { key: 'disk', op: 'notExists' },
          ],
          location_labels: ['dc', 'host'],
          isolation_level: 'dc',
        },
      ],
    },
  ]
  const state = stateOf(...json)
  t.same(bundlesJson(state.effective(defaultPdConfig), state.groups), json)
  const refusal = (value: unknown): string => {
    const parsed = parsePlacement(typeof value === 'string' ? value : JSON.stringify(value))
    if (!parsed.ok) return parsed.error
    const changed = PlacementState.empty.changed(parsed.value)
    return changed.ok ? 'taken' : JSON.stringify(changed.error)
  }
  t.match(refusal('{'), /invalid JSON/)
  t.match(refusal([]), /the input contains no rule/)
  t.match(refusal(7), /must be an object, not 7/)
  t.match(
    refusal(rule('x', { role: 'boss' })),
    /rule pd\/x: role must be one of voter, leader, follower, learner, not "boss"/,
  )
  t.match(
    refusal(rule('x', { count: 0, start_key: 'xyz', colour: 1 })),
    /unknown field "colour".*it is not hex.*count must be a whole number from 1 to 15, not 0/,
  )
  t.match(refusal(rule('x', { role: 'leader', count: 2 })), /a region has one leader/)
  t.match(
    refusal(rule('x', { label_constraints: [{ key: 'dc', op: 'near' }] })),
    /op must be one of in, notIn, exists, notExists, not "near"/,
  )
  t.match(refusal(rule('x', { label_constraints: [{ key: 'dc', op: 'in' }] })), /in takes at least one of values/)
  t.match(
    refusal(rule('x', { isolation_level: 'dc', location_labels: ['zone'] })),
    /isolation_level must be one of location_labels \(zone\), not dc/,
  )
  t.match(
    refusal({ group_id: 'pd', id: 'default', action: 'del' }),
    /no replica that can lead: at least one rule must have the role voter or leader/,
  )
  t.match(
    refusal([rule('x', { role: 'leader' }), rule('y', { role: 'leader' })]),
    /more than one leader, by pd\/x and pd\/y/,
  )
  t.match(refusal([rule('x', { count: 15 }), rule('y')]), /would have 16 voters; at most 15 are allowed/)
  t.match(
    refusal(Array.from({ length: 70 }, (_, i) => rule(`r${i}`, { role: 'learner' }))),
    /at most 64 may apply to a key/,
  )
})

t.test("rules and labels are in PD's state: the same bytes everywhere, and without any it is as it was", async t => {
  const state = new ClusterState()
  state.apply({ kind: 'allocIds', count: 9 })
  const register = (labels: Record<string, string>): void => {
    state.apply({ kind: 'putStore', store: store(3, { labels }) })
  }
  const labels = (of = state): unknown => of.stores.get(storeId(3))?.labels
  register({ dc: 'a', host: 'h' })
  const before = state.encode()
  const apply = (command: PdCommand): boolean => {
    const { command: again } = decodeProposal(encodeProposal({ incarnation: 1, sequence: 1 }, command))
    return state.apply(again).ok
  }
  t.ok(apply({ kind: 'labelStore', storeId: storeId(3), labels: { dc: 'b', host: '', disk: 'ssd' } }))
  t.same(labels(), { dc: 'b', disk: 'ssd' })
  register({ dc: 'a', host: 'h' })
  t.same(labels(), { dc: 'b', disk: 'ssd' }, 'what people said stands over a restart of the store')
  const changes = parsePlacement(JSON.stringify(rule('x', { count: 2, ...inDc('b') })))
  t.ok(changes.ok && apply({ kind: 'changePlacement', changes: changes.value }))
  const again = ClusterState.decode(state.encode())
  t.same(again.encode(), state.encode())
  t.same(again.placement.effective(defaultPdConfig), state.placement.effective(defaultPdConfig))
  register({ dc: 'c', host: 'h' })
  t.same(labels(), { dc: 'c', disk: 'ssd' }, 'until the store says something else of that label')
  t.ok(apply({ kind: 'labelStore', storeId: storeId(3), labels: { dc: 'a', host: 'h', disk: '' } }))
  register({ dc: 'a', host: 'h' })
  t.ok(apply({ kind: 'changePlacement', changes: [{ kind: 'removeRule', group: 'pd', id: 'x' }] }))
  t.same(state.encode(), before)
})

t.test(
  'a region whose rule has lost its labels keeps its replicas, and is repaired where the other rules allow',
  async t => {
    const dead = { liveness: 'down' } as const
    const settle = (rules: readonly object[], views: readonly StoreView[], peers = '1 2 3'): string => {
      const stores = storesOf(views)
      const config = { ...defaultPdConfig, rules: layoutOf(stateOf(...rules)) }
      const model = new RegionModel(peersOf(peers), one => stores.get(one.storeId)!.standing.isResponsive)
      for (let steps = 0; steps < 20; steps++) {
        const step = checkReplicas(model.record(), stores, config, emptyContext)
        if (step.kind === 'none') return model.describe()
        model.do(step)
      }
      return 'it does not settle'
    }
    const three = (first: string) => [
      { group_id: 'pd', rules: [rule('a', { ...inDc('a'), role: first }), rule('b', inDc('b')), rule('c', inDc('c'))] },
    ]
    const spare = [at(4, 'far'), at(5, 'b')]
    t.equal(settle(three('voter'), [at(1, 'a'), at(2, 'b'), at(3, 'typo'), ...spare]), '1! 2 3', 'a typo moves nothing')
    t.equal(settle(three('leader'), [at(1, 'typo'), at(2, 'b'), at(3, 'c'), ...spare]), '1! 2 3', 'not even the leader')
    t.equal(settle(three('voter'), [at(1, 'a'), at(2, 'b'), at(3, 'typo', dead), ...spare]), '1! 2 5')
    t.equal(settle(three('voter'), [at(1, 'a'), at(2, 'b', dead), at(3, 'typo'), ...spare]), '1! 3 5')
    t.equal(
      settle(three('voter'), [at(1, 'a'), at(2, 'b'), at(3, 'typo', dead), at(4, 'far')]),
      '1! 2 3',
      'no rule allows 4',
    )
    t.equal(settle(three('voter'), [at(1, 'a'), at(2, 'b'), at(3, 'c', dead), ...spare]), '1! 2 3', 'a zone may return')
    const givenUp = at(3, 'c', { ...dead, meta: store(3, { labels: { dc: 'c' }, state: 'offline' }) })
    t.equal(settle(three('voter'), [at(1, 'a'), at(2, 'b'), givenUp, ...spare]), '1! 2 5', 'unless it is given up')

    const oneDead = [at(1, 'a'), at(2, 'a'), at(3, 'a', dead), at(4, 'far'), at(5, 'a')]
    const onSsd = (...more: object[]) =>
      rule('ssd', { count: 3, index: 1, override: true, label_constraints: [{ key: 'disk', op: 'exists' }, ...more] })
    t.equal(settle([onSsd()], oneDead), '1! 2 4', 'the only rule')
    t.equal(
      settle([onSsd(), rule('default', { count: 3, ...inDc('a') })], oneDead),
      '1! 2 5',
      'the rule that it overrides',
    )
    t.equal(settle([onSsd({ key: 'dc', op: 'in', values: ['a'] })], oneDead), '1! 2 5', 'its other constraints')
    const byRack = rule('default', { count: 3, location_labels: ['rack'], isolation_level: 'rack' })
    t.equal(settle([byRack], oneDead), '1! 2 4', 'an isolation level that no store has')
    t.equal(settle([rule('x', { role: 'learner', ...inDc('gone') })], oneDead), '1! 2 4', 'no learner goes elsewhere')
  },
)
