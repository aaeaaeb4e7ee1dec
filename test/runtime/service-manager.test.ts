/** What a service manager hears of a node, and when it hears nothing. The nodes here are painted; real ones: test/e2e/systemd.test.ts. */
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { logWaitsMs, notify } from '../../src/engine/native.js'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { openServiceManager, ServiceManager } from '../../src/runtime/process/service-manager.js'
import { waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { listenNotify } from './notify-socket.js'

const beatMs = 10
const manyMs = 30_000

/** A manager with a node, a disk and a socket that do as they are told. */
function painted(watchMs: number): {
  manager: ServiceManager
  node: { name: string; isServing: boolean; statusLine: string }
  world: { waitsMs: number; error: number; beats: number }
  heard: string[]
  beats: (count: number) => Promise<void>
} {
  const node = { name: 'n', isServing: false, statusLine: 'reads\nits data' }
  const world = { waitsMs: 0, error: 0, beats: 0 }
  const heard: string[] = []
  const manager = new ServiceManager(
    '/none',
    watchMs,
    {
      notify: (_address, message) => {
        if (world.error === 0) heard.push(message)
        return world.error
      },
      logWaitsMs: () => {
        world.beats++
        return world.waitsMs
      },
    },
    noLog,
  )
  const beats = async (count: number): Promise<void> => {
    const end = world.beats + count
    await waitFor('beats', manyMs, () => world.beats >= end || undefined, 1)
  }
  return { manager, node, world, heard, beats }
}

/** Neither test nor manager keeps the process alive: this does. */
function stayAwake(t: Test): void {
  const timer = setInterval(() => {}, 1_000)
  t.teardown(() => {
    clearInterval(timer)
  })
}

t.test('datagrams reach a socket by its path and by its abstract name; a missing listener is reported', async t => {
  const dir = folder(t)
  for (const address of [join(dir, 'notify'), `@karst-test-${process.pid}`]) {
    const socket = await listenNotify(t, address)
    t.equal(notify(address, 'STATUS=grüße\nREADY=1'), 0)
    await socket.heard(/^STATUS=grüße\nREADY=1$/)
  }
  for (const address of ['', '/', 'relative', join(dir, 'nobody'), '@nobody-here', `/${'x'.repeat(300)}`])
    t.not(notify(address, 'READY=1'), 0, address)
})

t.test('without NOTIFY_SOCKET nothing is sent', async t => {
  t.equal(await openServiceManager(noLog, {}), undefined)
  t.equal(await openServiceManager(noLog, { WATCHDOG_USEC: '1000000' }), undefined)
})

t.test('READY is sent when the node serves, and again later if the socket was full', async t => {
  stayAwake(t)
  const { manager, node, world, heard, beats } = painted(4 * beatMs)
  manager.watch(node)
  t.match(heard[0], /^STATUS=reads its data\nEXTEND_TIMEOUT_USEC=\d+\nWATCHDOG=1$/)
  const started = manager.started()
  await manager.reloading(async () => {})
  await beats(5)
  t.notMatch(heard.join('\n'), /READY|RELOADING/, 'not while it starts, whatever else happens')
  node.statusLine = 'serves'
  await beats(2)
  t.match(heard.at(-1), /^(STATUS=serves\n)?EXTEND/, 'a status that is told before it is true of a ready node')
  world.error = 11
  node.isServing = true
  await started
  await beats(2)
  world.error = 0
  await beats(2)
  t.equal(heard.filter(message => /^READY=1\nSTATUS=serves\nWATCHDOG=1$/.test(message)).length, 1)
  heard.length = 0
  await manager.reloading(async () => {
    await beats(2)
  })
  t.match(heard[0], /^RELOADING=1\nMONOTONIC_USEC=\d+\n/)
  t.match(heard.at(-1), /^READY=1/)
  t.notMatch(heard.join('\n'), /EXTEND/, 'it takes no time that it does not need')
  manager.stopping()
  t.match(heard.at(-1), /^STOPPING=1\nSTATUS=serves\nEXTEND_TIMEOUT_USEC/)
})

t.test('a hung log disk stops the watchdog messages and is reported; they resume when the disk does', async t => {
  stayAwake(t)
  const { manager, node, world, heard, beats } = painted(4 * beatMs)
  Object.assign(node, { isServing: true, statusLine: 'serves' })
  manager.watch(node)
  await manager.started()
  world.waitsMs = 7_000
  await beats(1)
  const before = heard.length
  await beats(10)
  t.notMatch(heard.slice(before).join('\n'), /WATCHDOG/)
  t.match(heard.join('\n'), /STATUS=the disk of the raft log has not responded for 7 s; serves/)
  manager.stopping()
  t.notMatch(heard.at(-1), /EXTEND/, 'nor does a stop get more time')
  world.waitsMs = beatMs - 1
  await beats(2)
  t.match(heard.at(-1), /WATCHDOG=1/)
})

t.test('a log that has nothing to write waits for nothing', async t => {
  const log = openNativeRaftLog({ dir: folder(t), idleMarkMs: 0 })
  await waitFor('the first group', manyMs, () => logWaitsMs() === 0 || undefined)
  await new Promise<void>(resolve => {
    log.append(log.batch(), true, resolve)
  })
  t.equal(logWaitsMs(), 0)
  await log.close()
  t.equal(logWaitsMs(), 0)
})

t.test('a long status is cut, so that systemd takes the READY and WATCHDOG beside it', async t => {
  stayAwake(t)
  for (const text of ['x', '€', 'a😀', 'a\0']) {
    const { manager, node, heard } = painted(4 * beatMs)
    Object.assign(node, { isServing: true, statusLine: text.repeat(5_000) })
    manager.watch(node)
    await manager.started()
    manager.failed(node.statusLine)
    t.match(heard.at(-2), /^READY=1\nSTATUS=.+…\nWATCHDOG=1$/)
    t.same(
      heard.filter(
        message =>
          Buffer.byteLength(message) > 4_096 || Buffer.from(message).toString() !== message || message.includes('\0'),
      ),
      [],
    )
  }
})

t.test('a start that blocks the event loop gets more time while it reads, and none when it hangs', async t => {
  const socket = await listenNotify(t, join(folder(t), 'notify'))
  const module = new URL('../../src/runtime/process/service-manager.js', import.meta.url).href
  // The main thread never reports. It blocks on standard input, and reads whatever the test sends.
  const script = `import(${JSON.stringify(module)}).then(async ({ openServiceManager }) => {
    (await openServiceManager(console.error)).coverRecovery()
    while (require('fs').readSync(0, Buffer.alloc(1 << 20)) > 0);
  })`
  const env = { ...process.env, NOTIFY_SOCKET: socket.address, WATCHDOG_USEC: `${4_000 * beatMs}` }
  const child = spawn(process.execPath, ['-e', script], { env, stdio: ['pipe', 'ignore', 'inherit'] })
  t.teardown(() => child.stdin.end())
  const extended = /^EXTEND_TIMEOUT_USEC=\d+\nWATCHDOG=1$/
  await socket.heard(extended)
  for (let round = 0; round < 3; round++) {
    const from = socket.messages.length
    child.stdin.write(Buffer.alloc(1 << 20))
    await socket.heard(extended, 1, from)
  }
  let before = -1
  await waitFor('silence', manyMs, () => before === (before = socket.messages.length) || undefined, 30 * beatMs)
  t.equal(child.exitCode, null)
})
