import t from 'tap'
import type { Window } from '../../bench/scale-out/measure.js'
import { gainedAt } from '../../bench/scale-out/extras.js'
import { framesSection, type Side } from '../../bench/scale-out/frames.js'
import { sectionOf, verdictOf, type RowResult, type SizeResult } from '../../bench/scale-out/report.js'
import { rows } from '../../bench/scale-out/rows.js'

const costs = {
  p99Ms: 1,
  failed: 0,
  splits: 0,
  storeCpuUs: 1,
  pdCpuUs: 1,
  clientCpuUs: 1,
  requests: 1,
  raftMessages: 1,
  raftFrames: 1,
  syncs: 1,
}

const size = (stores: number, rates: readonly number[], change: Partial<Window> = {}): SizeResult => ({
  stores,
  inFlight: stores,
  spreadSeconds: 20,
  placement: { regions: stores, requests: [] },
  operators: [],
  windows: rates.map(perSecond => ({
    ...costs,
    perSecond,
    storeShares: Array(stores).fill(1),
    idleShare: 0.3,
    ...change,
  })),
})
const gets = (small: SizeResult, large: SizeResult): RowResult => ({
  row: rows.find(row => row.name === 'get')!,
  sizes: [small, large],
})

void t.test('the ratio is the median of the rounds, and counts only if a store was the limit', async t => {
  const [small, large] = [
    [100, 200, 100],
    [350, 720, 100],
  ]
  t.match(verdictOf(gets(size(3, small), size(12, large))), { ratio: 3.5, isValid: true, isMet: true })
  t.match(verdictOf(gets(size(3, [100]), size(12, [330]))), { isValid: true, isMet: false })
  const invalid = { isValid: false, isMet: false }
  t.match(
    verdictOf(gets(size(3, small, { storeShares: [0.89, 0.5, 0.5] }), size(12, large))),
    invalid,
    'no store used its cap',
  )
  t.match(verdictOf(gets(size(3, small), size(12, large, { idleShare: 0.09 }))), invalid, 'the machine was the limit')
  t.match(verdictOf(gets(size(3, [100]), size(12, [450]))), invalid, 'more than the stores can explain')
})

void t.test('a round with a failed operation or a split is marked, and does not count', async t => {
  const [small, large] = [size(3, [100, 100, 100, 100, 100]), size(12, [100, 100, 340, 350, 360])]
  small.windows[0] = { ...small.windows[0]!, failed: 2 }
  large.windows[1] = { ...large.windows[1]!, splits: 1 }
  t.match(verdictOf(gets(small, large)), { ratio: 3.5, invalidRounds: [1, 2], isMet: true })
  const { notes } = sectionOf({ cap: undefined, rows: [gets(small, large)], failed: 2 })
  t.match(notes.join('\n'), /3 stores: round 1 is INVALID: 2 failed .*\n.*12 stores: round 2 is INVALID: .* 1 splits/)
  large.windows[2] = { ...large.windows[2]!, failed: 1 }
  t.match(verdictOf(gets(small, large)), { isValid: false }, 'most rounds must be valid')
})

void t.test('frames compares the valid rounds of two checkouts', async t => {
  const side = (change: Partial<Window>): Side => ({
    name: '',
    regions: 1,
    peers: 2,
    windows: size(24, [1], change).windows,
  })
  const before = side({ raftFrames: 4, storeCpuUs: 3 })
  t.match(framesSection([side({}), before]), { isMet: true, figures: { ratios: { frames: 0.25, cpu: 0.5 } } })
  t.match(framesSection([side({ raftFrames: 5 }), before]), { isMet: false })
  t.match(framesSection([side({ splits: 1 }), before]), { isMet: false, figures: { isValid: false } })
})

void t.test('the notes state each cap, and failed operations', async t => {
  const { notes } = sectionOf({
    cap: { share: 0.1, method: 'signals' },
    rows: [gets(size(3, [100]), size(12, [350]))],
    failed: 2,
    firstError: 'TimeoutError',
    growth: { stores: [3, 4], before: 300, lowest: 250, after: 400, seconds: 30, rates: [] },
  })
  t.match(
    notes.join('\n'),
    /0\.1 of a core .*\(signals\), and 0\.35 for add-node\.\n2 operations FAILED, the first with: TimeoutError/,
  )
})

void t.test('the notes name a measurement during which PD moved regions', async t => {
  const large = { ...size(12, [350]), operators: [{ name: 'moveLeader', by: 'balance-hot-region', seconds: 3 }] }
  const { notes } = sectionOf({ cap: undefined, rows: [gets(size(3, [100]), large)], failed: 0 })
  t.same(
    notes.filter(note => note.includes('operators')),
    ['raw gets, 12 stores: operators that PD started during the measurement: 1.'],
  )
})

t.test('a gain after adding a node counts only if the rate stays above the old one', t => {
  const gain = (...rates: number[]): number | undefined =>
    gainedAt(
      rates.map((rate, seconds) => ({ seconds, rate })),
      100,
      117,
    )
  t.equal(gain(100, 60, 110, 120, 110, 130), 3)
  t.equal(gain(120, 130, 60, 110, 120), 4, 'a swing before the moves')
  t.equal(gain(120, 60, 110), undefined)
  t.end()
})
