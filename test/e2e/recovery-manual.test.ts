/**
 * Each row of the recovery table in docs/operate/disasters.md, with the commands that the page gives, ends in a healthy cluster that takes a write.
 * Transactions, a watch and a continuous backup run meanwhile. Under `npm run test:long`, the backup is restored after each row.
 */
import { chownSync, cpSync, lstatSync, readFileSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { storedValue } from '../../src/rawkv/codec.js'
import { connectTo, engineKeyOfText } from '../../src/verify/cluster-access.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst, type Run } from '../cli/kit.js'
import { read } from '../docs/markdown.js'
import { isLong } from '../long.js'
import { expectEntries, expectRestorable, Ledger } from './ledger.js'
import { NodeCluster, untilGone } from './node-kit.js'
import { PackagedCluster } from './packaged-cluster.js'

const page = read('docs/operate/disasters.md')
const sectionOf = (anchor: string): string =>
  page.split(/^#+ /m).find(section => section.toLowerCase().replaceAll(' ', '-').startsWith(`${anchor}\n`))!
const actions = new Map(
  [...sectionOf('recovery').matchAll(/^\| (.+) \| (.+) \|$/gm)]
    .slice(1)
    .map(([, failure, action]) => [failure!, action!]),
)
const tested = new Set<string>()

/** The commands of a row, or of the numbered steps that it links to, in order and without the word `karst`. */
function commandsOf(failure: string): string[] {
  const action = actions.get(failure)!
  const anchor = /\]\(#(.+)\)/.exec(action)?.[1]
  const text =
    anchor === undefined
      ? action
      : sectionOf(anchor)
          .split('\n')
          .filter(line => /^(\d+\.| ) /.test(line))
          .join('\n')
  return [...text.matchAll(/karst ((?:ctl|backup) [^`]+)`/g)].map(([, command]) => command!.trim())
}

async function startLogged(t: Test, members: readonly string[], stores: readonly string[]): Promise<PackagedCluster> {
  const cluster = await PackagedCluster.start(t, members, stores)
  await cluster.mustRun('backup create /backups --continuous')
  return cluster
}

async function startLedger(t: Test, pdAddresses: readonly string[]): Promise<Ledger> {
  const ledger = await Ledger.start(pdAddresses)
  t.teardown(() => ledger.close())
  await ledger.mark()
  return ledger
}

async function untilProblem(cluster: PackagedCluster, text: RegExp): Promise<void> {
  const isReported = ({ code, out }: Run): true | undefined => (code === 1 && text.test(out)) || undefined
  await waitFor(`the problem ${text.source}`, patienceMs, () => cluster.run('ctl status').then(isReported), 500)
}

async function expectNothingLost(ledger: Ledger, location: string): Promise<void> {
  await ledger.expectWhole()
  const entries = await ledger.markLogged()
  if (isLong) await expectRestorable(location, entries)
}

/** @param follow  takes the row's commands one by one, and must take them all. It returns a new ledger if it has ended the old one */
async function row(
  t: Test,
  cluster: PackagedCluster,
  failure: string,
  follow: (t: Test, next: () => string, ledger: Ledger) => Promise<Ledger | void>,
): Promise<void> {
  tested.add(failure)
  await t.test(failure, async t => {
    const commands = commandsOf(failure)
    await cluster.mustRun(`kv put kept ${t.name.length}`)
    const ledger = await startLedger(t, cluster.pdAddresses)
    const successor = await follow(t, () => commands.shift() ?? 'the-page-has-no-further-command', ledger)
    t.same(commands, [], 'every command of the page was run')
    await cluster.untilHealthy()
    await cluster.mustRun(`kv put written ${t.name.length} --mode txn`)
    t.same([await cluster.mustRun('kv get kept'), await cluster.mustRun('kv get written --mode txn')].map(Number), [
      t.name.length,
      t.name.length,
    ])
    await expectNothingLost(successor ?? ledger, cluster.path('/backups'))
  })
}

/** A row that no other replica has, written past Raft. */
async function corrupt(cluster: PackagedCluster, store: string): Promise<void> {
  await cluster.stop(store)
  const engine = openRocksEngine({ path: join(cluster.dataDir(store), 'db') })
  engine.write(new BatchWriter().put(Cf.Default, engineKeyOfText('stray'), storedValue(Buffer.from('row'), 0)).finish())
  await new Promise<void>(resolve => {
    engine.flush(resolve)
  })
  await engine.close()
  await cluster.start(store)
}

t.test("the package's cluster of one PD member and three stores", async t => {
  const cluster = await startLogged(t, ['pd-1'], ['store-1', 'store-2', 'store-3'])
  const idsOf = (...names: string[]): number[] => names.map(name => cluster.storeIds.get(name)!)

  await row(t, cluster, 'a node crashed, and its disk is intact', async () => {
    await cluster.kill('store-1')
    await cluster.start('store-1')
  })

  await row(t, cluster, "a store's disk or machine was reverted to a snapshot", async t => {
    const data = cluster.dataDir('store-1')
    const snapshot = cluster.dataDir('copy')
    const newest = cluster.dataDir('newest')
    await cluster.stop('store-1')
    cpSync(data, snapshot, { recursive: true })
    await cluster.start('store-1')
    await cluster.stop('store-1')
    renameSync(data, newest)
    renameSync(snapshot, data)
    await t.rejects(cluster.start('store-1'), /this copy is outdated/)
    await cluster.lose('store-1')
    renameSync(newest, data)
    await cluster.start('store-1')
  })

  await row(t, cluster, 'a replica differs from the others', async (t, next) => {
    await corrupt(cluster, 'store-2')
    await cluster.untilHealthy()
    const [right, wrong] = idsOf('store-1', 'store-2')
    const region = /^(\d+) /m.exec(await cluster.mustRun('ctl region'))![1]!
    const check = next().replace(/4$/, region)
    const found = await waitFor('a complete check', patienceMs, () =>
      cluster.run(check).then(run => (run.code === 3 ? undefined : run)),
    )
    t.match(found, { code: 1, out: new RegExp(`store ${wrong}\\b`) })
    await cluster.until(next().replace('--region 4 --to-store 1', `--region ${region} --to-store ${right}`))
    await cluster.mustRun(next().replace('--region 4 --store 2', `--region ${region} --store ${wrong}`))
    t.match(await cluster.until(check), /1 equal, 0 inconsistent/)
  })

  // Before any store is removed: until its next heartbeat a store does not know of a removal, and `recover-pd` would need --force.
  await row(t, cluster, 'all PD data is lost, or is an old copy', async (t, next) => {
    await cluster.lose('pd-1')
    const recover = next().replace('10.0.0.11:20160', cluster.storeAddress('store-1'))
    const nameless = recover.replace('--name pd-1', '')
    const config = cluster.path('/etc/karst/pd-1.toml')
    t.match(await cluster.until(nameless), /member +pd-1\n/, "the package's file names the member")
    writeFileSync(config, readFileSync(config, 'utf8').replace(/^name = .*/m, ''))
    t.match(
      await cluster.run(`${nameless} --yes`),
      { code: 2, err: /karst-pd@pd-1 cannot start.*--name pd-1/ },
      'the file of 0.3.0 does not',
    )

    const owner = process.getuid!() === 0 ? 4_321 : process.getuid!()
    chownSync(cluster.path('/var/lib/karst'), owner, process.getgid!())
    t.match(await cluster.mustRun(recover), /Nothing was changed/)
    await cluster.mustRun(`${recover} --yes`)
    const files = ['', ...readdirSync(cluster.dataDir('pd-1'), { recursive: true, encoding: 'utf8' })]
    t.same(
      files.filter(name => lstatSync(join(cluster.dataDir('pd-1'), name)).uid !== owner),
      [],
      "the unit's user owns the folder",
    )
    await cluster.start('pd-1')
    await cluster.mustRun(next())
    await t.resolves(untilProblem(cluster, /log backup task was lost/))
    await cluster.mustRun(next())
  })

  await row(t, cluster, 'a store lost its data', async (t, next) => {
    const old = String(idsOf('store-3'))
    await cluster.lose('store-3')
    await cluster.mustRun(next().replace('OLD-ID', old))
    await cluster.start('store-3')
    await t.resolves(
      waitFor(
        'the old store to be a tombstone',
        patienceMs,
        async () => (await cluster.mustRun(`ctl store ${old}`)).includes('tombstone') || undefined,
        500,
      ),
    )
  })

  await row(t, cluster, 'regions permanently lost their majority', async (t, next, ledger) => {
    const lost = idsOf('store-2', 'store-3').join()
    await cluster.until('ctl region check')
    const logged = await ledger.markLogged()
    await cluster.lose('store-2', 'store-3')
    const recover = next().replace('4,5', lost)
    t.match(await cluster.until(recover), /lost their majority: 1; all replicas: 0[^]*Nothing was changed/)
    await cluster.mustRun(`${recover} --yes`)
    await cluster.start('store-2', 'store-3')
    t.match(await ledger.watchOutcome(), { message: /an unsafe recovery/ })
    await ledger.close()
    await t.resolves(untilProblem(cluster, /log backup.*has ended/))
    if (isLong) await expectRestorable(cluster.path('/backups'), logged)
    await cluster.mustRun(next())
    return await startLedger(t, cluster.pdAddresses)
  })

  await row(t, cluster, 'all stores are permanently lost', async (t, next, ledger) => {
    const lost = idsOf(...cluster.stores)
    await cluster.mustRun('backup create /backups')
    await cluster.mustRun('kv put late 1')
    const logged = await ledger.markLogged()
    await cluster.lose(...cluster.stores)
    await ledger.close()
    const steps = [next(), next()]
    let output = ''
    for (const id of lost) for (const step of steps) output = await cluster.mustRun(step.replace('ID', String(id)))
    const advised = /run: karst ctl unsafe-recover --stores (\S+)/.exec(output)?.[1]?.split(',').map(Number) ?? []
    t.same(
      lost.filter(id => !advised.includes(id)),
      [],
      'the last command advises the recovery of all these stores',
    )
    await cluster.start(...cluster.stores)
    t.match(await cluster.until(next().replace('4,5,6', lost.join())), /ALL ROWS LOST/)
    t.match(await cluster.run('kv get kept --json'), { out: /"found":false/ })
    await cluster.mustRun(next())
    t.match(await cluster.run('kv get late --json'), { out: /"found":false/ })
    const connection = connectTo(cluster.pdAddresses, patienceMs)
    await expectEntries(connection.client, logged).finally(() => connection.close())
    await cluster.mustRun(next())
    return await startLedger(t, cluster.pdAddresses)
  })
})

t.test('three PD members', async t => {
  const cluster = await startLogged(t, ['pd-1', 'pd-2', 'pd-3'], ['store-1'])

  await row(t, cluster, 'a PD member lost its data, and a majority is up', async (_t, next) => {
    await cluster.lose('pd-2')
    await cluster.mustRun(next().replace('NAME', 'pd-2'))
    await cluster.start('pd-2')
  })

  await row(t, cluster, "a PD member's disk or machine was reverted to a snapshot", async t => {
    const data = cluster.dataDir('pd-3')
    const snapshot = cluster.dataDir('copy')
    const newest = cluster.dataDir('newest')
    await cluster.stop('pd-3')
    cpSync(data, snapshot, { recursive: true })
    await cluster.start('pd-3')
    // Without pd-1, a change needs the acknowledgement of pd-3.
    await cluster.stop('pd-1')
    await cluster.until('ctl scheduler resume all')
    await cluster.start('pd-1')
    await cluster.stop('pd-3')
    renameSync(data, newest)
    renameSync(snapshot, data)
    await t.rejects(cluster.start('pd-3'), /PD member pd-3 is an earlier copy of itself/)
    await cluster.lose('pd-3')
    if (isLong) await cluster.mustRun('ctl member replace pd-3')
    else renameSync(newest, data)
    await cluster.start('pd-3')
  })

  if (!isLong) return
  await row(t, cluster, 'all PD data is lost, or is an old copy', async (t, next) => {
    await cluster.lose(...cluster.members)
    const recover = next().replace('10.0.0.11:20160', cluster.storeAddress('store-1'))
    t.match(await cluster.until(recover), /member +pd-1\n[^]*Nothing was changed/)
    await cluster.mustRun(`${recover} --yes`)
    await cluster.start(...cluster.members)
    await cluster.mustRun(next())
    await cluster.mustRun(next())
  })
})

t.test('one disk of a node is lost', async t => {
  tested.add(t.name)
  const cluster = await NodeCluster.start(t)
  const {
    client: { raw },
    pd,
  } = cluster.connection
  const flags = ['--data-dir', 'a', '--data-dir', 'b', '--data-dir', 'c', '--addr', '127.0.0.1:0', '--stores', '3']
  const ctl = (command: string) => karst([...command.split(' '), '--pd', cluster.pdAddress])
  const untilHealthy = () =>
    waitFor('a healthy cluster', patienceMs, async () => (await ctl('ctl status')).code === 0 || undefined, 500)
  const node = await cluster.node(flags)
  await raw.put('kept', 'value')
  await untilHealthy()
  t.match(await ctl(`backup create ${cluster.path('backups')} --continuous`), { code: 0 })
  const ledger = await startLedger(t, [cluster.pdAddress])
  node.signal('SIGKILL')
  await untilGone(node.stores)
  rmSync(cluster.path('c'), { recursive: true })

  const lost = node.stores[2]!.storeId
  for (const command of commandsOf(t.name)) t.match(await ctl(command.replace('ID', String(lost))), { code: 0 })
  const { stores } = await cluster.node(flags)
  t.same(
    stores.map(({ storeId, state }) => `${node.stores.some(old => old.storeId === storeId) ? 'old' : 'new'} ${state}`),
    ['old serving', 'old serving', 'old removed', 'new serving'],
  )
  await waitFor(
    'the lost store to be a tombstone',
    patienceMs,
    async () => (await pd.getStores()).find(store => store.storeId === lost)?.state === 'tombstone' || undefined,
    500,
  )
  await untilHealthy()
  await raw.put('written', 'value')
  t.equal(Buffer.from((await raw.get('kept'))!).toString(), 'value')
  await expectNothingLost(ledger, cluster.path('backups'))
})

t.test('every row of the table has a test', async t => {
  t.same([...tested].sort(), [...actions.keys()].sort())
})
