// One seed of the cases with a story of their own, and of the one with all traits. `karst sim cases` runs the table.
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { simulateCase } from '../../src/sim/cases/run.js'
import type { CaseCluster } from '../../src/verify/cases/api.js'
import { CaseDriver } from '../../src/verify/cases/driver.js'
import { Sequence } from '../../src/verify/cases/rounds.js'
import { scripts } from '../../src/verify/cases/scripts.js'
import { caseNames } from '../../src/verify/cases/table.js'

t.test('the cases pass, and a seed replays exactly', async t => {
  t.equal(caseNames.length, 33)
  for (const name of caseNames.filter(one => one in scripts))
    t.equal((await simulateCase(name, 1)).failure, undefined, name)
  t.same(await simulateCase('ConfChangeRemoveLeader', 2), await simulateCase('ConfChangeRemoveLeader', 2))
})

t.test('the case with all traits passes, with splits and restarts', async t => {
  const { failure, logged } = await simulateCase('SplitConfChangeSnapshotUnreliableRecoverConcurrentPartition', 1)
  t.equal(failure, undefined)
  t.ok(logged['region.split']! > 0 && logged['store.recovered']! > 5)
})

t.test('a gap, a duplicate, a wrong order and a row that outlives its delete are noticed', async t => {
  let shown = [0, 1]
  const toArray = async (): Promise<unknown> =>
    shown.map(at => ({ key: utf8(`c/00000${at}`), value: utf8(`c/00000${at}`) }))
  const raw = { put: async () => {}, batchDelete: async () => {}, scan: () => ({ toArray }) }
  const sequence = new Sequence(
    new CaseDriver({ client: { raw }, nowMs: () => 0, valueBytes: 0 } as unknown as CaseCluster),
    'c',
  )
  await sequence.append()
  await sequence.append()
  await t.resolves(sequence.check())
  for (shown of [[1], [0, 1, 1], [1, 0]]) await t.rejects(sequence.check(), /a scan shows/)
  await t.rejects(sequence.clear(), /deleted keys still exist/)
})
