// Settings that differ between PD members, or between a store and PD, lose no data and move no healthy replica.
import t from 'tap'
import { recordChanges, retentionMsOf, safestValues } from '../../src/pd/member-settings.js'
import { play } from './cluster-kit.js'

t.test('a member whose file asks for fewer replicas and a shorter GC life time applies neither alone', t => {
  const file = { maxReplicas: 5, gcLifeTimeMs: 3_600_000 }
  return play(t, { members: 3, stores: 1, pd: file }, async c => {
    const applied = (): number[] => {
      const { config } = c.members.get(c.leader)!.leadership!
      return [config.maxReplicas, config.gcLifeTimeMs]
    }
    const restart = async (name: string): Promise<void> => {
      c.kill(name)
      await c.startMember(name)
      await c.sleep(6_000)
    }
    await c.sleep(5_000)
    Object.assign(file, { maxReplicas: 1, gcLifeTimeMs: 60_000 })
    c.kill('pd-3')
    for (const name of ['pd-1', 'pd-2']) await restart(name)
    t.same(applied(), [5, 3_600_000], 'the values of a member that is down still count')
    t.ok(c.logged.has(`${c.leader} pd.settings-differ`), 'and the leader says that its own do not apply')
    await restart('pd-3')
    t.same(applied(), [1, 60_000], 'the lower values apply once every member has them')
  })
})

t.test('a GC life time of 0 is the longest, and the records of removed members are deleted', async t => {
  const config = { maxReplicas: 3, gcLifeTimeMs: 600_000 }
  const other = { memberId: 12, config: { maxReplicas: 5, gcLifeTimeMs: 0 }, memberIds: [1, 12], isLeader: false }
  const settings = recordChanges(other, {}) as Record<string, number>
  t.same(safestValues(config, settings), other.config)
  t.equal(recordChanges(other, settings), undefined)
  const alone = { memberId: 1, config, memberIds: [1] }
  t.equal(recordChanges({ ...alone, isLeader: false }, settings), undefined)
  t.same(Object.values(recordChanges({ ...alone, isLeader: true }, settings)!), [null, null])
})

t.test('the longest life time that an operator has set is the retention', async t => {
  const usual = { maxReplicas: 3, gcLifeTimeMs: 600_000, isGcLifeTimeSet: false }
  const member = { memberId: 2, memberIds: [1, 2], isLeader: false }
  const recordsOf = (config: typeof usual) => recordChanges({ ...member, config }, {}) as Record<string, number>
  const given = recordsOf({ ...usual, isGcLifeTimeSet: true })
  t.equal(retentionMsOf(usual, recordsOf(usual)), 0)
  t.equal(retentionMsOf(usual, given), 600_000)
  t.equal(retentionMsOf(usual, { 'member:2:gcLifeTimeMs': 3_600_000 }), 3_600_000, 'also without its own record')
  t.equal(retentionMsOf(usual, { ...given, gcLifeTimeMs: 1_000 }), 1_000, 'an online value overrides all files')
  t.same(Object.values(recordChanges({ ...member, config: usual }, given)!), [null], 'the key was removed')
})

t.test('a store with the longest heartbeat interval is never down, even with the shortest down time', t =>
  play(t, { members: 1, stores: 1, store: { storeHeartbeatMs: 60_000 }, pd: { maxStoreDownMs: 20_000 } }, async c => {
    const { liveness } = c.members.get('pd-1')!.leadership!
    const { clock } = c.machine('pd-1').node
    const states = new Set<string>()
    for (let second = 0; second < 70; second++) {
      await c.sleep(1_000)
      states.add(liveness.of(c.storeIds.get('store-1')!, clock.monotonicMs()))
    }
    t.same([...states], ['up'])
  }),
)
