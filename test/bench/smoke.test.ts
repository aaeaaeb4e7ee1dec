// The real thing, small: a cluster of processes, a client, a report. Figures are not judged, only that they are true.
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { firstSuccess } from '../../bench/scenarios/failover.js'
import { hitsAreEnough } from '../../bench/systems/karst-system.js'
import { metric } from '../../bench/harness/figures.js'
import type { Measurement, Summary } from '../../bench/harness/report.js'
import { patientElections } from '../cli/kit.js'
import { rounds } from '../long.js'

const program = fileURLToPath(new URL('../../../bin/karst.mjs', import.meta.url))
const secondsMax = 500
t.setTimeout((secondsMax + 30) * 1_000)

function karst(...args: string[]): Promise<{ code: number; said: string }> {
  return new Promise(resolve => {
    execFile(
      process.execPath,
      [program, ...args],
      { timeout: secondsMax * 1_000, killSignal: 'SIGINT' },
      (error, stdout, stderr) => {
        resolve({ code: error === null ? 0 : typeof error.code === 'number' ? error.code : -1, said: stdout + stderr })
      },
    )
  })
}

t.test('karst bench: the client does what it counts', { timeout: (secondsMax + 20) * 1_000 }, async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-bench-test-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  const size = [
    '--seconds',
    String(rounds(0.2, 1)),
    '--rounds',
    '1',
    '--warm-up',
    '0',
    '--records',
    String(rounds(500, 2_000)),
    '--in-flight',
    '8',
  ]
  const { code, said } = await karst(
    'bench',
    'put',
    'get',
    ...size,
    '--dir',
    join(folder, 'data'),
    '--json',
    join(folder, 'out.json'),
    '--markdown',
    ...patientElections,
  )
  t.equal(code, 0, said)
  const out = JSON.parse(readFileSync(join(folder, 'out.json'), 'utf8')) as {
    command: string
    notes: string[]
    summary: Summary[]
    measurements: Measurement[]
    machine: { cores: number }
  }
  t.strictSame(
    out.summary.map(row => row.work),
    ['put', 'get'],
  )
  for (const row of out.summary) {
    t.ok(row.perSecond > 0 && row.p50 > 0 && row.p50 <= row.p99, `${row.work} ${row.system}`)
    t.equal(row.failed, 0, out.notes.join('\n'))
    t.ok(row.serverCpuUs > 0)
  }
  t.notOk(
    out.notes.some(note => /carry their value/.test(note)),
    out.notes.join('\n'),
  )
  t.match(out.command, /^karst bench put get/)
  t.match(said, /\| put \|/, 'a Markdown section')
  t.same(readdirSync(join(folder, 'data')), [], 'no data is left behind')
})

t.test('PD takes modelled stores', { timeout: secondsMax * 1_000 }, async t => {
  const dir = mkdtempSync(join(tmpdir(), 'karst-bench-'))
  t.teardown(() => {
    rmSync(dir, { recursive: true, force: true })
  })
  t.match(await karst('bench', 'pd', '--regions', String(rounds(1_000, 10_000)), '--seconds', '1', '--dir', dir), {
    code: 0,
    said: /replicas repaired +[1-9].*to scheduling +\d+/s,
  })
})

t.test('karst bench micro times the codecs and the Raft library', async t => {
  const { code, said } = await karst('bench', 'micro', 'wire', 'raft', '--seconds', '0.01', '--dir', t.testdir())
  t.equal(code, 0, said)
  t.match(said, /^wire +decode RawGet request +[\d,]+\.\d+ .*^raft +ReadIndex round +[\d,]+\.\d+ /ms)
})

t.test('the first success counts, however many attempts hang or fail', async t => {
  let attempts = 0
  const ms = await firstSuccess(
    async at => {
      attempts++
      if (at === 0) await new Promise(() => undefined)
      if (at < 5) throw new Error('not yet')
    },
    10,
    5_000,
  )
  t.ok(attempts >= 6)
  t.ok(ms >= 45, `${ms} ms`)
  await t.rejects(
    firstSuccess(() => Promise.reject(new Error('never')), 5, 50),
    /never/,
  )
})

t.test('read-back: claimed puts that never happened are found', async t => {
  t.ok(hitsAreEnough(632, 1_000, 10_000, 10_000), 'n puts on n keys hit 63 %')
  t.notOk(hitsAreEnough(500, 1_000, 10_000, 10_000), 'a fifth of them is missing')
  t.ok(hitsAreEnough(1_000, 1_000, 1_000_000, 1_000))
  t.notOk(hitsAreEnough(0, 1_000, 1_000, 1_000))
})

t.test('the metrics page is parsed', async t => {
  const page =
    'karst_event_loop_delay_seconds{quantile="0.99",node="s"} 0.004\nkarst_event_loop_delay_seconds{quantile="1",node="s"} 0.02\nkarst_rss 7\n'
  t.equal(metric(page, 'karst_event_loop_delay_seconds', 'quantile="1"'), 0.02)
  t.equal(metric(page, 'karst_rss', ''), 7)
  t.equal(metric(page, 'karst_r', ''), undefined)
})
