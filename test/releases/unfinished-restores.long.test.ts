/** The restores that the real command of the previous release has left unfinished, after an upgrade of their cluster. */
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { connect, startCluster } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { serve } from '../cli/kit.js'
import { Nodes, runCli } from './nodes.js'
import { buildRelease, currentRoot, floorCommit, programOf } from './releases.js'

const oldRoot = buildRelease(floorCommit)
const folder = t.testdir()
const location = join(folder, 'backups')
const source = await startCluster({ stores: 1, timeoutMs: patienceMs })
await source.client().pd.changeKeyspace({ action: 'create', name: 'shop', id: 1 })
await source.client({ keyspace: 1 }).transact(txn => txn.put('key', 'v'.repeat(1_000)))
await source.client({ keyspace: 1 }).raw.put('key', 'raw')
await runCli(oldRoot, folder, ['backup', 'create', location, '--pd', source.pdAddresses.join()])
await source.close()

async function startOld(t: Test) {
  const home = t.testdir()
  const nodes = await Nodes.plan(home, { pd: 1, stores: 1 })
  t.teardown(() => nodes.kill())
  await nodes.start(oldRoot)
  await nodes.untilReplicated()
  const pd = ['--pd', nodes.pdAddresses.join()]
  const backup = (command: string, ...args: string[]) =>
    runCli(currentRoot, home, ['backup', command, location, ...args, ...pd])
  const read = async (keyspace: number | string): Promise<string | undefined> => {
    const client = await connect({ pd: nodes.pdAddresses, keyspace, timeoutMs: patienceMs })
    const value = await client.raw.get('key').finally(() => client.close())
    return value && fromUtf8(value)
  }
  const problems = async (): Promise<string> => {
    const client = await connect({ pd: nodes.pdAddresses, timeoutMs: patienceMs })
    return JSON.stringify((await client.pd.getHealth().finally(() => client.close())).problems)
  }
  const leaveUnfinished = async (shown: string, ...args: string[]): Promise<void> => {
    const options = { program: programOf(oldRoot), env: { ...process.env, HOME: home } }
    const command = serve(t, ['backup', 'restore', location, ...args, '--rate', '1B', ...pd], options)
    await waitFor('the restore to begin', patienceMs, async () => (await problems()).includes(shown) || undefined, 200)
    command.signal('SIGKILL')
    await command.ended
  }
  const upgrade = async (kind: 'pd' | 'stores'): Promise<void> => {
    await nodes[kind][0]!.stop()
    await nodes[kind][0]!.start(currentRoot)
    await nodes[kind][0]!.untilReady()
  }
  return { backup, read, problems, leaveUnfinished, upgrade }
}

for (const [first, second, end] of [
  ['pd', 'stores', 'restore'],
  ['stores', 'pd', 'abandon'],
] as const)
  await t.test(`the restore of a cluster waits for the upgrade, closes nothing, and ends with ${end}`, async t => {
    const { backup, read, problems, leaveUnfinished, upgrade } = await startOld(t)
    await leaveUnfinished('restore-unfinished')
    await upgrade(first)
    const left = second === 'pd' ? /0\.8\.0 runs on PD member pd-1, and/ : /0\.8\.0 runs on store \d+, and/
    t.match(await backup('restore'), { code: 1, err: left })
    await upgrade(second)
    await t.resolves(read(1))
    t.match(await backup(end), { code: 0, out: end === 'restore' ? /^resumed and finished/ : /^abandoned/ })
    t.equal(await read(1), end === 'restore' ? 'raw' : undefined)
    t.notMatch(await problems(), 'restore-unfinished')
  })

await t.test('the restores of keyspaces are resumed and abandoned', async t => {
  const { backup, read, problems, leaveUnfinished, upgrade } = await startOld(t)
  for (const name of ['kept', 'dropped']) await leaveUnfinished(name, '--keyspace', 'shop', '--as', name)
  await upgrade('pd')
  await upgrade('stores')
  t.match(await backup('restore', '--keyspace', 'shop', '--as', 'kept'), { code: 0, out: /^resumed and finished/ })
  t.match(await backup('abandon', '--keyspace', 'dropped'), { code: 0 })
  t.equal(await read('kept'), 'raw')
  t.notMatch(await problems(), 'restore-unfinished')
})
