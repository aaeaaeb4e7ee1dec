/** Both cut-overs of docs/tidb/migration.md, to karst and back, while an application writes. Each prints how long the writes paused. */
import assert from 'node:assert/strict'
import { readdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { installTidb } from '#scripts/install/tidb.mjs'
import { TikvCluster } from '../../../../bench/systems/tikv-cluster.js'
import { spreadLeaders } from '../../../../bench/tikv/leaders.js'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { sleep } from '../../../../src/verify/waiting.js'
import { PageShell } from '../../../docs/page-shell.js'
import { Testbed } from '../kit.js'
import { Application, stockRows } from './application.js'
import { copyData, page, reopen, withTicdc } from './migration-steps.js'
import { namesOf } from './stage.js'

/** How long the application writes on a cluster before the next step. */
const writingMs = 10_000
const { signal } = new AbortController()

/** One PD, three stores and a TiDB. */
interface Site {
  readonly name: 'karst' | 'TiKV'
  readonly folder: string
  readonly pd: string
  readonly tidb: TidbProcess
}

/** @param tikv  the folder of `pd-server` and `tikv-server`; undefined for karst */
function withSite(tikv: string | undefined, body: (site: Site) => Promise<void>): Promise<void> {
  return Testbed.run(async testbed => {
    const { folder } = testbed
    if (tikv === undefined) {
      const tidb = await testbed.startTidb()
      return await body({ name: 'karst', folder, pd: testbed.cluster!.pd.address, tidb })
    }
    const cluster = await TikvCluster.start(tikv, join(folder, 'tikv'), signal)
    try {
      await spreadLeaders(cluster.pd[0], signal)
      await body({ name: 'TiKV', folder, pd: cluster.pd[0], tidb: await testbed.startTidbOn(cluster.pd, []) })
    } finally {
      // `stop` removes the cluster's folder, whereas the testbed's stays after a failure.
      for (const log of readdirSync(cluster.folder).filter(name => name.endsWith('.log')))
        renameSync(join(cluster.folder, log), join(folder, log))
      await cluster.stop()
    }
  })
}

/** Runs the page up to the end of step 2, and then `rest`. */
async function afterCopy(
  source: Site,
  target: Site,
  programs: Readonly<Record<string, string>>,
  rest: (shell: PageShell) => Promise<void>,
): Promise<void> {
  const folder = join(source.folder, 'shell')
  const shell = new PageShell({
    folder,
    pd: target.pd,
    names: {
      ...namesOf(0, source.tidb),
      ...namesOf(1, target.tidb),
      '10.0.0.1:2379': source.pd,
      '10.0.1.1:2379': target.pd,
      'local:///backups/': `local://${folder}/backups/`,
    },
    programs: { br: await installTidb('br'), ...programs },
  })
  try {
    await copyData(shell, 'moved')
    await rest(shell)
  } finally {
    shell.close()
  }
}

/** Stops the application for the steps, and points it at the other site. @returns the number of transactions before the pause */
async function pauseFor(
  application: Application,
  from: Site,
  to: Site,
  steps: Readonly<Record<string, () => Promise<unknown>>>,
): Promise<number> {
  await sleep(writingMs)
  await application.stop()
  const { transactions } = application
  const times: string[] = []
  for (const [name, step] of Object.entries(steps)) {
    const startedMs = performance.now()
    await step()
    times.push(`${name} ${((performance.now() - startedMs) / 1_000).toFixed(1)} s`)
  }
  const seconds = await application.start(to.tidb)
  console.log(`# ${from.name} to ${to.name}: writes paused for ${seconds.toFixed(1)} s (${times.join(', ')})`)
  console.log(`#   the database began with ${stockRows} rows, and has had ${transactions} transactions`)
  return transactions
}

async function finish(application: Application, site: Site): Promise<void> {
  await sleep(writingMs)
  await application.stop()
  await application.check(site.tidb)
  console.log(`# ${site.name} has each of the ${application.transactions} transactions once`)
}

const analyze = (shell: PageShell): Promise<string> =>
  shell.run(`target_sql -e 'ANALYZE TABLE ${Application.tables.join()}'`)

/** Of step 5 it leaves out the backups. The database has no changed variables and no TTL. */
function moveWithBr(application: Application, source: Site, target: Site): Promise<void> {
  return afterCopy(source, target, {}, async shell => {
    await pauseFor(application, source, target, {
      'read-only': () => shell.block(page, '3. Stop writes, and copy the changes', 0),
      changes: () => shell.block(page, '3. Stop writes, and copy the changes', 1),
      verify: async () => assert.equal(await shell.block(page, '4. Verify'), 'equal\n'),
      analyze: () => analyze(shell),
      sequences: () => shell.run(PageShell.span(page, '5. Cut over', 'copy_sequences')),
    })
    await shell.block(page, '5. Cut over')
    await application.assertReadOnly(source.tidb)
  })
}

/** The way back leads to a new cluster, which starts after the first has stopped. @param tikv  as for `withSite` */
export function cutOverWithBr(tikv: string | undefined): Promise<void> {
  const application = new Application()
  return withSite(undefined, async karst => {
    await withSite(tikv, async first => {
      await application.install(first.tidb)
      await moveWithBr(application, first, karst)
    })
    await withSite(tikv, async last => {
      await moveWithBr(application, karst, last)
      await finish(application, last)
    })
  })
}

async function switchAndGoBack(application: Application, source: Site, karst: Site, shell: PageShell): Promise<void> {
  await shell.block(page, 'Follow the source')
  await analyze(shell)
  await pauseFor(application, source, karst, {
    'read-only': () => shell.block(page, 'Switch', 0),
    changes: async () => assert.match(await shell.block(page, 'Switch', 1), /^switched$/m),
  })
  await shell.block(page, 'Switch', 2)
  await shell.block(page, '5. Cut over')
  await application.assertReadOnly(source.tidb)
  // A reverse changefeed has usually run for days, so its start is no part of the pause.
  await shell.run('catch_up target_sql "$TARGET_CDC"')
  const onKarst = await pauseFor(application, karst, source, {
    changes: async () => assert.match(await shell.block(page, 'Go back'), /^switched$/m),
    writable: () => shell.block(page, reopen),
  })
  await application.check(karst.tidb, onKarst)
  await finish(application, source)
}

/** @param tikv  as for `withSite` @param cdc  TiCDC's program */
export function cutOverWithChangefeed(tikv: string | undefined, cdc: string): Promise<void> {
  const application = new Application()
  return withSite(undefined, karst =>
    withSite(tikv, async source => {
      await application.install(source.tidb)
      await afterCopy(source, karst, { cdc }, async shell => {
        const sites = [source, karst].map(({ folder, pd }) => ({ folder, pdAddresses: [pd] }))
        await withTicdc(cdc, sites, async (addresses, servers) => {
          await shell.block(page, 'With a changefeed', 0, addresses)
          await switchAndGoBack(application, source, karst, shell)
          for (const server of servers) server.assertRunning()
        })
      })
    }),
  )
}
