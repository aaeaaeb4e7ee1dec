/** The checks after the load has stopped. Each returns a line about what it found. */
import assert from 'node:assert/strict'
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { composeTs, physicalOf, ts as toTs } from '../../src/common/ids.js'
import { TooOldError } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { rows } from '../compat/tidb/kit.js'
import { gcProbe, type Load, type Point } from './load.js'
import { assertCleanLog, assertNoPlaintext } from './oracles.js'
import { twoPointsOf, type CheckName } from './plan.js'
import { checkRota } from './rota.js'
import { nameOf, Site } from './site.js'
import { readTables, tableNames, withSql } from './sql-bank.js'
import { readBank, storedSecretText, textOf } from './tenant.js'

/** Registers what must be closed however the run ends. */
export type Own = (resource: { close(): unknown }) => void

const gcLagMsMax = 30 * 60_000

async function indexes({ tidb, indexBuilds }: Load): Promise<string> {
  const jobs = await withSql(tidb, async sql => {
    await sql.query(`admin check table ${tableNames.join()}`)
    return await rows(sql, "admin show ddl jobs 1000 where table_name = 'accounts'")
  })
  const ingested = jobs.filter(job => /add index.*ingest/.test(job.join(' ')) && job.includes('synced')).length
  assert.ok(indexBuilds > 0 && ingested > 0, `${indexBuilds} index builds have ended, ${ingested} with ingested files`)
  return `ADMIN CHECK TABLE passes; ${ingested} builds ingested files`
}

async function serializable({ rota }: Load): Promise<string> {
  const { client, preventedSkews } = rota!
  await checkRota('at the end', client.snapshot())
  assert.ok(preventedSkews > 0, 'no two transactions of the rota have conflicted')
  return `a conflict has prevented write skew ${preventedSkews} times`
}

async function restorePoint(load: Load, { ts, counts }: Point, own: Own): Promise<void> {
  const target = await Site.prepare(join(load.site.folder, `restore-${ts}`), { hosts: 1, disks: 1 })
  own(target)
  const what = `the restore to ${ts}`
  try {
    await target.start()
    await target.karst(['backup', 'restore', ...load.location, '--to', String(ts), ...target.pdFlags])
    // The audit of an early point did not include the tenants.
    for (const { ledger, keyspace } of load.tenants.filter(tenant => counts.has(tenant.ledger))) {
      const client = await target.connect('admin', { keyspace, timeoutMs: patienceMs })
      ledger.checkEqual(what, await readBank(client.snapshot()), counts.get(ledger)!)
      if (ledger === load.tenants[0]!.ledger) await checkRota(what, client.snapshot())
    }
    const { ledger: restored } = load.restored!
    if (counts.has(restored)) {
      const client = await target.connect('admin', { keyspace: restored.name, timeoutMs: patienceMs })
      restored.checkEqual(what, await readBank(client.snapshot()), counts.get(restored)!)
    }
    await withSql(await target.startTidb(), async sql => {
      load.ledger.checkEqual(what, await readTables(sql, load.ledger), counts.get(load.ledger)!)
      await sql.query(`admin check table ${tableNames.join()}`)
    })
    target.assertRunning()
    logs({ site: target })
  } finally {
    await target.close()
  }
  rmSync(target.folder, { recursive: true, maxRetries: 5 })
}

async function restore(load: Load, own: Own): Promise<string> {
  const { site } = load
  await site.karst(['backup', 'status', ...site.pdFlags])
  const { isComplete } = await site.karst<{ isComplete: boolean }>(['backup', 'stop', ...site.pdFlags])
  assert.ok(isComplete, 'the log lacks the latest changes')
  const { files } = await site.karst<{ files: number }>(['backup', 'verify', ...load.location])
  const points = twoPointsOf(load.points, load.options.seed, ({ counts }) => counts.has(load.restored!.ledger))
  for (const point of points) await restorePoint(load, point, own)
  const numbers = points.map(point => load.points.indexOf(point) + 1).join(' and ')
  return (
    `verified the location, whose newest base has ${files} files; ` +
    `the restores equal audits ${numbers} of ${load.points.length}, and the later one includes the restored tenant`
  )
}

