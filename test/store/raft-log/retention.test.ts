// Which regions a store gives up, at the border of each rule and for arbitrary inputs.
import t from 'tap'
import { defaultStoreConfig } from '../../../src/store/config.js'
import { budgetOf, regionsToGiveUp, type KeptRegion } from '../../../src/store/raft-log/retention.js'
import { fc } from '../../fast-check.js'

const mib = 1 << 20
const budget = {
  healthyBytes: 8 * mib,
  keptBytes: 40 * mib,
  sparedBytes: 50 * mib,
  hardBytes: 60 * mib,
  indexBytes: 3_200,
}
const usual: KeptRegion = { logBytes: mib, entries: 1, snapshotBytes: mib, lackedBytes: 0, isCatchingUp: false }

function reasons(logMib: number, ...some: readonly Partial<KeptRegion>[]): string {
  const regions = some.map(one => ({ ...usual, ...one }))
  const givenUp = regionsToGiveUp(budget, { bytes: logMib * mib, rotationMs: 0 }, regions)
  return regions.map(region => givenUp.get(region) ?? 'kept').join()
}

await t.test('a snapshot is cheaper above 32 MiB and four times the size', async t => {
  t.equal(reasons(0, { lackedBytes: 32 * mib }, { lackedBytes: 32 * mib + 1 }), 'kept,cheaperSnapshot')
  const large = { snapshotBytes: 10 * mib }
  t.equal(
    reasons(0, { ...large, lackedBytes: 40 * mib }, { ...large, lackedBytes: 40 * mib + 1 }),
    'kept,cheaperSnapshot',
  )
  t.equal(reasons(0, { lackedBytes: 99 * mib, isCatchingUp: true }), 'kept')
})

await t.test('above a budget, the cheapest regions are given up until little of it is used', async t => {
  const sizes = [3, 1, 2].map(size => ({ snapshotBytes: size * mib }))
  const logs = sizes.map(one => ({ ...one, logBytes: 10 * mib }))
  t.equal(reasons(40, ...logs), 'kept,kept,kept')
  t.equal(reasons(41, ...logs), 'kept,disk,disk')
  t.equal(reasons(0, ...sizes.map(one => ({ ...one, entries: 33 }))), 'kept,kept,kept')
  t.equal(reasons(0, ...sizes.map(one => ({ ...one, entries: 34 }))), 'kept,memory,kept')
})

await t.test('above the disk budget, every log that is too long to rewrite is given up', async t => {
  t.equal(reasons(41, { logBytes: 17 * mib, snapshotBytes: 99 * mib }, {}), 'disk,kept')
})

await t.test('a member that responds is spared a little longer, at the cost of no other region', async t => {
  const logs = [{ logBytes: 10 * mib, snapshotBytes: 0, isCatchingUp: true }, { logBytes: 10 * mib }]
  t.equal(reasons(50, ...logs), 'kept,kept')
  t.equal(reasons(51, ...logs), 'disk,kept')
  t.equal(reasons(0, { entries: 125, isCatchingUp: true }), 'kept')
  t.equal(reasons(0, { entries: 126, isCatchingUp: true }), 'memory')
})

await t.test('no settings, disk or logs break an assertion, and what stays fits the budgets', async t => {
  const bytes = fc.tuple(fc.nat(1_024), fc.nat(34)).map(([count, shift]) => count * 2 ** shift)
  const limit = bytes.map(value => value + 1)
  const config = fc.record({
    logGcBytesLimit: limit,
    keptLogBytesMax: limit,
    statedLogBytesMax: limit,
    keptIndexBytesMax: limit,
  })
  const volume = fc.record({
    freeBytes: fc.oneof(bytes, fc.constant(Infinity)),
    stores: fc.integer({ min: 1, max: 64 }),
  })
  const region = fc.record({
    logBytes: limit,
    entries: fc.integer({ min: 1, max: 1e6 }),
    snapshotBytes: bytes,
    lackedBytes: bytes,
  })
  const property = fc.property(config, volume, bytes, fc.array(region), (config, volume, logBytes, some) => {
    const budget = budgetOf({ ...defaultStoreConfig, ...config }, volume, logBytes)
    const regions = some.map(one => ({ ...one, isCatchingUp: false }))
    const givenUp = regionsToGiveUp(budget, { bytes: logBytes, rotationMs: 0 }, regions)
    const left = (of: 'logBytes' | 'entries'): number =>
      regions.reduce((sum, one) => sum + (givenUp.has(one) ? 0 : one[of]), 0)
    return logBytes > budget.keptBytes
      ? left('logBytes') <= budget.keptBytes / 4
      : 32 * left('entries') <= budget.indexBytes
  })
  t.doesNotThrow(() => fc.assert(property))
})
