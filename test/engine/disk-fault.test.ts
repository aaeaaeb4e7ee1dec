// A disk that fails once fails for good: the process ends with 70 at the first error, and never tries again.
import { execFileSync, spawn } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { isLong } from '../long.js'
import { temporaryFolder } from './helpers.js'
import { lastOf } from './log-child.js'
import { buildShim } from '../../bench/harness/fault-io.js'

const child = fileURLToPath(new URL('./log-child.js', import.meta.url))
const exitCode = 70
const folder = temporaryFolder()
t.teardown(folder.remove)
const library = buildShim(folder.path)

interface Ended {
  readonly code: number | null
  readonly durable: number
  readonly errors: string
  readonly trace: readonly string[]
  readonly ms: number
}

function run(dir: string, env: Record<string, string>, count: number, file = ''): Promise<Ended> {
  return new Promise(resolve => {
    const trace = join(dir, 'trace')
    const started = performance.now()
    const preload = [process.env['LD_PRELOAD'], library].filter(Boolean).join(':')
    const running = spawn(process.execPath, [child, dir, 'count', String(count)], {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {
        ...process.env,
        ...env,
        LD_PRELOAD: preload,
        KARST_SHIM_PATH: join(dir, 'log', file),
        KARST_SHIM_TRACE: trace,
      },
    })
    let output = ''
    let errors = ''
    running.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString()
    })
    running.stderr.on('data', (chunk: Buffer) => {
      errors += chunk.toString()
    })
    running.on('close', code => {
      const durable = Math.max(0, ...[...output.matchAll(/^durable (\d+)$/gm)].map(match => Number(match[1])))
      const lines = readFileSync(trace, { encoding: 'utf8', flag: 'a+' }).split('\n').filter(Boolean)
      resolve({ code, durable, errors, trace: lines, ms: performance.now() - started })
    })
  })
}

void t.test('a failed sync ends the process at once and is never retried', async t => {
  // The folder and the log's secret are synced before there is a log.
  for (const nth of [1, 2, 3]) {
    const life = temporaryFolder()
    const ended = await run(life.path, { KARST_SHIM_SYNC_FAIL_NTH: String(nth) }, 20)
    t.equal(ended.code, 1, `sync ${nth}: a log that cannot be opened says so`)
    t.match(ended.errors, /StorageError/)
    t.equal(ended.trace.filter(line => line.startsWith('sync')).length, nth, 'nothing was tried again')
    life.remove()
  }
  for (const nth of isLong ? [4, 5, 6, 12, 33] : [4, 12]) {
    const life = temporaryFolder()
    const ended = await run(life.path, { KARST_SHIM_SYNC_FAIL_NTH: String(nth) }, 2000)
    t.equal(ended.code, exitCode, `sync ${nth}`)
    const syncs = ended.trace.filter(line => line.startsWith('sync'))
    const failed = syncs.findIndex(line => line.endsWith(' -5'))
    t.equal(syncs[failed]?.split(' ')[1], String(nth), 'it was this one')
    // The thread that prepares the next segment may still end a sync that it began earlier.
    t.same(
      syncs.filter(line => Number(line.split(' ')[1]) > nth),
      [],
      'the process was gone before another one began',
    )
    t.match(ended.errors, /^raft-log\.fatal what="(f|spare).*" errno=5 exit=70\n$/, 'one line')
    const log = openNativeRaftLog({ dir: join(life.path, 'log'), segmentBytes: 32 << 10 })
    t.ok(lastOf(log) >= ended.durable, `${ended.durable} were durable, ${lastOf(log)} found`)
    await log.close()
    life.remove()
  }
})

void t.test('data that a failed sync left in the page cache is synced before it is used', async t => {
  for (const nth of isLong ? [4, 6, 9, 12, 33] : [6, 12]) {
    const life = temporaryFolder()
    const dir = join(life.path, 'log')
    const disk = join(life.path, 'disk')
    mkdirSync(disk)
    const failed = await run(life.path, { KARST_SHIM_DISK: disk, KARST_SHIM_SYNC_FAIL_NTH: String(nth) }, 2000)
    t.equal(failed.code, exitCode, `sync ${nth}`)
    // The next life reads what the failed sync dropped, and adds to it. Then the power goes.
    const next = await run(life.path, { KARST_SHIM_DISK: disk }, 5)
    t.equal(next.code, 0)
    rmSync(dir, { recursive: true })
    mkdirSync(dir)
    for (const file of readdirSync(disk)) cpSync(join(disk, file), join(dir, file))
    const log = openNativeRaftLog({ dir, segmentBytes: 32 << 10 })
    const acknowledged = Math.max(failed.durable, next.durable)
    t.ok(lastOf(log) >= acknowledged, `sync ${nth}: ${acknowledged} were acknowledged, ${lastOf(log)} are on disk`)
    await log.close()
    life.remove()
  }
})

void t.test('a full or broken disk under a write ends the process too', async t => {
  for (const [nth, errno] of [
    [1, 28],
    [4, 28],
    [12, 5],
  ] as const) {
    const life = temporaryFolder()
    const ended = await run(
      life.path,
      { KARST_SHIM_WRITE_FAIL_NTH: String(nth), KARST_SHIM_WRITE_ERRNO: String(errno) },
      2000,
      '00000',
    )
    t.equal(ended.code, exitCode, `write ${nth}`)
    t.match(ended.errors, new RegExp(`errno=${errno} exit=70`))
    t.equal(ended.trace.filter(line => line.startsWith('write')).length, 1)
    const log = openNativeRaftLog({ dir: join(life.path, 'log'), segmentBytes: 32 << 10 })
    t.ok(lastOf(log) >= ended.durable)
    await log.close()
    life.remove()
  }
})

void t.test('durable means synced: a slow sync is a slow append', async t => {
  const life = temporaryFolder()
  // 8 in flight, so 80 batches are at least ten groups.
  const ended = await run(life.path, { KARST_SHIM_SYNC_DELAY_MS: '20' }, 80, '00000')
  t.equal(ended.code, 0)
  t.equal(ended.durable, 80)
  const syncs = ended.trace.filter(line => line.startsWith('sync')).length
  t.ok(syncs >= 10 && ended.ms >= syncs * 20, `${syncs} syncs of 20 ms in ${Math.round(ended.ms)} ms`)
  life.remove()
})

void t.test('no rewrite waits for an entry that a slow disk has yet to write', async t => {
  const life = temporaryFolder()
  t.teardown(life.remove)
  const script = fileURLToPath(new URL('./slow-rewrite-child.js', import.meta.url))
  const env = {
    ...process.env,
    LD_PRELOAD: [process.env['LD_PRELOAD'], library].filter(Boolean).join(':'),
    KARST_SHIM_PATH: join(life.path, '00000'),
    KARST_SHIM_SYNC_DELAY_MS: '200',
  }
  t.strictSame(JSON.parse(execFileSync(process.execPath, [script, life.path], { env, encoding: 'utf8' })), {
    waiting: { bytes: 0, syncs: 0 },
    written: { result: { ok: true, value: true }, isMoved: true },
  })
})
