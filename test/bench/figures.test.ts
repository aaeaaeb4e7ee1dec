import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { packageRoot } from '#package'
import { figures, type Figure } from '../../bench/figures/list.js'
import { blockOf, withBlock, type Setting } from '../../bench/figures/page.js'
import { Results } from '../../bench/figures/results.js'
import { folder } from '../../bench/harness/cli-service.js'
import { figuresOf } from '../../bench/harness/figures.js'
import type { Measurement } from '../../bench/harness/report.js'
import type { RegionCost } from '../../bench/scenarios/region-cost.js'
import { aloneOutcomeOf, outcomeOf } from '../../bench/tikv/table.js'

const setting: Setting = {
  version: '9.0.0',
  commit: 'abc',
  node: '24.1.0',
  rocksdb: '11.0.0',
  cores: 2,
  cpu: 'Some CPU',
  memoryGib: 8,
}
const named = (name: string): Figure => figures.find(figure => figure.name === name)!
const failover = named('failover')
const kills = { outages: { karst: [900, 1_100, 700].map(firstMs => ({ firstMs })) } }
const writes = (json: object) => async (path: string) => writeFileSync(path, JSON.stringify(json))

const measured = (system: string, operations: number): Measurement => ({
  ...figuresOf(Uint32Array.of(1_500, 20_000), { operations, failed: 0, seconds: 1, cpuSeconds: 0 }),
  ...{ system, client: 'Go', work: 'put', inFlight: 64, round: 1 },
  serverCpuUs: 1e6 / operations,
  serverMib: 1_200,
  diskMib: 70,
})

/** A folder with copies of the real pages. */
function cloneOf(t: Test): string {
  const root = folder(t)
  for (const path of ['docs/evaluate', 'docs/images/tikv.svg', 'bench/README.md'])
    cpSync(join(packageRoot, path), join(root, path), { recursive: true })
  return root
}

t.test("a result replaces only the text between its figure's markers", async t => {
  const page = 'a\n<!-- generated: failover -->\nold\n<!-- end -->\nb\n<!-- generated: spread -->\n<!-- end -->\n'
  const block = blockOf(failover, { ...kills, setting, args: failover.args, caveats: ['it cost $& more'] })
  const written = withBlock(page, failover, block)
  t.strictSame(written.split('\n'), [
    'a',
    '<!-- generated: failover -->',
    '```sh',
    'karst bench failover --rounds 9',
    '```',
    '',
    'Measured with karst 9.0.0 on Node 24.1.0 and RocksDB 11.0.0.',
    'The machine has 2 cores (Some CPU) and 8 GiB of memory.',
    '',
    '| System | Median time to the first write, ms | Range, ms |',
    '| --- | ---: | ---: |',
    '| karst | 900 | 700 to 1,100 |',
    '',
    '- it cost $& more.',
    '<!-- end -->',
    'b',
    '<!-- generated: spread -->',
    '<!-- end -->',
    '',
  ])
  t.equal(withBlock(written, failover, block), written)
  t.throws(() => withBlock(page, named('tikv'), block), /benchmarks.md needs the line <!-- generated: tikv -->/)
  t.throws(() => withBlock(page.replace('<!-- end -->', ''), failover, block), /and <!-- end --> after it/)
})

