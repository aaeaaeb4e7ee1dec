/** Stores and PD members on a file system that another program fills: they name the folder and the cause, and recover. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { connectTo } from '../../src/verify/cluster-access.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, program, serve } from '../cli/kit.js'
import { fillDisk, freeDisk, needsMounts, SmallDisk } from '../small-disk.js'

const anyPort = '127.0.0.1:0'
const pdWords = ['pd', '--client-urls', `http://${anyPort}`, '--peer-urls', `http://${anyPort}`]

/** A server whose data folder is on `disk`. */
function launch(t: Test, disk: SmallDisk, words: readonly string[], env = {}, data = join(disk.path, 'data')) {
  const all = [process.execPath, program, ...words, '--json', '--data-dir', data]
  const child = spawn(...disk.command(...all), { env: { ...process.env, ...env } })
  t.teardown(() => {
    child.kill('SIGKILL')
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', chunk => (output += String(chunk)))
  const closed = once(child, 'close')
  return {
    prints: (pattern: RegExp) => waitFor(String(pattern), patienceMs, () => pattern.exec(output) ?? undefined),
    end: async (signal?: NodeJS.Signals) => {
      if (signal !== undefined) child.kill(signal)
      await closed
      return { code: child.exitCode, output }
    },
  }
}

async function pdAddress(t: Test): Promise<string> {
  const pd = serve(t, [...pdWords, '--json', '--data-dir', join(folder(t), 'pd')])
  return ((await pd.line).addresses as [string])[0]
}

const ready = /"ready":\s*true/
const isFull = (disk: SmallDisk): RegExp => new RegExp(`the disk of ${disk.path}/data is full: ENOSPC`)

t.test('a store', needsMounts, async t => {
  const disk = await SmallDisk.mount(t, 16)
  const address = await pdAddress(t)
  const words = ['store', '--pd', address, '--addr', anyPort, '--status-addr', anyPort]
  // With no reserve, nothing keeps the Raft log from meeting the full disk.
  const start = () => launch(t, disk, [...words, '--set', 'storage.reserve-space=0'])
  const connection = connectTo([address], patienceMs)
  t.teardown(() => {
    connection.close()
  })
  const { raw } = connection.client

  const first = start()
  await first.prints(ready)
  await raw.put('kept', 'value')
  fillDisk(disk.outside, 'bytes')
  await t.rejects(raw.put('large', new Uint8Array(4 << 20), { timeoutMs: 3_000 }))
  t.match(await first.end(), { code: 70, output: /node\.fatal .*noSpace.*\/data\/raft: No space left on device/ })

  fillDisk(disk.outside, 'bytes')
  t.match(await start().end(), { code: 1, output: isFull(disk) }, 'no bytes at the start')
  freeDisk(disk.outside)
  fillDisk(disk.outside, 'inodes')
  t.match(await start().end(), { code: 1, output: isFull(disk) }, 'no inodes at the start')
  freeDisk(disk.outside)
  disk.remount('ro')
  t.match(await start().end(), { code: 1, output: /\/data.*read-only/i }, 'read-only at the start')
  disk.remount('rw')

  const last = launch(t, disk, [...words, '--set', 'storage.reserve-space=1MiB'])
  await last.prints(ready)
  t.equal(new TextDecoder().decode(await raw.get('kept')), 'value')
  fillDisk(disk.outside, 'inodes')
  await last.prints(/store\.disk-full .*run out of inodes/)
  // On a busy machine, a put may time out before the store has responded.
  const refusal = await waitFor('a response of the store', patienceMs, async () => {
    const outcome = await raw.put('new', 'value', { timeoutMs: 1_500 }).then(() => 'written', String)
    return outcome === 'written' || outcome.includes('DiskFull') ? outcome : undefined
  })
  t.match(refusal, /DiskFull.*inodes/)
  freeDisk(disk.outside)
  await raw.put('new', 'value')
  t.match(await last.end('SIGTERM'), { code: 0 })
})

t.test('a PD member', needsMounts, async t => {
  const disk = await SmallDisk.mount(t, 16)
  fillDisk(disk.outside, 'bytes')
  t.match(await launch(t, disk, pdWords).end(), { code: 1, output: isFull(disk) })

  const underSystemd = launch(t, disk, pdWords, { NOTIFY_SOCKET: join(folder(t), 'notify') })
  await underSystemd.prints(/node\.waits-for-space .*the disk of \S+ is full/)
  freeDisk(disk.outside)
  await underSystemd.prints(ready)
})

t.test("a placeholder does not help the Raft log's own volume, so the store waits", needsMounts, async t => {
  const disk = await SmallDisk.mount(t, 16)
  fillDisk(disk.outside, 'bytes')
  const data = folder(t)
  writeFileSync(join(data, 'space_placeholder_file'), 'x')
  symlinkSync(disk.path, join(data, 'raft'))
  const words = ['store', '--pd', await pdAddress(t), '--addr', anyPort, '--status-addr', anyPort]
  const store = launch(t, disk, words, { NOTIFY_SOCKET: join(data, 'notify') }, data)
  t.ok(await store.prints(/node\.waits-for-space .*the disk of \S+\/raft is full/))
})
