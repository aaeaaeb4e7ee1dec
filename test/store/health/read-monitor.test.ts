import { execFileSync } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import t from 'tap'
import { Cf, wholeValue } from '../../../src/engine/api.js'
import { DiskProbe } from '../../../src/engine/disk-probe.js'
import { openRocksEngine } from '../../../src/engine/rocks-engine.js'
import { ReadMonitor } from '../../../src/store/health/read-monitor.js'

t.test('only a read that stays the oldest counts, however many wait', async t => {
  const monitor = new ReadMonitor({ probeDisk: done => done() })
  const seen = [undefined, 1, 2, 3, 3, 3, 4, undefined, undefined].map(oldestRead => monitor.poll({ oldestRead }))
  t.same(seen, [0, 0, 0, 0, 1_000, 2_000, 0, 0, 0])
})

t.test('the probe finds a hang without any traffic, occupies one thread, and shows the recovery', async t => {
  const probes: (() => void)[] = []
  const monitor = new ReadMonitor({ probeDisk: done => void probes.push(done) })
  const seen = Array.from({ length: 20 }, () => monitor.poll({}))
  t.equal(seen.indexOf(4_000), 8)
  t.equal(probes.length, 1)
  probes[0]!()
  t.equal(monitor.poll({}), 0)
})

t.test("RocksDB's engine names its oldest read, and responds to probes", async t => {
  const engine = openRocksEngine({ path: t.testdir() })
  const read = (): Promise<unknown> =>
    new Promise(resolve => engine.getLater(Cf.Default, Uint8Array.of(1), wholeValue, resolve))
  const first = read()
  const { oldestRead } = engine.stats()
  const second = read()
  t.type(oldestRead, 'number')
  t.equal(engine.stats().oldestRead, oldestRead)
  await Promise.all([first, second])
  t.equal(engine.stats().oldestRead, undefined)
  for (let count = 0; count < 2; count++) await new Promise<void>(resolve => engine.probeDisk(resolve))
  await engine.close()
})

t.test('a probe that hangs does not block the event loop, and one of a missing file ends', async t => {
  const folder = t.testdir()
  const probe = new DiskProbe(folder)
  await probe.read()
  // Opening a pipe blocks until it has a writer.
  execFileSync('mkfifo', [join(folder, 'CURRENT')])
  const reading = probe.read()
  t.equal(await Promise.race([reading, setTimeout(50, 'hangs')]), 'hangs')
  while (!probe.checkStuck()) await setTimeout(5)
  const writer = openSync(join(folder, 'CURRENT'), 'r+')
  await reading
  closeSync(writer)
})

t.test(
  "a probe that waits for libuv's threads, as behind a backup folder that hangs, is no sign of a hang",
  async t => {
    const folder = t.testdir({ db: {} })
    const engine = openRocksEngine({ path: join(folder, 'db') })
    const pipe = join(folder, 'pipe')
    execFileSync('mkfifo', [pipe])
    const blocked = Array.from({ length: Number(process.env['UV_THREADPOOL_SIZE'] ?? 4) }, () => open(pipe))
    const monitor = new ReadMonitor(engine)
    let longestMs = 0
    for (let count = 0; count < 15; count++) {
      longestMs = Math.max(longestMs, monitor.poll({}))
      await setTimeout(2)
    }
    const writer = openSync(pipe, 'r+')
    for (const file of await Promise.all(blocked)) await file.close()
    closeSync(writer)
    await engine.close()
    t.equal(longestMs, 0)
  },
)
