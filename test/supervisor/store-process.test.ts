/** How a node watches a store's process. A small script stands in for the store. */
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { aliveMs } from '../../src/supervisor/messages.js'
import { restartDelayMs, StoreProcess, type StoreProcessOptions } from '../../src/supervisor/store-process.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'

/** @param onMessage  the script's handler for all messages but `stop` */
function run(t: Test, onMessage: string, more: Partial<StoreProcessOptions> = {}) {
  const failures: string[] = []
  const store = new StoreProcess({
    folder: '/mnt/a',
    log: (_level, _event, fields) => {
      failures.push(String(fields?.['reason']))
    },
    args: ['-e', `process.on('message', ({ kind }) => { if (kind === 'stop') process.exit(); ${onMessage} })`],
    onServing: () => {},
    onFailure: () => {},
    startMessage: () => ({
      kind: 'start',
      nodePid: 0,
      values: {},
      stated: {},
      files: [],
      storeId: 0,
      cores: 1,
      failpoints: [],
    }),
    ...more,
  })
  t.teardown(() => store.stop())
  const watchFor = (ms: number): void => {
    for (let watchedMs = 0; watchedMs < ms; watchedMs += aliveMs) store.watch()
  }
  return { store, failures, watchFor }
}

const until = (what: string, isDone: () => boolean): Promise<true> =>
  waitFor(what, patienceMs, () => isDone() || undefined)
const serve = `process.send({ kind: 'serving', store: {} })`

t.test('a silent store is killed after a minute, and restarted with a backoff', async t => {
  t.same([1, 2, 3, 8, 2_000].map(restartDelayMs), [250, 500, 1_000, 30_000, 30_000])
  const { store, failures, watchFor } = run(t, serve)
  await until('the store', () => store.state === 'serving')
  watchFor(65_000)
  await until('its restart', () => store.restarts === 1 && store.state === 'serving')
  t.same(failures, ['its event loop or the disk of /mnt/a was stuck for 60 s'])
  t.equal(await store.stop(), undefined)
})

t.test('a recovery runs for as long as it reads, and is killed 300 s after its last progress', async t => {
  const read = `require('fs').readSync(require('fs').openSync('/dev/zero'), Buffer.alloc(1 << 20))`
  const path = join(folder(t), 'reads')
  writeFileSync(path, '')
  const { store, failures, watchFor } = run(t, `${read}; require('fs').appendFileSync(${JSON.stringify(path)}, '.')`)
  for (let round = 1; round <= 3; round++) {
    await until('a read', () => statSync(path).size === round)
    watchFor(290_000)
    store.send({ kind: 'reopenLog' })
  }
  await until('a read', () => statSync(path).size === 4)
  t.same([store.restarts, failures], [0, []])
  watchFor(305_000)
  await until('the kill', () => failures.length > 0)
  t.same(failures, ['its event loop or the disk of /mnt/a was stuck for 300 s'])
})

t.test("a crash is reported with its cause and with the node's diagnosis", async t => {
  const lines = [
    'terminate called after throwing an instance',
    '  what():  No space left on device',
    ' 1: 0xb8 node::Abort()',
  ]
  const crash = `require('fs').writeSync(2, ${JSON.stringify(`${lines.join('\n')}\n`)}); process.kill(process.pid, 'SIGKILL')`
  const { failures } = run(t, crash, {
    diagnose: failure => Promise.resolve({ ...failure, message: `the disk is full; ${failure.message}` }),
  })
  await until('the crash', () => failures.length > 0)
  t.equal(failures[0], 'the disk is full; killed by SIGKILL: what():  No space left on device')
})
