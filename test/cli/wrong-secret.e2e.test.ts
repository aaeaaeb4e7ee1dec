import { join } from 'node:path'
import t from 'tap'
import { createClusterSecretFile } from '../../src/security/cluster-secret.js'
import { sleep } from '../../src/verify/waiting.js'
import { folder, karst, serve, type Service } from './kit.js'

const hint = /the cluster secret is wrong.*--cluster-secret-file/

async function logLine(node: Service, event: string): Promise<string | undefined> {
  for (const endMs = performance.now() + 100_000; performance.now() < endMs; await sleep(100)) {
    const line = node.text.err
      .split('\n')
      .slice(0, -1)
      .find(one => one.includes(event))
    if (line !== undefined) return line
  }
  return undefined
}

t.test('a store, a joining PD member and ctl each name a wrong cluster secret', async t => {
  const dir = folder(t)
  const right = join(dir, 'right')
  const wrong = join(dir, 'wrong')
  for (const path of [right, wrong]) createClusterSecretFile(path)
  const anyPort = '127.0.0.1:0'
  const pdFlags = ['--client-urls', `http://${anyPort}`, '--peer-urls', `http://${anyPort}`, '--status-addr', anyPort]
  const pd = serve(t, ['pd', ...pdFlags, '--data-dir', join(dir, 'pd'), '--cluster-secret-file', right, '--json'])
  const [address = ''] = (await pd.line)['addresses'] as string[]
  const secret = ['--cluster-secret-file', wrong]
  const store = serve(t, [
    'store',
    '--addr',
    anyPort,
    '--status-addr',
    anyPort,
    '--pd',
    address,
    '--data-dir',
    join(dir, 's'),
    ...secret,
  ])
  const member = serve(t, [
    'pd',
    '--name',
    'pd-2',
    ...pdFlags,
    '--join',
    `http://${address}`,
    '--data-dir',
    join(dir, 'pd-2'),
    ...secret,
  ])
  const runs = await Promise.all(['tso', 'status'].map(command => karst(['ctl', command, '--pd', address, ...secret])))
  for (const run of runs) t.match(run, { code: 1, err: hint })
  const waiting = await logLine(store, 'store.waits-for-pd')
  t.match(waiting, hint)
  t.notMatch(waiting, /running there/)
  t.match(await logLine(member, 'pd.waits-for-members'), hint)
})