t.test('every figure has its markers in the manual, and makes its table', async t => {
  const idle = [900, 210, 250].map(residentMib => ({ process: '', residentMib, cpuPercent: 1.5 }))
  const outage = { firstMs: 1, allMs: 2_500, regions: 3_300 }
  const cost: RegionCost = { regions: 10_000, idle, idleAfterRestart: idle.slice(0, 2), outage, restartMs: 9_000 }
  const rounds = [measured('karst', 4_000), measured('tikv', 2_000)]
  const alone = { alone: [1, 64].map(inFlight => aloneOutcomeOf('client-go put, TLS', [{ ...rounds[0]!, inFlight }])) }
  const compared = { peer: 'TiKV 8.0.0', subject: 'the subject', outcomes: [outcomeOf('client-go put', rounds)] }
  const onFiles = rounds.map(one => ({ ...one, tableMib: 60, cachedShare: 0.5 }))
  const large = { outcomes: [outcomeOf('client-go scan', onFiles)], remarks: ['It has 109 times its caches'] }
  const aloneRow = '| raw puts, TLS | 1 | 4,000 (4,000–4,000) | 1.50 | 20.0 | 250 | 1,200 |\n<!-- end -->'
  const comparedRow =
    '| raw puts | 64 | 4,000 / 2,000 | 2.00 (2.00–2.00) | 20.0 / 20.0 | 250 / 500 | 0.50 (0.50–0.50) |'
  const cases: Record<string, readonly [object, ...string[]]> = {
    latency: [alone, aloneRow],
    failover: [kills, '| karst | 900 |', '<!-- end -->\n\n## Migration'],
    regions: [cost, 'splits | 250 MiB', 'restart | 210 MiB', '4.5% of a core', '3,300 regions', '| 2.5 s', '| 9.0 s'],
    'tikv-spread': [compared, comparedRow, 'beside TiKV 8.0.0'],
    'tikv-lease': [compared, comparedRow, '--set raftstore.confirm-reads-by=lease --tikv-dir FOLDER'],
    'tikv-large': [large, '| raw scans |', '| 70 / 70 | 60 / 60 | 50% / 50% |', '\n- It has 109 times its caches.\n'],
    tikv: [
      compared,
      comparedRow,
      'get-tls point-select write-only read-write tpcc --vs tikv --rounds 9 --short --tikv-dir FOLDER',
    ],
  }
  for (const figure of figures) {
    const results = new Results(cloneOf(t), setting)
    const [json, ...texts] = cases[figure.name]!
    results.publish(figure, await results.measure(figure, writes(json)))
    const page = readFileSync(join(results.root, figure.page), 'utf8')
    for (const text of texts) t.ok(page.includes(text), `${figure.name}: ${text}`)
    const chart = readFileSync(join(results.root, 'docs/images/tikv.svg'), 'utf8')
    t.equal(chart.includes('the subject'), figure.name === 'tikv')
  }
})

t.test('changed settings go to the page of methods, and not beside the table', async t => {
  const rounds = [measured('karst', 4_000), measured('tikv', 2_000)].map(one => ({ ...one, inFlight: 1 }))
  const remarks = ['Changed settings of karst: `a=1`', 'There was no election']
  const json = { subject: '', outcomes: [outcomeOf('put', rounds)], alone: [aloneOutcomeOf('put', rounds)], remarks }
  for (const figure of ['latency', 'tikv-spread', 'tikv-large', 'tikv', 'tikv-lease'].map(named)) {
    const results = new Results(cloneOf(t), setting)
    results.publish(figure, { ...json, setting, args: [] })
    const read = (path: string): string => readFileSync(join(results.root, path), 'utf8')
    t.match(read('bench/README.md'), `<!-- generated: ${figure.name} settings -->\n- ${remarks[0]}.\n<!-- end -->`)
    t.strictSame(
      remarks.map(text => read(figure.page).includes(text)),
      [false, true],
    )
  }
})

t.test('a result is reused only for the same commit, runtime and command', async t => {
  const root = folder(t)
  const result = await new Results(root, setting).measure(failover, writes(kills))
  t.strictSame(new Results(root, setting).find(failover), result)
  for (const other of [{ commit: 'def' }, { node: '20.0.0' }, { rocksdb: '7.8.3' }])
    t.equal(new Results(root, { ...setting, ...other }).find(failover), undefined)
  t.equal(new Results(root, setting).find({ ...failover, args: ['failover'] }), undefined)
})

t.test('a failed run leaves no result, and an incomplete result changes no page', async t => {
  const results = new Results(cloneOf(t), setting)
  const fails = async (path: string): Promise<void> => {
    await writes(kills)(path)
    throw new Error('interrupted')
  }
  await t.rejects(results.measure(failover, fails), /interrupted/)
  t.equal(results.find(failover), undefined)
  await t.rejects(
    results.measure(failover, async () => {}),
    { code: 'ENOENT' },
    'the draft of the failed run is not taken for the next',
  )
  for (const outages of [{}, { karst: [] }])
    t.throws(() => results.publish(failover, { ...{ outages }, setting, args: [] }), /failover lacks a figure/)
  t.equal(
    readFileSync(join(results.root, failover.page), 'utf8'),
    readFileSync(join(packageRoot, failover.page), 'utf8'),
  )
  t.strictSame(readdirSync(join(results.root, 'docs/evaluate')), readdirSync(join(packageRoot, 'docs/evaluate')))
})
