import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { GetObjectCommand } from '@aws-sdk/client-s3'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { isolateProcess } from '../../../backup/s3-server.js'
import { Seaweed } from '../../../backup/seaweed.js'
import { karstProcess } from '../../../cli/kit.js'
import { killAndRestart } from '../faults.js'
import { connectSql, Testbed } from '../kit.js'
import type { Check } from '../main.js'
import { checkSecondRuns } from '../manual/second-runs.js'
import { keysIn, s3Url } from '../pitr/s3.js'
import { Site } from '../pitr/site.js'
import {
  createTables,
  expectIngestedIndex,
  expectPoint,
  phases,
  pointAt,
  withTransfers,
  type Point,
} from '../pitr/workload.js'

const task = ['--task-name', 'pitr']
const checkpointMsMax = 240_000

async function prepare(site: Site): Promise<void> {
  const sql = await connectSql(site.tidb)
  await createTables(sql)
  await sql.query("set config tikv `log-backup.max-flush-interval` = '5s'")
  sql.destroy()
}

/** Runs the phases, each beside its fault, and takes a point after each while the transfers go on. */
async function runPhases(site: Site, faults: readonly (() => Promise<unknown>)[]): Promise<Point[]> {
  const times = await withTransfers(site.tidb, async () => {
    const taken: bigint[] = []
    for (const [at, phase] of phases.entries()) {
      await Promise.all([site.query(`use shop; ${phase}`), faults[at]?.()])
      taken.push(await site.now())
      await sleep(500)
    }
    return taken
  })
  await expectIngestedIndex(site.tidb)
  return await Promise.all(times.map(ts => pointAt(site.tidb, ts)))
}

/** The kill of a store, an outage of S3, and the kill of another store. */
function faultsOf({ cluster }: Testbed, s3: Seaweed): (() => Promise<unknown>)[] {
  const kill = (index: number) => (): Promise<void> =>
    sleep(500).then(() => killAndRestart(cluster!, cluster!.stores[index]!))
  const outage = async (): Promise<void> => {
    await s3.kill()
    await sleep(8_000)
    await s3.start()
  }
  return [kill(0), outage, kill(1)]
}

/** Waits until a store's copy of the global checkpoint, up to which BR restores, has passed the timestamp. */
async function untilStored(ts: bigint, read: () => Promise<readonly Uint8Array[]>): Promise<void> {
  const isPast = (file: Uint8Array): boolean => file.length === 8 && Buffer.from(file).readBigUInt64LE() >= ts
  await waitFor('the checkpoint', checkpointMsMax, async () => (await read()).some(isPast) || undefined, 1_000)
}

async function checkpointsIn(s3: Seaweed): Promise<Uint8Array[]> {
  const read = async (key: string): Promise<Uint8Array> =>
    await (await s3.client.send(new GetObjectCommand({ Bucket: 'backups', Key: key }))).Body!.transformToByteArray()
  return await Promise.all((await keysIn(s3, 'log/v1/global_checkpoint/')).map(read))
}

/** A new cluster whose GC safe point is above all versions of the log. */
async function startTarget(target: Testbed, stores: number): Promise<void> {
  await target.startCluster({ stores })
  const { pd, client } = target.connection!
  // The readiness probe wrote it.
  await client.raw.delete('verify/serving')
  await pd.raiseSafePoint(await pd.tso(1))
}

const problemsOf = async ({ connection }: Testbed): Promise<string[]> =>
  (await connection!.pd.getHealth()).problems.map(({ kind }) => kind)

async function restoreWithBr(site: Site, point: Point, log: string, full: string): Promise<void> {
  await site.br('restore', 'point', '-s', log, '--full-backup-storage', full, '--restored-ts', String(point.ts))
  await expectPoint(site.tidb, point)
}

async function checkBr(s3: Seaweed, folder: string): Promise<void> {
  const log = s3Url(s3, 'log')
  const full = `local://${join(folder, 'full')}`
  let points: Point[] = []
  await Testbed.run(async source => {
    const site = await Site.of(source)
    await prepare(site)
    await site.br('log', 'start', ...task, '-s', log)
    await site.br('backup', 'full', '-s', full)
    points = await runPhases(site, faultsOf(source, s3))
    await untilStored(points.at(-1)!.ts, () => checkpointsIn(s3))
    assert.match(await site.br('log', 'status', ...task), /NORMAL/)
    await site.br('log', 'stop', ...task)
  })
  for (const [at, point] of points.entries()) {
    const isFaulty = at === points.length - 1
    await Testbed.run(async target => {
      await startTarget(target, isFaulty ? 3 : 1)
      const site = await Site.of(target)
      // The store goes down as the pause begins, and is back during the replay or after it.
      const fault = async (): Promise<void> => {
        await waitFor(
          'the GC pause',
          5 * patienceMs,
          async () => (await problemsOf(target)).includes('gc-paused') || undefined,
          50,
        )
        if (isFaulty) await killAndRestart(target.cluster!, target.cluster!.stores[2]!)
      }
      await Promise.all([restoreWithBr(site, point, log, full), fault()])
      assert.ok(!(await problemsOf(target)).includes('gc-paused'), 'BR has ended the pause')
    })
  }
}

/** The same work with `karst backup`, which restores TiDB's own tables too. */
async function checkKarst(s3: Seaweed): Promise<void> {
  const { accessKeyId, secretAccessKey } = s3.credentials
  Object.assign(process.env, {
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    AWS_REGION: s3.region,
  })
  const location = ['s3://backups/karst', '--s3-endpoint', s3.endpoint]
  const backup = async (...args: string[]): Promise<void> => {
    const { code, out, err } = await karstProcess(['backup', ...args])
    console.log(out.trim().replace(/^/gm, '# '))
    assert.equal(code, 0, err)
  }
  const pdOf = ({ cluster }: Testbed): string[] => ['--pd', cluster!.pdAddresses.join()]
  let points: Point[] = []
  await Testbed.run(async source => {
    const site = await Site.of(source)
    await prepare(site)
    await backup('create', ...location, '--continuous', ...pdOf(source))
    points = await runPhases(site, faultsOf(source, s3))
    await backup('stop', ...pdOf(source))
  })
  await backup('verify', ...location)
  for (const point of points) {
    await Testbed.run(async target => {
      await startTarget(target, 1)
      await backup('restore', ...location, '--to', String(point.ts), ...pdOf(target))
      await expectPoint(await target.startTidb(), point)
    })
  }
}

export const check: Check = {
  about:
    'log backup under faults, the restore of three points, and second runs of BR [--second-runs: only those] [--karst: with `karst backup`]',
  run: async args => {
    const { values } = parseArgs({ args, options: { karst: { type: 'boolean' }, 'second-runs': { type: 'boolean' } } })
    isolateProcess()
    if (!values.karst) await Testbed.run(checkSecondRuns)
    if (values['second-runs']) return
    const s3 = await Seaweed.create()
    const folder = mkdtempSync(join(tmpdir(), 'karst-pitr-'))
    try {
      await s3.start()
      await (values.karst ? checkKarst(s3) : checkBr(s3, folder))
    } finally {
      await s3.close()
      rmSync(folder, { recursive: true })
    }
  },
}
