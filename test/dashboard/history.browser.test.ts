/** The event history of a real PD and a real node: in `karst ctl events`, and on the dashboard's pages in Chromium. */
import { appendFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import axe from 'axe-core'
import t from 'tap'
import { launch, Viewer } from '../../bench/dashboard/browser.js'
import { karstVersion } from '../../src/runtime/version.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, karst, karstUntil } from '../cli/kit.js'
import { NodeCluster } from '../e2e/node-kit.js'
import { FeedClient, multiplexed } from '../gateway/cdc/feed-client.js'
import { RawGrpc } from '../gateway/raw-grpc.js'

const cluster = await NodeCluster.start(t, ['--set', 'replication.max-replicas=1'])
const { pd } = cluster.connection
const config = cluster.path('node.toml')
const logFile = cluster.path('logs/node.log')
const settings =
  'node.stores = 2\nstorage.reserve-space = "0"\n[log.file]\nmax-size = 1\nmax-backups = 1\nmax-days = 7\n'
writeFileSync(config, settings)
const flags = ['--data-dir', 'a', '--addr', '127.0.0.1:0', '--config', config, '--log-file', logFile]
const [browser, node] = await Promise.all([launch(t), cluster.node(flags)])
const first = node.stores[0]!
const second = node.stores[1]!
const host = (await pd.getStores())[0]!.labels['host']!

const run = (...words: string[]): ReturnType<typeof karst> => karst([...words, '--pd', cluster.pdAddress])
async function listed(pattern: RegExp, ...words: string[]): Promise<string> {
  const { out } = await karstUntil(['ctl', 'events', ...words, '--pd', cluster.pdAddress], one => pattern.test(one.out))
  if (!pattern.test(out)) throw new Error(`${String(pattern)} is not in\n${out}`)
  return out
}
const hostile = '<img src=x onerror=alert(1)>\x1b[2J\u202e\n'
const shownHostile = '<img src=x onerror=alert(1)>\\x1b[2J\\u{202e}\\x0a'

await t.test('the history of one cluster, in ctl and then on the dashboard', async t => {
  await t.test('crashes are listed with their cause, and survive a crash of PD', async t => {
    await listed(/store-joined[^]*store-joined/)
    process.kill(second.pid!, 'SIGKILL')
    await listed(
      new RegExp(`error +store-crashed +${host} +store ${second.storeId} exited: killed by SIGKILL\n[^]*restarted`),
    )
    await waitFor('a durable history', patienceMs, async () => {
      const { out } = await run('ctl', 'events', '--json')
      return out.includes('"isDurable":true') || undefined
    })
    // A report is committed after everything that the leader has proposed.
    const event = {
      id: 1,
      atMs: 0,
      level: 'warn',
      kind: 'disk-<b>',
      storeId: 0,
      node: host,
      text: hostile,
      by: hostile,
    } as const
    await pd.reportEvents({ events: [event], sentAtMs: 0, isBySender: false })
    await listed(/pd-started/)
    await cluster.restartPd('SIGKILL')
    const out = await listed(
      /store-crashed[^]*store-restarted[^]*pd-crashed +PD member \S+ did not stop cleanly: it was killed[^]*pd-started/,
    )
    t.equal(out.match(/store-crashed/g)!.length, 1, 'the store does not repeat what its node has reported')
    t.ok(out.includes(`${shownHostile}, by ${shownHostile}\n`))
    await cluster.restartPd('SIGTERM')
    t.equal(
      (await listed(/(pd-started[^]*){3}/, '--since', '48h')).match(/pd-crashed/g)!.length,
      1,
      'a clean stop is no crash',
    )
  })

  await t.test('settings are listed with who changed them', async t => {
    t.equal((await run('ctl', 'config', 'set', 'pd', 'gc.life-time=1h')).code, 0)
    t.equal(
      (await run('ctl', 'config', 'set', 'store', 'split.qps-threshold=4321', '--store', `${first.storeId}`)).code,
      0,
    )
    await fetch(`http://${first.statusAddress}/config`, { method: 'POST', body: '{"split.qps-threshold":1234}' })
    writeFileSync(config, settings.replace('max-days = 7', 'max-days = 8'))
    node.signal('SIGHUP')
    const out = await listed(
      /= 1234[^]*log.file.max-days = 8 \(was 7\), by a reload of its configuration/,
      '--kind',
      'config',
    )
    t.match(out, /PD: gc.life-time = "1h", by 127.0.0.1\n/)
    t.match(out, `store ${first.storeId} has split.qps-threshold = 4321 (was 3000), by 127.0.0.1\n`)
    t.match(out, 'split.qps-threshold = 1234 (was 4321), by 127.0.0.1\n')
  })

  await t.test('a node rotates the log that it shares with its stores', async t => {
    const copies = (): string[] => readdirSync(cluster.path('logs')).filter(name => name !== 'node.log')
    for (let round = 0; round < 2; round++) {
      const before = copies().join()
      appendFileSync(logFile, `${'x'.repeat(1 << 20)}\n`)
      await waitFor(
        'one new copy',
        patienceMs,
        () => (copies().length === 1 && copies().join() !== before) || undefined,
      )
    }
    const isFollowed = async (): Promise<true | undefined> => {
      await fetch(`http://${first.statusAddress}/config`, { method: 'POST', body: '{"split.qps-threshold":1234}' })
      return readFileSync(logFile, 'utf8').includes(`store-${first.storeId} config.changed`) || undefined
    }
    await t.resolves(waitFor("a store's line in the new file", patienceMs, isFollowed, 200))
  })

  await t.test('the filters of ctl events, and a host name for a node', async t => {
    t.match((await run('ctl', 'node', hostname())).out, host)
    const json = async (...words: string[]): Promise<unknown> =>
      JSON.parse((await run('ctl', 'events', '--json', ...words)).out)
    t.match(await json('--node', hostname(), '--kind', 'store-', '--limit', '1'), {
      count: 4,
      events: [{ kind: 'store-restarted', storeId: second.storeId, node: host, by: null, time: /^\d{4}-.*Z$/ }],
    })
    t.match(await json('--store', `${first.storeId}`, '--kind', 'store-'), { count: 1 })
    t.match(await run('ctl', 'events', '--kind', 'nothing'), { code: 0, out: 'no events\n' })
    t.match(await run('ctl', 'events', '--node', 'nowhere'), { code: 1, err: 'there is no node "nowhere"' })
    t.match(await run('ctl', 'events', '--store', '999'), { code: 1, err: 'there is no store 999' })
    t.match(await run('ctl', 'events', '--since', 'yesterday'), { code: 2, err: 'expected a duration' })
  })

  const viewer = await Viewer.open(browser, `http://${cluster.pdStatusAddress}/`)
  const { page } = viewer

  async function violations(): Promise<string[]> {
    await page.evaluate(axe.source)
    const found = await page.evaluate<axe.AxeResults>('axe.run({ resultTypes: ["violations"] })')
    return found.violations
      .filter(({ impact }) => impact === 'serious' || impact === 'critical')
      .map(({ id, nodes }) => `${id}: ${nodes[0]?.html}`)
  }

  await t.test('a page that is opened afterwards shows the history, as text', async t => {
    await t.resolves(viewer.shows('#events', `store ${second.storeId} exited: killed by SIGKILL`))
    await page.getByRole('link', { name: 'All events' }).click()
    await viewer.shows('#history', 'pd-crashed')
    await viewer.button('Settings').click()
    await page.locator('#history', { hasNotText: 'pd-crashed' }).waitFor()
    t.match(page.url(), /#history\?events=config$/)
    t.same(new Set((await viewer.rows('history')).map(row => row[1])), new Set(['config-pd', 'config-store']))
    await viewer.button('Disks').click()
    await viewer.shows('#history', 'disk-<b>')
    t.match(
      (await viewer.rows('history')).find(row => row[1] === 'disk-<b>'),
      [/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/, 'disk-<b>', host, `${shownHostile}, by ${shownHostile}`],
    )
    t.equal(await page.locator('main img').count(), 0)
    t.same(await violations(), [])
    for (const query of ['limit=0', 'limit=2001', 'stores=x'])
      t.equal((await fetch(`http://${cluster.pdStatusAddress}/dashboard/api/events?${query}`)).status, 400, query)
  })

  await t.test('a host has a page with its stores, disks, version and restarts', async t => {
    await page.locator('#history').getByRole('link', { name: host }).first().click()
    await viewer.shows('#history', 'store-crashed')
    await viewer.shows('#host', '2 of 2 respond')
    await viewer.shows('#host', 'by its stores')
    t.match(await viewer.texts('#host dd b'), ['2', /^–$/, karstVersion(), '1', /^\d+ %$/, /[MG]iB$/, 'off'])
    // The stores get their ids in the order in which they register.
    const byId = [first, second].toSorted((left, right) => left.storeId - right.storeId)
    t.same(
      (await viewer.rows('host-stores')).map(row => [row[0], row[3], row[5], row[6]]),
      byId.map(one => [`store ${one.storeId}`, karstVersion(), ...(one === second ? ['1', '1'] : ['0', '0'])]),
    )
    t.match(await viewer.rows('disks'), {
      length: 1,
      0: { 0: byId.map(one => one.storeId).join(', '), 2: /iB free of .*iB$/ },
    })
    t.notMatch((await viewer.texts('#history')).join(), 'pd-crashed')
    await page
      .locator('#host-stores')
      .getByRole('link', { name: `store ${second.storeId}` })
      .click()
    await t.resolves(viewer.shows('#node ~ #history', 'killed by SIGKILL'))
    await page.goto(`http://${cluster.pdStatusAddress}/#host/${encodeURIComponent(hostile)}`)
    await viewer.shows('#host', 'PD knows no such host')
    t.same(await viewer.texts('#host h2'), [`Host ${shownHostile}`])
  })

  await t.test('the header shows the restorable point, change feeds and maintenance; backups are events', async t => {
    t.equal(await page.locator('.notices').count(), 0)
    const location = folder(t)
    t.match(await run('backup', 'create', location, '--continuous'), { code: 0 })
    await t.resolves(viewer.shows('.notices', /Restorable point: [\d.]+ m?s old/))
    t.equal((await run('backup', 'restore', folder(t))).code, 1)
    const out = await listed(/backup-log +the log backup has started/, '--kind', 'backup')
    t.match(out, new RegExp(`created full backup \\S+ in ${location}: 0 rows, by 127.0.0.1\n`))
    t.match(out, /error +backup-failed +a restore from \S+ failed: \w+, by 127.0.0.1\n/)

    const { region, leader } = (await pd.getRegion(new Uint8Array()))!
    const { standardGrpcAddress } = node.stores.find(one => one.storeId === leader!.storeId)!
    new FeedClient(new RawGrpc(t, standardGrpcAddress), multiplexed).send({
      header: { clusterId: pd.clusterId, ticdcVersion: '8.5.1' },
      regionId: BigInt(region.regionId),
      regionEpoch: { version: BigInt(region.epoch.version) },
      checkpointTs: await pd.tso(1),
      requestId: 1n,
    })
    await t.resolves(viewer.shows('.notices', /Change feeds: [\d.]+( [µm]?s)? behind, 1 subscription$/))

    await pd.changeScheduling({ action: 'force-maintenance', scheduler: host })
    await page.locator('.notices li', { hasText: 'In maintenance' }).getByRole('link', { name: host }).click()
    await t.resolves(viewer.shows('#history', `node ${host} is in maintenance, by 127.0.0.1`))
    t.same(await violations(), [])
    await page.setViewportSize({ width: 360, height: 740 })
    const overflowing =
      '[...document.querySelectorAll("html, .scroll")].filter(one => one.scrollWidth > one.clientWidth).length'
    t.equal(await page.evaluate(overflowing), 0, 'a phone needs no sideways scrolling')
    t.same(viewer.errors, [])
  })
})