async function gc({ site, gcProbeTs, movesSafePoint }: Load): Promise<string> {
  const wantedMs = Math.max(physicalOf(toTs(gcProbeTs)) + 1, Date.now() - gcLagMsMax)
  // A run of few steps ends before the probe is old enough for the load's GC.
  if (movesSafePoint) await site.admin.pd.raiseSafePoint(composeTs(wantedMs + 1, 0))
  const poll = async (): Promise<number> => {
    const horizonMs = 1_000 * Math.min(...(await site.metrics('karst_gc_horizon_seconds')))
    if (horizonMs >= wantedMs) return horizonMs
    throw new Error(
      `a store is at ${horizonMs} ms of ${wantedMs}; held by: ${(await site.admin.pd.getGcStatus()).heldBy}`,
    )
  }
  const horizonMs = await waitFor('GC on every store', 2 * patienceMs, poll, 2_000)
  const { client } = site.admin
  await assert.rejects(client.snapshot(gcProbeTs).get(gcProbe.key), TooOldError, 'a read below the safe point')
  await site.ctl('compact', '--mode', 'txn', '--prefix', gcProbe.key)
  const { records } = await site.ctl<{ records: string[] }>('mvcc', gcProbe.key)
  assert.ok(records.length === 1, `GC should have left one version: ${records.join('; ')}`)
  assert.equal(textOf(await client.snapshot().get(gcProbe.key)), String(gcProbe.versions))
  return `every store collects up to ${Math.round((Date.now() - horizonMs) / 1_000)} s ago, and old versions are gone`
}

export async function compareReplicas({ site }: Pick<Load, 'site'>): Promise<string> {
  // Exit code 3 means that the check is incomplete, as when a region merges or moves meanwhile.
  for (let attempt = 1; ; attempt++) {
    const { code, out, err } = await site.run(['ctl', 'region', 'check', ...site.pdFlags])
    if (code === 3 && attempt < 3) continue
    const { equal, regions: all } = JSON.parse(out) as { equal?: number; regions?: { verdict: string }[] }
    const others = all?.filter(({ verdict }) => verdict !== 'equal')
    assert.ok(code === 0, `karst ctl region check exited with ${code}: ${others ? JSON.stringify(others) : out + err}`)
    return `the replicas of all ${equal} regions are equal`
  }
}

function plaintext({ site, backupFolder }: Load): string {
  const folders = [...site.all.map(({ dataDir }) => dataDir), backupFolder]
  const files = folders.reduce((sum, folder) => sum + assertNoPlaintext(folder, storedSecretText), 0)
  return `none in ${files} files of the cluster and the backup`
}

async function health({ site }: Load): Promise<string> {
  const poll = async (): Promise<true> => {
    const { code, out } = await site.run(['ctl', 'status', ...site.pdFlags])
    if (code === 0) return true
    const { problems } = JSON.parse(out) as { problems?: { text: string }[] }
    throw new Error(problems?.map(({ text }) => text).join('; ') ?? out)
  }
  await waitFor('karst ctl status exits with 0', patienceMs, poll, 3_000)
  await site.untilWhole()
  return 'karst ctl status reports no problem'
}

function logs({ site }: Pick<Load, 'site'>): string {
  for (const one of site.all) assertCleanLog(nameOf(one), readFileSync(site.processes.logPath(one), 'utf8'))
  return 'no process has logged an exception or an inconsistency'
}

export const checks: Record<CheckName, (load: Load, own: Own) => Promise<string> | string> = {
  indexes,
  serializable,
  expiry: load => load.expiring!.finish(),
  api: load => load.http!.finish(),
  restore,
  gc,
  regions: compareReplicas,
  plaintext,
  health,
  logs,
}
