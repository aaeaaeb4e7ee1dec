/** The commands that read a log of 100,000 files, each in a process with a small heap. */
import { join } from 'node:path'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import { startCluster } from '../../src/server/cluster.js'
import { folder, karst, karstProcess } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { LogMaker } from './log-kit.js'

const files = 100_000
const keys = 30_000
const heapMib = 128

useSteadyClock()
const root = folder(t)
const location = join(root, 'location')
const [source, target] = await Promise.all([
  startCluster({ stores: 1, dataDir: join(root, 'source') }),
  startCluster({ stores: 1, dataDir: join(root, 'target') }),
])
t.teardown(() => Promise.all([source.close(), target.close()]))

await t.test(`${files} log files are restored within ${heapMib} MiB of heap`, async t => {
  const { pd } = source.client()
  const fromTs = await pd.tso(1)
  const log = new LogMaker(location, String(pd.clusterId), fromTs)
  t.match(await karst(['backup', 'create', location, '--pd', source.pdAddresses.join()]), { code: 0 })
  const firstTs = await pd.tso(1)
  for (let at = 1; at <= files; at++) {
    const commitTs = (firstTs + BigInt(at)) as Ts
    const key = encodeBytes(utf8(`x\0\0\0k${at % keys}`))
    await log.flush(1 + (at % 3), [{ key, startTs: firstTs, commitTs, isDelete: false, value: utf8(String(at)) }])
  }
  log.checkpoint((firstTs + BigInt(files)) as Ts)

  const run = (...args: string[]): ReturnType<typeof karstProcess> =>
    karstProcess(['backup', ...args, '--json'], {
      env: { ...process.env, NODE_OPTIONS: `--max-old-space-size=${heapMib}` },
    })
  const restored = await run('restore', location, '--to', 'latest', '--pd', target.pdAddresses.join())
  t.equal(restored.code, 0, restored.err)
  t.match(JSON.parse(restored.out), { logFiles: files, changes: files, keys })
  let stale = 0
  for await (const { value } of target.client().snapshot().scan({ prefix: 'k' }))
    if (Number(String(Buffer.from(value))) <= files - keys) stale++
  t.equal(stale, 0)
  t.match(await run('list', location), { code: 0, out: /restorable/ })
  t.match(await run('verify', location), { code: 0 })
})
