import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { isolateProcess } from '../../../backup/s3-server.js'
import { runBank } from '../bank.js'
import { connectSql, Testbed, type Sql } from '../kit.js'
import type { Check } from '../main.js'
import { checkChangeFeedPage } from '../manual/change-feed-page.js'
import { checkChangeFeedWithTls } from '../manual/change-feed-tls.js'
import { checkMigrationPage } from '../manual/migration-page.js'
import { runProgram } from '../programs.js'
import { compareAtEnd, compareAtSyncPoints } from '../ticdc/compare.js'
import { startMovingCluster, withDisruption } from '../ticdc/disruption.js'
import { checkImport, checkIndexBuild, checkRewind, checkSafePoint, currentTs } from '../ticdc/gaps.js'
import { TicdcServer } from '../ticdc/server.js'
import { createTables, syncPointSeconds, Workload } from '../ticdc/workload.js'

/** These share a cluster and a TiCDC server. */
const sharedParts = ['replicate', 'import', 'gc', 'rewind']
const parts = [...sharedParts, 'index', 'manual', 'tls', 'migration']
const changefeed = 'standby'

/** Lets `tidb_snapshot` read the whole run. It needs a safe point in this table, which TiDB writes only at its first GC. */
async function keepVersions(sql: Sql): Promise<void> {
  await sql.query(`set global tidb_gc_life_time = '1h';
    insert ignore into mysql.tidb values ('tikv_gc_safe_point', '20200101-00:00:00 +0000', '')`)
}

/** The target is a karst cluster, because unistore's compactions lose old versions, which looks like a fault of the feed. */
async function replicate(testbed: Testbed, other: Testbed, ticdc: TicdcServer, seconds: number): Promise<void> {
  await other.startCluster({ stores: 1 })
  const tidb = testbed.servers[0]!
  const standby = await other.startTidb()
  const source = await connectSql(tidb)
  const target = await connectSql(standby)
  await Promise.all([source, target].map(keepVersions))
  const config = `enable-sync-point = true\nsync-point-interval = "${syncPointSeconds}s"\n`
  await ticdc.create(changefeed, `mysql://root@127.0.0.1:${standby.port}/`, config)
  await createTables(source)
  let firstTs = 0n
  let lastTs = 0n
  const underFaults = async (transfers: () => Promise<unknown>): Promise<void> => {
    firstTs = await currentTs(source)
    await withDisruption(testbed, ticdc, changefeed, () => new Workload(tidb).run(transfers()))
    lastTs = await currentTs(source)
  }
  await runBank(testbed, seconds, underFaults, [tidb])

  const startedMs = performance.now()
  await ticdc.untilCheckpoint(changefeed, await currentTs(source))
  console.log(`# the changefeed caught up in ${Math.round((performance.now() - startedMs) / 1_000)} s`)
  await ticdc.changefeed('remove', changefeed)
  await compareAtEnd(source, target)
  const during = (await compareAtSyncPoints(source, target)).filter(ts => ts > firstTs && ts < lastTs).length
  assert.ok(during >= Math.max(1, seconds / syncPointSeconds - 1), `only ${during} sync points lie within the faults`)
  for (const sql of [source, target]) sql.destroy()
}

async function withTicdc(
  { folder, cluster, servers }: Testbed,
  program: string,
  body: (ticdc: TicdcServer, sql: Sql) => Promise<void>,
): Promise<void> {
  const ticdc = await TicdcServer.start(program, join(folder, 'ticdc'), cluster!.pdAddresses)
  try {
    const sql = await connectSql(servers[0]!)
    await body(ticdc, sql).finally(() => sql.destroy())
    ticdc.assertRunning()
  } finally {
    await ticdc.stop()
  }
}

/** TiDB leaves the partitions in one region, as PD does after it has merged small ones. */
async function inOneRegion(testbed: Testbed, program: string): Promise<void> {
  const config = join(testbed.folder, 'tidb.toml')
  writeFileSync(config, 'split-table = false\n')
  await testbed.startCluster({ stores: 1 })
  await testbed.startTidb(['--config', config])
  await withTicdc(testbed, program, checkIndexBuild)
}

export const check: Check = {
  about: `TiCDC replicates under faults, and stops at a gap; the manual's procedures with it: PATH of cdc [${parts.join('] [')}] [--seconds 120]`,
  run: async args => {
    const { values, positionals } = parseArgs({
      args,
      allowPositionals: true,
      options: { seconds: { type: 'string' } },
    })
    const [path, ...named] = positionals
    assert.ok(path !== undefined, 'name the path of the cdc program')
    for (const name of named) assert.ok(parts.includes(name), `unknown part ${name}; choose from ${parts.join(' ')}`)
    const seconds = Number(values.seconds ?? 120)
    assert.ok(seconds > 0, `--seconds must be a positive number, not ${values.seconds}`)
    const chosen = named.length === 0 ? parts : named
    const program = resolve(path)
    console.log(`# TiCDC ${/Release Version: (.*)/.exec(await runProgram(program, ['version'], { quiet: true }))?.[1]}`)
    isolateProcess()
    if (chosen.some(name => sharedParts.includes(name))) {
      await Testbed.run(async testbed => {
        await (chosen.includes('replicate') ? startMovingCluster(testbed) : testbed.startCluster())
        await testbed.startTidb()
        await withTicdc(testbed, program, async (ticdc, sql) => {
          if (chosen.includes('replicate')) await Testbed.run(other => replicate(testbed, other, ticdc, seconds))
          if (chosen.includes('import')) await checkImport(testbed, ticdc, sql)
          if (chosen.includes('gc')) await checkSafePoint(testbed, ticdc, sql)
          if (chosen.includes('rewind')) await checkRewind(testbed, ticdc, sql)
        })
      })
    }
    if (chosen.includes('index')) await Testbed.run(testbed => inOneRegion(testbed, program))
    if (chosen.includes('manual')) await Testbed.run(source => checkChangeFeedPage(source, program))
    if (chosen.includes('tls')) await Testbed.run(source => checkChangeFeedWithTls(source, program))
    if (chosen.includes('migration')) await Testbed.run(source => checkMigrationPage(source, program))
  },
}
