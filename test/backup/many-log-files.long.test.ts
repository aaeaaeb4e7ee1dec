/** The commands that read a log of 100,000 files, each in a process with a small heap. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Ts } from '../../src/common/ids.js'
import { startCluster } from '../../src/server/cluster.js'
import { folder, karst, program } from '../cli/kit.js'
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
  await log.claimBackups()
  const firstTs = await pd.tso(1)
  for (let at = 1; at <= files; at++) {
    const commitTs = (firstTs + BigInt(at)) as Ts
    const key = encodeBytes(utf8(`x\0\0\0k${at % keys}`))
    await log.flush(1 + (at % 3), [{ key, startTs: firstTs, commitTs, isDelete: false, value: utf8(String(at)) }])
  }
  log.checkpoint((firstTs + BigInt(files)) as Ts)

  /** It rejects if the command fails, and has no time limit of its own. */
  const run = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [`--max-old-space-size=${heapMib}`, program, 'backup', ...args]))
      .stdout
  const restored = await run('restore', location, '--to', 'latest', '--json', '--pd', target.pdAddresses.join())
  t.match(JSON.parse(restored), { logFiles: files, changes: files, keys })
  let stale = 0
  for await (const { value } of target.client().snapshot().scan({ prefix: 'k' }))
    if (Number(String(Buffer.from(value))) <= files - keys) stale++
  t.equal(stale, 0)
  t.match(await run('list', location), /restorable/)
  t.match(await run('verify', location), `checked ${2 * files} files`)
})
