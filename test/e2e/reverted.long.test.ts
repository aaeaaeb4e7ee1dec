/** `karst store` and `karst node` on a copy of a folder from the store's last run. */
import { cpSync, rmSync } from 'node:fs'
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { karstProcess } from '../cli/kit.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { NodeCluster } from './node-kit.js'

t.test('both refuse the copy, and start it with --accept-data-loss', async t => {
  const cluster = await NodeCluster.start(t)
  const { raw } = cluster.connection.client
  const [address, statusAddress] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
  const flags = ['--pd', cluster.pdAddress, '--data-dir', 'data', '--addr', address, '--status-addr', statusAddress]
  const data = cluster.path('data')
  const copy = cluster.path('copy')
  const env = { ...process.env, HOME: cluster.home }

  let running = cluster.serve(['store', ...flags])
  await running.line
  for (const command of ['store', 'node']) {
    await raw.put('key', 'old')
    running.signal('SIGSTOP')
    cpSync(data, copy, { recursive: true, filter: path => !path.endsWith('LOCK') })
    running.signal('SIGCONT')
    for (let at = 0; at < 200; at++) await raw.put('key', 'new')
    running.signal('SIGTERM')
    await running.ended
    rmSync(data, { recursive: true })
    cpSync(copy, data, { recursive: true })
    rmSync(copy, { recursive: true })

    t.match(await karstProcess([command, ...flags], { cwd: cluster.home, env }), {
      code: 1,
      err: /store 1 is an earlier copy of itself.*--accept-data-loss.*karst ctl store offline 1/,
    })
    running = cluster.serve([command, ...flags, '--accept-data-loss'])
    await running.line
    t.equal(fromUtf8((await raw.get('key'))!), 'old')
  }
})
