import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { drawDisasterPlan, hasTenants } from '../../src/sim/disaster/plan.js'
import { SimRandom } from '../../src/sim/random.js'
import { runTwice } from '../../src/sim/run.js'
import { isLong, longOnly } from '../long.js'
import { mustPass } from './runs.js'

const seeds = Array.from({ length: 40 }, (_, at) => at + 1).filter(seed => !hasTenants(seed))
const disastersOf = (seed: number): string =>
  drawDisasterPlan(new SimRandom(seed, 'disaster').fork('plan')).disasters.join()

t.test('backups and consumers are right after each kind of disaster', async t => {
  const kinds = ['majority', 'copy', ...(isLong ? ['allStores', 'pd', 'minority', 'outage'] : [])]
  for (const kind of kinds) {
    const seed = seeds.find(one => (isLong ? disastersOf(one).startsWith(kind) : disastersOf(one) === kind))!
    const { faults, operations } = await mustPass(t, 'disaster', seed, false, true)
    t.ok(faults[kind], `seed ${seed} has the disaster ${kind}`)
    t.ok(operations.ok > 0, 'points were restored')
  }
})

t.test('tenants get their own rows and grants on a second site', async t => {
  for (const seed of isLong ? [4, 8, 12, 16, 20, 24] : [4]) {
    const { faults, operations } = await mustPass(t, 'disaster', seed, false, true)
    t.same([faults.site, operations.ok], [1, 1])
  }
})

t.test('a keyspace is restored by commands that are killed, run twice at once, or abandoned', async t => {
  // Where a kill lands depends on the timing, so it runs seeds that draw a restore until each wanted case has occurred.
  const wanted = new Set(['restoreInterrupted', ...longOnly('restoreTwice', 'restoreAbandoned')])
  for (const seed of [88, 56, 159, 76, 223, 72, 44, 100, 104, 108]) {
    for (const fault of Object.keys((await mustPass(t, 'disaster', seed, false, true)).faults)) wanted.delete(fault)
    if (wanted.size === 0) break
  }
  t.strictSame([...wanted], [])
})

t.test(
  'fencing tokens increase after the restore of an earlier state, although the source was ahead of its clock',
  async t => {
    const { faults } = await mustPass(t, 'disaster', 220_132, false, true)
    t.same([faults.pd, faults.site], [1, 1])
  },
)

t.test('a watch advances although its client has cached routes from before a rewind', async t => {
  const { faults } = await mustPass(t, 'disaster', 7_900_431, false, true)
  t.ok(faults.rewindDeclared)
})

t.test('the drill is deterministic', { skip: !isLong }, async t => {
  for (const seed of [11, 12]) {
    const { outcome, otherHash } = await runTwice('disaster', { seed, untilMs: undefined, print: undefined })
    t.same([outcome.failure, otherHash], [undefined, undefined])
  }
})

t.test('the drill catches the injected bugs', { skip: !isLong }, async t => {
  const searchScript = fileURLToPath(new URL('../../../scripts/hunt-plants.mjs', import.meta.url))
  const names = [
    'disaster-recovery-unnoticed',
    'disaster-copy-overwrites-log',
    'disaster-rewind-unnoticed',
    'disaster-names-of-base',
    'disaster-position-unchecked',
    'disaster-token-unchecked',
    'disaster-latest-from-older-log',
  ]
  const { stdout } = spawnSync(process.execPath, [searchScript, '--json', '--seeds', '20', ...names], {
    encoding: 'utf8',
  })
  const results = stdout
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as Readonly<Record<string, string | undefined>>)
  t.equal(results.length, names.length)
  for (const { name, status, cleanRule } of results) t.same([status, cleanRule], ['found', undefined], String(name))
})
