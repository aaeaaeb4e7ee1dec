/** Ingests must not fill level 0 of any replica, because RocksDB then delays all writes of that store. */
import t from 'tap'
import { ingestLimits } from '../../src/store/ingest/limits.js'
import type { PreparedIngest } from '../../src/store/api.js'
import { Importing, rowsOf, type Outcome } from './ingest-kit.js'

const { proposeFilesMax, applyFilesMax } = ingestLimits.level0

/** Stores whose engines report the level-0 files in `files`: first the leader's, then the followers'. */
function withLevel0(...files: number[]) {
  const stores = new Importing({ ingestIdleMs: 600_000 })
  const leader = stores.elect()
  const machines = [leader, ...stores.machines.filter(one => one !== leader)]
  for (const [at, { engine }] of machines.entries()) {
    const stats = engine!.stats.bind(engine)
    engine!.stats = () => ({ ...stats(), level0Files: files[at]! })
  }
  return { stores, machines, files }
}

for (const [name, counts] of Object.entries({
  leader: [proposeFilesMax, 0, 0],
  followers: [0, proposeFilesMax, proposeFilesMax],
}))
  t.test(`an ingest is refused before its time limit while the ${name} cannot take it`, async t => {
    const { stores, files } = withLevel0(...counts)
    t.match(stores.ingest(rowsOf('old', 'a')), {
      error: { kind: 'ServerIsBusy', code: 'IngestHeld', reason: /compaction is behind.*max-background-jobs/ },
    })
    t.equal(stores.metric(1, 'ingests_total'), 0)
    files.fill(0)
    t.ok(stores.ingest(rowsOf('v', 'a')).ok)
  })

t.test('one follower that cannot take it holds only its own replica', async t => {
  const { stores, machines, files } = withLevel0(0, 0, applyFilesMax)
  t.ok(stores.ingest(rowsOf('v', 'a')).ok)
  stores.world.runFor(20_000)
  const rows = (): unknown[] => machines.map(one => stores.row(one, 'a'))
  t.strictSame(rows(), ['v', 'v', undefined])
  files[2]!--
  stores.world.runFor(1_000)
  t.strictSame(rows(), ['v', 'v', 'v'])
})

t.test('ingests that have waited are released only as they fit', async t => {
  const { stores, machines, files } = withLevel0(proposeFilesMax, 0, 0)
  const prepared: Outcome<PreparedIngest>[] = []
  for (const key of 'abcdef') {
    const staged = stores.stage(rowsOf('v', key))
    const context = { ...stores.context(stores.region()), timeoutMs: 60_000 }
    machines[0]!.store!.ingests.prepare(context, staged.ok ? [staged.value] : [], one => prepared.push(one))
  }
  stores.world.runFor(8_000)
  t.equal(prepared.length, 0)
  files[0] = proposeFilesMax - 4
  stores.world.runFor(1_000)
  t.equal(prepared.length, 2)
  t.ok(stores.propose(prepared[0]!).ok)
  stores.world.runFor(1_000)
  t.equal(prepared.length, 3)
})

t.test('a leader does not wait to apply it, because its region would stop', async t => {
  const { stores, machines, files } = withLevel0(0, 0, 0)
  const prepared = stores.prepare(rowsOf('v', 'a'))
  // As after a damaged file, which compaction cannot pass.
  files[0] = 100
  t.ok(stores.propose(prepared).ok)
  t.equal(stores.row(machines[0]!, 'a'), 'v')
})
