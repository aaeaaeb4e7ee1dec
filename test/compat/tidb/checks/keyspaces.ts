import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { packageRoot } from '#package'
import { keyspaceRanges } from '../../../../src/meta/keyspaces.js'
import { concatBytes, equalBytes, utf8 } from '../../../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../../../src/common/encoding/memcomparable.js'
import type { PdClient } from '../../../../src/pd/api.js'
import { clientTls, openConnection } from '../../../../src/client/connect/connection.js'
import { TestAuthority, type CertificateFiles } from '../../../../src/security/test-authority.js'
import { noLog } from '../../../../src/runtime/process/logging.js'
import { untilSettled } from '../../../../src/server/settled.js'
import { TidbProcess, tidbProgram } from '../../../../src/supervisor/tidb-process.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import { ProcessCluster } from '../../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { patientElections } from '../../../cli/kit.js'
import { killAndRestart } from '../faults.js'
import { connectSql, scalar, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { runProgram } from '../programs.js'

/** TiDB's first GC round is a minute or two after its start, and the next one ten minutes later. */
const gcMsMax = 15 * 60_000
const settings = (...all: string[]): string[] => all.flatMap(setting => ['--set', setting])

/** One copy of client-go/tenant. */
class Application {
  output = ''
  readonly #child
  readonly #exited

  constructor(program: string, pd: string, keyspace: string, { caPath, certPath, keyPath }: CertificateFiles) {
    this.#child = spawn(program, [pd, keyspace, caPath, certPath, keyPath], { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#child.stdout.setEncoding('utf8').on('data', (text: string) => (this.output += text))
    // The program may have exited before its input ends.
    this.#child.stdin.on('error', () => undefined)
    this.#exited = once(this.#child, 'close')
  }

  async started(): Promise<void> {
    await waitFor('the application', patienceMs, () => this.output.includes('\n') || undefined)
  }

  /** @returns its output */
  async stop(): Promise<string> {
    this.#child.stdin.end()
    await this.#exited
    return this.output
  }
}

/** Splits each keyspace, and merges it again. By itself, PD merges no region whose requests take a noticeable time. */
async function splitAndMerge(pd: PdClient, ids: readonly number[], suffix: string): Promise<void> {
  await Promise.all(
    ids.map(async id => {
      const key = encodeBytes(concatBytes(keyspaceRanges(id)[1].start.subarray(0, 4), utf8(suffix)))
      const isBoundary = async (): Promise<boolean> => equalBytes((await pd.getRegion(key))!.region.startKey, key)
      await waitFor(
        'a split',
        patienceMs,
        async () => {
          if (await isBoundary()) return true
          const { regionId, epoch } = (await pd.getRegion(key))!.region
          await pd.addOperator({ kind: 'splitRegion', regionId, epoch, keys: [key] })
          return undefined
        },
        500,
      )
      await waitFor(
        'a merge',
        patienceMs,
        async () => {
          if (!(await isBoundary())) return true
          const [{ regionId, epoch }, target] = [
            (await pd.getRegion(key))!.region,
            (await pd.getPreviousRegion(key))!.region,
          ]
          await pd.addOperator({ kind: 'mergeRegion', regionId, epoch, target: target.regionId })
          return undefined
        },
        500,
      )
    }),
  )
}

/** Moves money in a table until `stop` is called. Each round checks the sum. */
function sqlLoad(sql: Sql): { stop(): Promise<number> } {
  const state = { isOver: false, rounds: 0 }
  const running = (async (): Promise<void> => {
    for (; !state.isOver; state.rounds++) {
      const from = 1 + (state.rounds % 50)
      const to = 51 + (state.rounds % 47)
      await sql
        .query(`update accounts set n = n + if(id = ${from}, -1, 1) where id in (${from}, ${to})`)
        .catch((error: unknown) => {
          console.log(`# TiDB: ${String(error)}`)
        })
      assert.equal(await scalar(sql, "select concat(count(*), ' ', sum(n)) from accounts"), '100 100000')
      await sleep(500)
    }
  })()
  running.catch(() => undefined)
  return {
    stop: async () => {
      state.isOver = true
      await running
      return state.rounds
    },
  }
}

async function spawnTidb(testbed: Testbed, pd: string, tls: CertificateFiles): Promise<TidbProcess> {
  const folder = mkdtempSync(join(testbed.folder, 'tidb-'))
  const tidb = await TidbProcess.spawn({
    program: await tidbProgram(),
    folder,
    pd: [pd],
    tls,
    flags: ['--keyspace-name=sql'],
  })
  testbed.servers.push(tidb)
  return tidb
}

/** A grant is not enough for TiDB, which keeps its DDL owner, schema version and server list in PD's etcd store. */
async function checkTidbNeedsAdmin(testbed: Testbed, pd: string, tls: CertificateFiles): Promise<void> {
  const tidb = await spawnTidb(testbed, pd, tls)
  const denied = /permission denied: ([^\s:]+)/g
  await waitFor(
    'a refusal',
    patienceMs,
    () => /permission denied: \S*etcd/.test(readFileSync(tidb.logFile, 'utf8')) || undefined,
    500,
  )
  await tidb.kill()
  const calls = new Set([...readFileSync(tidb.logFile, 'utf8').matchAll(denied)].map(([, call]) => call))
  console.log(`# TiDB with only a grant is refused: ${[...calls].join(' ')}`)
}

async function run(testbed: Testbed, applications: Application[]): Promise<void> {
  const { folder } = testbed
  const program = join(folder, 'tenant')
  await runProgram('go', ['build', '-o', program, './tenant'], { cwd: join(packageRoot, 'test/compat/client-go') })
  const ca = await new TestAuthority(join(folder, 'tls')).create()
  for (const name of ['node', 'tidb', 'shop-app', 'mail-app', 'sql-app']) await ca.issue(name)
  const node = ca.filesOf('node')
  const flags = ['--ca-path', node.caPath, '--cert-path', node.certPath, '--key-path', node.keyPath]
  flags.push(...settings('security.admin-cn=tidb'))
  const v2 = `127.0.0.1:${(await freePorts(1))[0]}`
  const cluster = (testbed.cluster = await ProcessCluster.start({
    folder,
    stores: 3,
    flags: [...flags, ...patientElections, '--grpc-addr', '127.0.0.1:0'],
    pdFlags: [...flags, '--grpc-addr', v2, ...settings('gc.life-time=20s', 'schedule.split-merge-interval=5s')],
  }))
  const { pd } = (testbed.connection = openConnection({
    name: 'check',
    log: noLog,
    pdAddresses: cluster.pdAddresses,
    timeoutMs: patienceMs,
    tls: clientTls(ca.filesOf('tidb')),
  }))
  await untilSettled(pd, 3, patienceMs)
  const ids: number[] = []
  // TiDB's keyspace lies between the other two.
  for (const name of ['shop', 'sql', 'mail']) {
    const { id } = (await pd.changeKeyspace({ action: 'create', name })).keyspace
    await pd.setGrants([{ name: `${name}-app`, keyspace: id, access: 'read-write' }])
    ids.push(id)
  }
  const start = async (keyspace: string, certificate = `${keyspace}-app`): Promise<Application> => {
    const application = new Application(program, v2, keyspace, ca.filesOf(certificate))
    applications.push(application)
    await application.started()
    return application
  }
  assert.match(await (await start('mail', 'shop-app')).stop(), /^failed: .*keyspace does not exist/)
  await checkTidbNeedsAdmin(testbed, v2, ca.filesOf('sql-app'))
  await pd.setGrants([{ name: 'sql-app', keyspace: ids[1]!, access: 'none' }])

  const running = [await start('shop'), await start('mail')]
  for (const { output } of running) assert.equal(output.split('\n')[0], 'loaded')
  const tidb = await (await spawnTidb(testbed, v2, ca.filesOf('tidb'))).ready()
  const sql = await connectSql(tidb)
  const admin = await connectSql(tidb)
  const values = Array.from({ length: 100 }, (_, at) => `(${at + 1}, 1000)`).join()
  await sql.query(`create table dropped (id int primary key); insert into dropped values (1); drop table dropped;
    create table accounts (id int primary key, n int); insert into accounts values ${values}`)
  const startTs = await pd.tso(1)
  const load = sqlLoad(sql)
  await admin.query('alter table accounts add index (n); split table accounts by (50)')
  await splitAndMerge(pd, ids, 'account-050')
  console.log('# regions of all three keyspaces have split and merged')

  const leader = (await pd.getRegion(keyspaceRanges(ids[1]!)[1].start))!.leader!.storeId
  const { address } = (await pd.getStores()).find(({ storeId }) => storeId === leader)!
  await killAndRestart(cluster, cluster.stores.find(store => store.address === address)!)
  await untilSettled(pd, 3, patienceMs)
  console.log(`# store ${leader} was killed and is back`)

  const destroyed = 'select count(*) from mysql.gc_delete_range_done'
  await waitFor(
    "TiDB's deletion of the dropped table",
    gcMsMax,
    async () => (await scalar(admin, destroyed)) !== '0' || undefined,
    2_000,
  )
  const afterTidb = await pd.tso(1)
  await waitFor("PD's own GC", gcMsMax, async () => (await pd.getGcStatus()).safePoint > afterTidb || undefined, 2_000)
  assert.deepEqual((await pd.getGcStatus()).barriers, [], 'TiDB has not become the collector')
  const client = testbed.connection.client
  await waitFor(
    'the stores to enforce GC',
    gcMsMax,
    () =>
      client
        .snapshot(startTs)
        .get('key')
        .then(
          () => undefined,
          (error: unknown) => (error as Error).name === 'TooOldError' || undefined,
        ),
    2_000,
  )

  console.log(`# TiDB: ${await load.stop()} rounds`)
  await admin.query('admin check table accounts')
  for (const application of running) {
    const output = await application.stop()
    console.log(output.replace(/^(?=.)/gm, '# client-go: ').trimEnd())
    const [, rounds, failed] = /(\d+) rounds, (\d+) failed\n$/.exec(output) ?? assert.fail(output)
    assert.ok(Number(failed) < Number(rounds) / 10)
  }
  assert.deepEqual(await client.snapshot().scan({}).toArray(), [], 'nothing was written to DEFAULT')

  await pd.changeKeyspace({ action: 'disabled', name: 'mail' })
  assert.match(await (await start('mail')).stop(), /^failed: .*(not enabled|is disabled)/)
  for (const session of [sql, admin]) await session.end()
}

export const check: Check = {
  about:
    'two client-go tenants and a TiDB in three named keyspaces, through splits, merges, a store kill and GC (about 5 minutes)',
  run: () =>
    Testbed.run(async testbed => {
      const applications: Application[] = []
      await run(testbed, applications).finally(() => Promise.all(applications.map(application => application.stop())))
    }),
}
