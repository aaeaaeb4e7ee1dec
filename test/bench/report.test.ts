import t from 'tap'
import { pairRounds, ratioOf } from '../../bench/harness/paired.js'
import { failedRuns, remarks, summarize, summaryTable, type Measurement } from '../../bench/harness/report.js'
import { asTable, markdownTable } from '../../bench/harness/section.js'

function one(system: string, round: number, perSecond: number, more: Partial<Measurement> = {}): Measurement {
  return {
    system,
    client: 'TypeScript',
    work: 'put',
    inFlight: 64,
    round,
    operations: perSecond,
    failed: 0,
    seconds: 1,
    perSecond,
    p50: 1,
    p99: 10,
    p999: 20,
    serverCpuUs: 50,
    clientCpuUs: 5,
    firstError: undefined,
    ...more,
  }
}

t.test('each workload, concurrency and system has its medians over the rounds', async t => {
  const [own, ...others] = summarize([
    one('karst', 1, 300, { p99: 4 }),
    one('karst', 2, 100, { p99: 6 }),
    one('karst', 3, 200, { p99: 5 }),
    one('tls', 1, 90),
    one('tls', 2, 110),
    one('tls', 1, 7, { inFlight: 1 }),
    one('tls', 1, 8, { work: 'get' }),
  ])
  t.has(own, { perSecond: 200, perSecondMin: 100, perSecondMax: 300, rounds: 3, p99: 5 })
  t.same(
    others.map(row => row.perSecond),
    [100, 7, 8],
  )
})

t.test('remarks name clients that are the limit, and failures', async t => {
  const runs = [
    one('karst', 1, 100_000, { clientCpuUs: 9, serverCpuUs: 1, failed: 3, firstError: 'Error: no' }),
    one('tls', 1, 1_000),
  ]
  t.strictSame(remarks(summarize(runs), 2), ['put ×64 karst: the client used 90% of a core and may be the limit'])
  t.strictSame(failedRuns(runs), ['put ×64, karst: 3 failed in round 1: Error: no'])
  t.strictSame(remarks(summarize([one('karst', 1, 10_000, { serverCpuUs: 180 })]), 2), [
    'all 2 cores were busy in: put ×64 karst',
  ])
})

t.test('tables carry every row, as text and as Markdown', async t => {
  const rows = summarize([one('karst', 1, 12_345), one('tls', 1, 10_000, { serverCpuUs: NaN })])
  t.match(asTable(summaryTable(rows)), /put +64 +karst +12,345 .* 50 +5\.0 +0/)
  const lines = markdownTable(summaryTable(rows)).split('\n')
  t.equal(lines.length, 4)
  t.ok(lines.every(line => line.split('|').length === lines[0]!.split('|').length))
  t.match(lines[3], /\| – \|/, 'what is not known is a dash')
})

t.test('two versions are compared round by round, so that a slow round affects both', t => {
  const rates = [100, 50, 200, 90, 120]
  const measurements = rates.flatMap((rate, at) => [
    one('karst', at + 1, rate * 1.1, { serverCpuUs: 20, clientCpuUs: 2 }),
    one('before', at + 1, rate, { serverCpuUs: 18, clientCpuUs: 2 }),
  ])
  const [pair] = pairRounds(measurements, 'karst', 'before')
  t.match(pair, { work: 'put', rounds: 5 })
  t.ok(
    Math.abs(pair!.rate.median - 1.1) < 1e-9 &&
      Math.abs(pair!.rate.low - 1.1) < 1e-9 &&
      Math.abs(pair!.rate.high - 1.1) < 1e-9,
  )
  t.ok(Math.abs(pair!.cpu.median - 1.1) < 1e-9)
  t.same(pairRounds([one('karst', 1, 1)], 'karst', 'before'), [], 'nothing to compare with')
  const spread = ratioOf([0.8, 0.9, 1, 1.1, 1.2, 1, 0.95, 1.05])
  t.ok(spread.low < spread.median && spread.median < spread.high && spread.low >= 0.8 && spread.high <= 1.2)
  t.same(spread, ratioOf([0.8, 0.9, 1, 1.1, 1.2, 1, 0.95, 1.05]), 'the same figures, the same interval')
  t.end()
})
