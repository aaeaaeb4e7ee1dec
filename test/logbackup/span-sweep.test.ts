// PD merges the stores' reports into the checkpoint in steps of a fixed size.
import t from 'tap'
import { compareBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { allKeys } from '../../src/common/keys/key-range.js'
import { SpanSweep } from '../../src/logbackup/pd/span-sweep.js'
import { coveredTs } from '../../src/logbackup/spans.js'
import type { CheckpointSpan } from '../../src/wire/log-backup-messages.js'
import { fc } from '../fast-check.js'
import { drawKnobs } from '../knobs.js'
import { play } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'

const spanOf = (from: number, to: number, last: number, at: number): CheckpointSpan => ({
  start: utf8(from === 0 ? '' : `${1e6 + from}`),
  end: utf8(to >= last ? '' : `${1e6 + to}`),
  ts: ts(BigInt(at)),
})

function swept(reports: readonly (readonly CheckpointSpan[])[], spansMax: number): { ts: bigint; steps: number } {
  const sweep = new SpanSweep(reports)
  for (let steps = 1; ; steps++) {
    const reached = sweep.step(spansMax)
    if (reached !== undefined) return { ts: reached, steps }
  }
}

t.test('the result is that of one pass, and never higher for reports that are not sorted', async t => {
  const span = fc
    .tuple(fc.nat(4), fc.integer({ min: 1, max: 3 }), fc.integer({ min: 1, max: 9 }))
    .map(([from, length, at]) => spanOf(from, from + length, 5, at))
  let covered = 0
  fc.assert(
    fc.property(fc.array(fc.array(span, { maxLength: 5 }), { maxLength: 4 }), reports => {
      const expected = coveredTs(reports.flat(), allKeys)
      const sorted = reports.map(spans => spans.toSorted((left, right) => compareBytes(left.start, right.start)))
      if (expected > 0n) covered++
      return swept(sorted, 2).ts === expected && swept(reports, 2).ts <= expected
    }),
    { numRuns: 500 },
  )
  t.ok(covered > 50, `${covered} cases cover all keys`)
})

t.test('more spans take more steps, not longer ones', async t => {
  for (const count of [1_000, 10_000]) {
    const reports = [0, 1, 2, 3].map(store =>
      Array.from({ length: count / 4 }, (_, at) => spanOf(4 * at + store, 4 * at + store + 1, count, 7 + store)),
    )
    t.strictSame(swept(reports, 100), { ts: 7n, steps: count / 50 })
  }
})

t.test('a checkpoint that takes several slices advances, and the log has every row up to it', t => {
  const log = new SimLog()
  const knobs = drawKnobs(t, { fixed: { 'logbackup.spans-per-slice': 1 } })
  return play(t, { members: 1, stores: 3, logBackup: log.host, knobs }, async c => {
    await log.start(c)
    await c.client().transact(txn => Promise.resolve(txn.put('k', 'v')))
    await log.catchUp(c)
    t.strictSame(await log.rows(), { k: 'v' })
  })
})
