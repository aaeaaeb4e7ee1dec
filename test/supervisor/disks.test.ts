/** A node with a bad disk, on real folders and with a stand-in for PD. test/e2e/node.test.ts runs real stores beside one. */
import { execFileSync } from 'node:child_process'
import files, {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import type { Layout } from '../../src/supervisor/layout.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { Host } from './kit.js'

const both = ['a', 'b']
const problems = (layout: Layout): string[] => layout.disks.flatMap(({ problem }) => problem || [])
const lost = (layout: Layout): number[] => layout.lost.map(store => store.storeId)
const states = (layout: Layout): string => layout.record.stores.map(store => store.state).join(' ')
const recordIn = (dir: string): string => join(dir, 'NODE.json')

function unmount(dir: string): void {
  renameSync(dir, `${dir}.away`)
}
function mount(dir: string): void {
  rmSync(dir, { recursive: true, force: true })
  renameSync(`${dir}.away`, dir)
}
const remove = (name: string) => (dir: string) => {
  rmSync(join(dir, name), { recursive: true })
}
/** Permissions do not stop root, but a folder in a file's place does. */
const obstruct = (name: string) => (dir: string) => {
  remove(name)(dir)
  mkdirSync(join(dir, name))
}
const cut = (bytes: number) => (dir: string) => {
  truncateSync(recordIn(dir), bytes)
}
function leaveMountPoint(dir: string): void {
  unmount(dir)
  mkdirSync(dir)
}

const faults: readonly [string, (dir: string) => void, RegExp, (dir: string) => void][] = [
  ['is missing', unmount, /has no NODE.json: mount its disk/, mount],
  ['is an empty mount point', leaveMountPoint, /has no NODE.json: mount its disk/, mount],
  ['has an empty record', cut(0), /is damaged.*delete the file/, remove('NODE.json')],
  ['has a truncated record', cut(100), /is damaged.*delete the file/, remove('NODE.json')],
  ['has an unreadable record', obstruct('NODE.json'), /cannot be used/, remove('NODE.json')],
  ['takes no writes', obstruct('NODE.lock'), /cannot be used/, remove('NODE.lock')],
]

for (const [name, fail, problem, repair] of faults) {
  t.test(`a disk that ${name} costs only its stores, until it is repaired`, async t => {
    const host = new Host(t)
    let layout = await host.running(both, 2)
    const { stores } = layout.record
    for (const [dir, storeId, isRestart] of [
      [host.path('a'), 101, true],
      [host.path('b'), 102, false],
    ] as const) {
      fail(dir)
      const names = existsSync(dir) && readdirSync(dir)
      if (isRestart) await (layout = await host.open(both)).confirm()
      else await layout.check()
      t.same([lost(layout), problems(layout).length], [[storeId], 1])
      t.match(problems(layout)[0], problem)
      t.match(problems(layout)[0], dir)
      t.same([await layout.resize(3), await layout.resize(1), await layout.resize(2)], [false, false, true])
      t.same(existsSync(dir) && readdirSync(dir), names, 'nothing is created')
      repair(dir)
      await layout.check()
      t.same([lost(layout), problems(layout), layout.record.stores], [[], [], stores])
      t.match(JSON.parse(readFileSync(recordIn(dir), 'utf8')), { stores })
    }
  })
}

/** Blocks the thread that reads a directory's record. @returns the function that ends the hang */
function hang(dir: string): () => void {
  const file = recordIn(dir)
  const text = readFileSync(file)
  rmSync(file)
  execFileSync('mkfifo', [file])
  const pipe = openSync(file, 'r+')
  return () => {
    rmSync(file)
    writeFileSync(file, text)
    writeFileSync(pipe, text)
    closeSync(pipe)
  }
}

t.test('disks that hang do not block the node, even if they outnumber the threads of libuv', async t => {
  const host = new Host(t)
  const dirs = ['a', 'b', 'c', 'd', 'e']
  await host.running(dirs, 5)
  host.diskMsMax = 3_500
  const layout = await host.open(dirs)
  const repairs = dirs.slice(0, 4).map(dir => hang(host.path(dir)))
  await layout.check()
  await layout.check()
  t.match(problems(layout)[0], /disk of .*a has not responded/)
  t.same([lost(layout), layout.hasHungDisk], [[101, 102, 103, 104], true])
  host.stores[0] = { ...host.stores[0]!, state: 'offline' }
  await layout.dropRemoved(layout.lost)
  t.equal(layout.usable.length, 4)
  for (const repair of repairs) repair()
  await waitFor('the disks', patienceMs, () => !layout.hasHungDisk || undefined)
  await layout.check()
  t.same([lost(layout), problems(layout)], [[], []])
  t.equal(layout.usable.length, 5, 'an offline store runs again, because it may hold replicas that PD needs')

  obstruct('NODE.json')(host.path('d'))
  unmount(host.path('e'))
  await layout.check()
  t.match(problems(layout), [/d cannot be used: EISDIR/, /e has no NODE.json/], 'a thread passes on error codes')
})

t.test('a node starts beside a disk that hangs', async t => {
  const host = new Host(t)
  await (await host.running(both, 2)).close()
  const repair = hang(host.path('a'))
  host.diskMsMax = 3_500
  const layout = await host.open(both).finally(repair)
  t.same(lost(layout), [101])
  await waitFor('the disk', patienceMs, () => !layout.hasHungDisk || undefined)
  await layout.check()
  t.same([lost(layout), problems(layout)], [[], []])
})

t.test('a full disk is reported and gets no new store, but its stores may run', async t => {
  const host = new Host(t)
  const layout = await host.running(both, 2)
  const { statfs } = files
  const replace = (by: unknown): void => {
    Object.assign(files, { statfs: by })
  }
  t.teardown(() => {
    replace(statfs)
  })
  replace((path: string, done: (error: null, stats: unknown) => void) => {
    done(null, Object.assign(files.statfsSync(path), path === host.path('a') && { bavail: 0 }))
  })
  await layout.check()
  t.same([lost(layout), problems(layout)], [[], [`the disk of ${host.path('a')} is full`]])
  await layout.resize(3)
  t.same(host.folders(layout), ['a/slot-1', 'b/slot-2', 'b/slot-3'])
  replace(statfs)
  await layout.check()
  t.same(problems(layout), [])
})

t.test('a disk that is left out is reported, and a node without any working disk does not start', async t => {
  const host = new Host(t)
  await host.running(both, 2)
  t.match(problems(await host.open(['a'])), [/the disk that was at .*b is not in any --data-dir/])
  unmount(host.path('b'))
  t.same(host.folders(await host.open(['a', 'moved'])), ['a/slot-1', 'b/slot-2'])
  t.notOk(existsSync(host.path('moved')), 'it may be the new mount point of the missing disk')
  cut(0)(host.path('a'))
  await t.rejects(host.open(both), { code: 'dataDirDamaged' })
  t.notOk(existsSync(host.path('b')))
})

t.test('the newest record wins, also if its disk returns after the node has changed an older one', async t => {
  for (const isRunning of [true, false]) {
    const host = new Host(t)
    const first = await host.running(both, 3)
    const stale = readFileSync(recordIn(host.path('a')))
    await first.resize(2)
    writeFileSync(recordIn(host.path('a')), stale)
    unmount(host.path('b'))
    let layout = await host.open(both)
    await layout.confirm()
    for (const port of [1, 2, 3]) await layout.note({ ...layout.record, statusAddress: `127.0.0.1:${port}` })
    t.equal(states(layout), 'active active active')
    mount(host.path('b'))
    if (isRunning) await layout.check()
    else await (layout = await host.open(both)).confirm()
    t.equal(states(layout), 'active active draining')
    t.match(readFileSync(recordIn(host.path('a')), 'utf8'), 'draining', 'the stale copy is replaced')
  }
})

t.test('a change that was made while a disk was away outlasts its return', async t => {
  const host = new Host(t)
  await host.running(both, 2)
  unmount(host.path('a'))
  await (await host.open(both, { 'server.addr': '127.0.0.1:7000' })).confirm()
  mount(host.path('a'))
  t.has((await host.open(both, {})).record.bases, { 'server.addr': '127.0.0.1:7000' })
})

t.test('a replaced disk is used only after its stores are offline and the operator has confirmed it', async t => {
  const host = new Host(t)
  const layout = await host.running(both, 2)
  leaveMountPoint(host.path('b'))
  await layout.check()
  t.match(problems(layout), [/take the missing stores offline and create the file .*b\/NODE.new/])
  host.stores[1] = { ...host.stores[1]!, state: 'tombstone' }
  await layout.dropRemoved(layout.lost)
  await layout.check()
  const again = await host.open(both)
  await again.confirm()
  t.same([await again.resize(2), readdirSync(host.path('b'))], [false, []], 'it may still be a bare mount point')
  writeFileSync(host.path('b/NODE.new'), '')
  t.equal(await again.resize(2), true)
  t.same([host.folders(again), problems(again)], [['a/slot-1', 'b/slot-3'], []])
  t.notOk(existsSync(host.path('b/NODE.new')))
})

t.test('a start that fails leaves the record as it was', async t => {
  const host = new Host(t)
  const failed = await host.open(both, { 'server.addr': '127.0.0.1:0', 'server.grpc-addr': '127.0.0.1:0' })
  await failed.resize(5)
  mkdirSync(host.path('a/slot-1/raft'))
  await failed.undoStart()
  t.has(await host.open(both, {}), { isNew: true, record: { bases: { 'server.grpc-addr': '' } } })
  const { record } = await host.running(both, 2)
  t.same(
    record.stores.map(store => store.folder),
    ['slot-1', 'slot-2'],
  )
  for (const count of [1, 2, 4]) {
    const layout = await host.open(both, { 'server.addr': '127.0.0.1:0', 'server.grpc-addr': '127.0.0.1:0' })
    await layout.note(layout.record)
    await layout.resize(count)
    await layout.undoStart()
    t.same((await host.open(both, {})).record, record, `--stores ${count}`)
  }
})
