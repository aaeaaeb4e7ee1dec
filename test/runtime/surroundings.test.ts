/** A node survives a hung log reader and a full Raft volume, and names the real cause when it cannot start. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  constants,
  cpSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text as textOf } from 'node:stream/consumers'
import t from 'tap'
import { StorageError } from '../../src/common/errors.js'
import { storeId } from '../../src/common/ids.js'
import { startCluster } from '../../src/server/cluster.js'
import { claimFolder } from '../../src/runtime/files/data-folder.js'
import { isCode } from '../../src/runtime/files/files.js'
import { startupErrorOf } from '../../src/runtime/files/folder-errors.js'
import { openStoreOnDisk } from '../../src/datadir/storage.js'
import { NodeMetrics } from '../../src/metrics/metrics.js'
import { logLinesDropped } from '../../src/runtime/process/log-output.js'
import { createLog } from '../../src/runtime/process/logging.js'
import { DiskMonitor } from '../../src/store/health/disk-monitor.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst, karstUntil, program, serve } from '../cli/kit.js'

const mib = 1 << 20
const logTo = (file: string) => createLog({ level: 'info', format: 'text', file })

t.test(
  'a hung reader of standard error does not block: lines are dropped, and counted when it reads again',
  async t => {
    const script = `
    const { createLog } = await import(${JSON.stringify(new URL('../../src/runtime/process/logging.js', import.meta.url))})
    const log = createLog({ level: 'info', format: 'text', file: '' })
    let waits = 0
    Atomics.wait = () => { waits++ }
    for (let line = 0; line < 2000; line++) log('n', 'info', 'event', { line, pad: 'x'.repeat(500) })
    console.log(waits)
    process.stdin.resume()`
    const child = spawn(process.execPath, ['--input-type=module', '-e', script])
    t.teardown(() => {
      child.kill()
    })
    t.equal(String((await once(child.stdout, 'data'))[0]), '0\n')
    let logged = ''
    child.stderr.on('data', chunk => {
      logged += String(chunk)
    })
    const dropped = await waitFor('the count', patienceMs, () => /log\.lines-dropped count=(\d+)\n/.exec(logged)?.[1])
    t.equal(
      logged.match(/^\S+ INFO {2}n event line=\d+ pad=x{500}$/gm)!.length + Number(dropped),
      2_000,
      'every line is whole or counted',
    )
    const onTerminal =
      'import os, subprocess, sys; _, tty = os.openpty(); subprocess.run(sys.argv[1:], stderr=tty, stdin=subprocess.DEVNULL)'
    t.equal(
      await textOf(
        spawn('python3', ['-c', onTerminal, process.execPath, '--input-type=module', '-e', script]).stdout,
      ).then(out => out[0]),
      '0',
      'nor does a terminal that nobody reads',
    )
  },
)

t.test('the same for a log file that is a named pipe or on a full disk', async t => {
  const pipe = join(folder(t), 'log')
  execFileSync('mkfifo', [pipe])
  const log = logTo(pipe)
  const before = logLinesDropped()
  for (let line = 0; line < 1_000; line++) log('n', 'info', 'event', { pad: 'x'.repeat(500) })
  const dropped = logLinesDropped() - before
  t.ok(dropped > 0)
  const reader = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK)
  const buffer = Buffer.alloc(mib)
  t.teardown(() => {
    closeSync(reader)
  })
  await waitFor('the count', patienceMs, () => {
    try {
      return buffer.subarray(0, readSync(reader, buffer)).includes(`count=${dropped}\n`) || undefined
    } catch (error) {
      if (isCode(error, 'EAGAIN')) return undefined
      throw error
    }
  })
  logTo('/dev/full')('n', 'info', 'event', {})
  t.match(
    await new NodeMetrics({}).text(),
    new RegExp(`^karst_log_lines_dropped_total\\S* ${before + dropped + 1}$`, 'm'),
  )
})

t.test("a new data folder may hold the node's own log, and still nothing else", async t => {
  for (const [file, beside] of [
    ['log/x', 'log/older'],
    ['a/b/x.txt', 'a/y'],
    ['out', 'out.1.gz'],
  ] as const) {
    const dir = folder(t)
    logTo(join(dir, file))
    writeFileSync(join(dir, beside), '')
    t.doesNotThrow(() => {
      claimFolder('store', dir).release()
    }, file)
    writeFileSync(join(dir, 'thesis.tex'), '')
    t.throws(() => claimFolder('pd', dir), { message: /contains other files \(thesis\.tex\)/ })
  }
  const dir = folder(t)
  const elsewhere = folder(t)
  symlinkSync(elsewhere, join(dir, 'log'))
  t.throws(() => claimFolder('pd', dir), { message: /other files \(log\)/ })
  logTo(join(dir, 'log/x'))
  t.doesNotThrow(() => {
    claimFolder('pd', dir).release()
  }, 'a link to another volume')
})

t.test('only a lock that is held counts as "in use"', async t => {
  const codeOf = (code: StorageError['code'], message: string): unknown =>
    (startupErrorOf(new StorageError(code, message), '/d') as Error & { code: string }).code
  t.equal(codeOf('corruption', 'Corruption: block checksum mismatch in /d/db/9.sst'), 'dataDirDamaged')
  t.equal(codeOf('noSpace', 'open /block-storage/raft/LOCK: No space left on device'), 'dataDirFull')
  t.equal(codeOf('io', 'IO error: while open a file for lock: /d/db/LOCK: Permission denied'), 'dataDirDamaged')
  const dir = folder(t)
  const sizes = { blockCacheBytes: mib, memtableBytes: mib, backgroundJobs: 2 }
  const listener = createServer().listen(0, '127.0.0.1')
  await once(listener, 'listening')
  t.teardown(() => {
    listener.close()
  })
  const unusedPd = `127.0.0.1:${(listener.address() as AddressInfo).port}`
  const owner = await openStoreOnDisk(dir, sizes, () => {})
  for (const part of ['raft', 'db']) {
    const other = folder(t)
    if (part === 'db') cpSync(join(dir, 'raft'), join(other, 'raft'), { recursive: true })
    writeFileSync(join(other, 'STORE.json'), '{}')
    symlinkSync(join(dir, part), join(other, part))
    const holder = await karst([
      'store',
      '--data-dir',
      other,
      '--addr',
      '127.0.0.1:0',
      '--status-addr',
      '127.0.0.1:0',
      '--pd',
      unusedPd,
    ])
    t.match(holder, { code: 1, err: /is in use by another process/ }, part)
  }
  await owner.close()
})

t.test('damage is reported as damage, without a stack trace, whatever the folder is called', async t => {
  const sound = join(folder(t), 'sound')
  const cluster = await startCluster({ stores: 1, dataDir: sound })
  await cluster.client().raw.put('k', 'v'.repeat(10_000), { retryUndetermined: true })
  await cluster.close()
  const each = (dir: string, suffix: string, change: (path: string) => void): void => {
    const names = readdirSync(dir, { recursive: true, encoding: 'utf8' }).filter(name => name.endsWith(suffix))
    t.ok(names.length > 0, `there is a ${suffix}`)
    for (const name of names) change(join(dir, name))
  }
  const replace =
    (make: (path: string) => void) =>
    (path: string): void => {
      rmSync(path, { recursive: true })
      make(path)
    }
  const cases: readonly (readonly [suffix: string, change: (path: string) => void, message: RegExp])[] = [
    [
      '.sst',
      path => {
        writeFileSync(path, readFileSync(path).fill(0x55, 4, 12))
      },
      /is damaged: .*checksum/,
    ],
    [
      '.sst',
      path => {
        writeFileSync(path, Buffer.alloc(statSync(path).size))
      },
      /is damaged/,
    ],
    [
      'CURRENT',
      path => {
        writeFileSync(path, 'x')
      },
      /is damaged/,
    ],
    [
      'STORE.json',
      replace(path => {
        mkdirSync(path)
      }),
      /cannot be used/,
    ],
    [
      'raft',
      replace(path => {
        symlinkSync(join(path, '../unmounted'), path)
      }),
      /raft cannot be used: .*mounted/,
    ],
    [
      'db',
      replace(path => {
        writeFileSync(path, '')
      }),
      /db cannot be used: it must be a folder/,
    ],
  ]
  for (const [suffix, change, message] of cases) {
    const dataDir = join(folder(t), 'block-storage')
    cpSync(sound, dataDir, { recursive: true })
    each(join(dataDir, readdirSync(dataDir).find(name => name.startsWith('store'))!), suffix, change)
    await t.rejects(
      startCluster({ stores: 1, dataDir }).then(started => started.close()),
      { name: 'StartupError', message },
      suffix,
    )
  }
})

t.test('a Raft volume has its own reserve, which is at most half of the volume', async t => {
  const monitor = new DiskMonitor(storeId(1), 256 * mib)
  const data = { capacityBytes: 1e12, availableBytes: 1e11 }
  const stateAt = (capacity: number, available: number): unknown[] => {
    monitor.update({ ...data, raftLog: { capacityBytes: capacity * mib, availableBytes: available * mib } })
    return [monitor.isFull, monitor.isCritical, monitor.space.availableBytes, monitor.snapshotRefusal(1e10)]
  }
  t.same(stateAt(4_096, 300), [false, false, 1e11, undefined], 'PD and snapshots go by the data volume')
  t.same(stateAt(4_096, 200).slice(0, 3), [true, false, 200 * mib])
  t.same(stateAt(4_096, 50).slice(0, 2), [true, true])
  t.same(stateAt(128, 100).slice(0, 2), [false, false])
})

const hasMounts = spawnSync('unshare', ['-rm', 'true']).status === 0

for (const part of ['raft', 'db']) {
  t.test(
    `with ${part}/ on its own nearly full volume, writes get DiskFull until there is space`,
    { skip: !hasMounts && 'needs user namespaces' },
    async t => {
      const dir = folder(t)
      const pd = serve(t, [
        'pd',
        '--json',
        '--client-urls',
        'http://127.0.0.1:0',
        '--peer-urls',
        'http://127.0.0.1:0',
        '--data-dir',
        join(dir, 'pd'),
        '--log-file',
        join(dir, 'pd/log/x'),
      ])
      const [address] = (await pd.line).addresses as [string]
      const volume = join(dir, 'store', part)
      mkdirSync(volume, { recursive: true })
      const store = spawn(
        'unshare',
        [
          '-rm',
          'sh',
          '-c',
          'mount -t tmpfs -o size=64m none "$0" && exec "$@"',
          volume,
          process.execPath,
          program,
          'store',
          '--json',
          '--pd',
          address,
          '--addr',
          '127.0.0.1:0',
          '--status-addr',
          '127.0.0.1:0',
          '--data-dir',
          join(dir, 'store'),
          '--set',
          'storage.reserve-space=24MiB',
        ],
        { stdio: ['ignore', 'pipe', 'ignore'] },
      )
      t.teardown(() => {
        store.kill('SIGKILL')
      })
      const line = String((await once(store.stdout, 'data'))[0])
      const { statusAddress } = JSON.parse(line) as { statusAddress?: string }
      if (statusAddress === undefined) throw new Error(`the store did not start: ${line}`)
      const ready = (text: RegExp): Promise<true> =>
        waitFor(
          String(text),
          patienceMs,
          async () => text.test(await (await fetch(`http://${statusAddress}/ready?verbose`)).text()) || undefined,
        )
      const put = ['kv', 'put', 'k', 'v', '--pd', address, '--timeout', '1s']
      const filler = `/proc/${store.pid}/root${volume}/filler`
      writeFileSync(filler, Buffer.alloc(48 * mib))
      await ready(/\[-\] disk/)
      t.match(
        (await karstUntil(put, run => /DiskFull|reserve/.test(run.err))).err,
        part === 'raft' ? /Raft log's volume/ : /reserve/,
      )
      rmSync(filler)
      await ready(/\[\+\] disk/)
      t.equal((await karstUntil(put, run => run.code === 0)).code, 0)
    },
  )
}
