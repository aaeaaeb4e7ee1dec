/** A server that has used an access list does not start without it, because it would accept the withdrawn certificates. */
import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { writeFileDurably } from '../../src/runtime/files/files.js'
import { accessFileName } from '../../src/security/access-list.js'
import { TestAuthority, type CertificateFiles } from '../../src/security/test-authority.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst } from '../cli/kit.js'
import { NodeCluster } from '../e2e/node-kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { http, recordedLog } from './kit.js'

useSteadyClock()

const withdrawal = JSON.stringify({ withdrawn: { app: '2999-01-01T00:00:00Z' } })
const refusal = /karst-access\.json is missing.*Put it back.*write \{\} into it/
const until = (what: string, test: () => boolean | Promise<boolean>): Promise<unknown> =>
  waitFor(what, patienceMs, async () => (await test()) || undefined)

async function site(
  t: Test,
): Promise<{ home: string; path: string; node: CertificateFiles; app: CertificateFiles; flags: string[] }> {
  const home = folder(t)
  const ca = await new TestAuthority(join(home, 'tls')).create()
  const node = await ca.issue('node')
  const app = await ca.issue('app')
  const flags = ['--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
  flags.push('--set', 'security.admin-cn=app')
  return { home, path: join(ca.folder, accessFileName), node, app, flags }
}

for (const when of ['at its start', 'while it ran'])
  t.test(`a store or PD member that has read the list ${when} needs it`, async t => {
    const { home, path, node, app, flags } = await site(t)
    const [dataDir, { log, of }] = [join(home, 'data'), recordedLog()]
    if (when === 'at its start') writeFileDurably(path, withdrawal)
    const cluster = await startCluster({ tls: node, stores: 1, dataDir, log })
    t.teardown(() => cluster.close())
    if (when === 'while it ran') {
      await cluster.stopStore(0)
      await t.resolves(cluster.startStore(0), 'a store that has never had a list needs none')
      writeFileDurably(path, withdrawal)
      await until('the reload', () => of('security.access-reloaded').length === 2)
    }
    await cluster.killStore(0)
    await cluster.stopPd(0)
    rmSync(path)
    await t.rejects(cluster.startPd(0), { code: 'config', message: refusal })
    await t.rejects(cluster.startStore(0), { code: 'config', message: refusal })
    const [program, check] = when === 'at its start' ? ['pd', '--config-check'] : ['store', '--start-check']
    const args = [program, ...flags, '--data-dir', join(dataDir, `${program}-1`), check]
    t.match(await karst(args), { code: 2, err: refusal })

    writeFileDurably(path, '{}')
    await cluster.startPd(0)
    await cluster.startStore(0)
    t.equal((await http(app, cluster.stores[0]!.statusAddress, '/status')).status, 200, 'accepted on purpose')
  })

t.test('a folder that cannot record the list is reported, and tried again', async t => {
  const { home, path, node, app } = await site(t)
  const [dataDir, { log, of }] = [join(home, 'data'), recordedLog()]
  const cluster = await startCluster({ tls: node, stores: 0, dataDir, log })
  t.teardown(() => cluster.close())
  const obstacle = join(dataDir, 'pd-1/ACCESS-LIST.new')
  mkdirSync(join(obstacle, 'inner'), { recursive: true })
  writeFileDurably(path, withdrawal)
  await until('the report', () => of('security.reload-failed').length > 0)
  t.match(of('security.reload-failed'), [{ reason: /cannot be recorded/ }])
  t.equal((await http(app, cluster.pdAddresses[0]!, '/status')).status, 401, 'the list applies')
  rmSync(obstacle, { recursive: true })
  await until('the record', () => readdirSync(join(dataDir, 'pd-1')).includes('ACCESS-LIST'))
})

t.test('karst node needs the list for a new store, and for its own start', async t => {
  const { path, node, flags } = await site(t)
  writeFileDurably(path, withdrawal)
  const cluster = await NodeCluster.start(t, flags)
  const config = cluster.path('node.toml')
  writeFileDurably(config, 'node.stores = 1\n')
  const args = ['--data-dir', 'node', '--config', config, '--addr', '127.0.0.1:0', ...flags]
  const running = await cluster.node([...args, '--status-addr', '127.0.0.1:0'])
  rmSync(path)
  writeFileDurably(config, 'node.stores = 2\n')
  running.signal('SIGHUP')
  const stores = async (): Promise<{ state: string; detail: string }[]> =>
    (JSON.parse((await http(node, running.statusAddress, '/status')).body) as { stores: [] }).stores
  await until('the second store', async () => {
    const [, second] = await stores()
    return second !== undefined && (second.state === 'serving' || second.detail !== '')
  })
  t.match(await stores(), [{ state: 'serving' }, { detail: refusal }])
  running.signal('SIGKILL')
  await running.ended
  t.match(await cluster.refused([...args, '--config-check']), { code: 2, err: refusal })
  const start = await cluster.refused(args)
  t.match(start, { code: 2, err: refusal })
  t.notMatch(start.err, /the store in /, 'the node refuses before its own port listens')
})
