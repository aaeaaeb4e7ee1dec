/** The dashboard in Chromium behind a reverse proxy with a path prefix, before and during an outage. */
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import t from 'tap'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karstUntil, patientElections } from '../cli/kit.js'
import { launch, playground, repeat, splitAt, Viewer } from '../../bench/dashboard/browser.js'

const [browser, ground] = await Promise.all([
  launch(t),
  playground(t, ...patientElections, '--set', 'schedule.enable-region-merge=false'),
])
const { client } = ground.connection
await splitAt(ground, ['k1', 'k2', 'k3'])
for (const key of ['k0', 'k1', 'k2', 'k3']) {
  repeat(t, 100, () =>
    Promise.all([client.raw.get(key, { timeoutMs: 1_000 }), client.raw.put(key, 'v', { timeoutMs: 1_000 })]),
  )
}

/** Like most proxies, it keeps the browser's Host unless told otherwise. */
let upstream: 'up' | 'down' | 'hung' = 'up'
const proxy = createServer((incoming, outgoing) => {
  const path = /^\/ops\/karst(\/.*)$/.exec(incoming.url!)?.[1]
  if (upstream === 'hung') return
  if (path === undefined || upstream === 'down')
    return void outgoing.writeHead(path === undefined ? 404 : 502).end('<h1>proxy</h1>')
  incoming
    .pipe(
      request(new URL(path, ground.dashboard), { method: incoming.method, headers: incoming.headers }, answer => {
        answer.pipe(outgoing.writeHead(answer.statusCode!, answer.headers))
      }),
    )
    .on('error', () => outgoing.destroy())
}).listen(0, '127.0.0.1')
await once(proxy, 'listening')
t.teardown(() => {
  proxy.close().closeAllConnections()
})
const base = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops/karst/`

const viewer = await Viewer.open(browser, `${base}dashboard/#slowest`)
const { page } = viewer
const [first, second, third] = ground.stores.map(store => store.storeId) as [number, number, number]
const figure = (name: string, value: RegExp): Promise<void> =>
  page
    .locator('.figures > div', { has: page.getByText(name, { exact: true }) })
    .locator('b', { hasText: value })
    .waitFor()
const isInView = (selector: string): Promise<boolean> =>
  page.evaluate(
    `{ const { top } = document.querySelector('${selector}').getBoundingClientRect(); top >= 0 && top < innerHeight }`,
  )
const positive = /^[\d.]*[1-9]/

t.test('one browser session, from a healthy cluster into an outage', async t => {
  await t.test('panels, choices and dialogs have URLs, under every path of the page', async t => {
    await viewer.shows('#health', 'Healthy')
    t.ok(await isInView('#slowest'), 'a link to a panel scrolls to it')
    await page.goto(`${base}dashboard`)
    await viewer.button('Writes').click()
    await viewer.button('15 min').click()
    await page.getByRole('link', { name: 'Key heat map' }).click()
    await viewer.button('balance-leader').click()
    const { hash } = new URL(page.url())
    t.equal(hash, '#heat?measure=writes&seconds=900&explain=scheduler/balance-leader')
    await page.goto(base + hash)
    await viewer.shows('dialog li', 'operators')
    t.same(await viewer.texts('[aria-pressed=true]'), ['15 min', 'Writes', 'Operations'])
    await page.keyboard.press('Escape')
    await page.waitForURL(/#heat\?measure=writes&seconds=900$/)
    t.same(viewer.errors, [], 'no request left the prefix')
  })

  await t.test('help closes on Escape, wherever the focus is, and on a click elsewhere', async t => {
    const help = page.locator('#heat .help')
    for (const close of [
      () => page.keyboard.press('Escape'),
      () => viewer.button('Dark').press('Escape'),
      () => page.locator('h1').click(),
    ]) {
      await help.locator('summary').click()
      t.ok(await help.locator('p').isVisible())
      await close()
      t.notOk(await help.locator('p').isVisible())
    }
  })

  await t.test('each node has a page', async t => {
    await viewer.card(first).getByRole('link').click()
    for (const [name, value] of [
      ['CPU', /^\d+ %$/],
      ['Memory', /MiB$/],
      ['Disk free', /iB$/],
      ['Uptime', /^\d+ (s|min)$/],
      ['Version', /^\d+\.\d+/],
      ['Coprocessor requests/s', /^0$/],
    ] as const)
      await t.resolves(figure(name, value), name)
    t.match(page.url(), `#store/${first}`)
    await page.goBack()
    await page.locator('.members a').click()
    await t.resolves(viewer.shows('#requests tr', /^StoreHeartbeat.*\d [µm]?s$/))
    await t.resolves(figure('Disk free', /iB$/))
    await page.goto(`${base}#store/999`)
    await t.resolves(viewer.shows('#node', 'PD knows no store 999'))
  })

  await t.test('a search finds the region of a key, with its size and replicas', async t => {
    await page.getByRole('link', { name: 'Find', exact: true }).click()
    await page.getByLabel('Kind of key').selectOption('tidb')
    await page.getByLabel('Key', { exact: true }).fill('table 45 row 7')
    await page.waitForResponse(/overview/)
    await viewer.button('Find').click()
    await t.resolves(viewer.shows('.located', 'TiDB table 45 row 7 is in region'))
    t.equal(await page.getByLabel('Kind of key').inputValue(), 'tidb')
    await page.goto(`${base}#search?key=k1/x`)
    await t.resolves(viewer.shows('.located', /^raw k1\/x is in region \d+availableabout .*B, .* keysraw k1 … k2$/))
    await t.resolves(
      waitFor(
        'a leader and two followers',
        patienceMs,
        async () =>
          (await viewer.rows('search'))
            .map(row => row[1])
            .sort()
            .join() === 'follower,follower,leader' || undefined,
      ),
    )
  })

  await t.test('with two of three stores dead, nothing counts as successful and the cause comes first', async t => {
    await figure('Successful reads/s', positive)
    await figure('Unavailable', /^0$/)
    process.kill(ground.stores[2]!.pid, 'SIGKILL')
    await t.resolves(viewer.shows('#health', `store ${third} does not respond`))
    await t.resolves(figure('Under-replicated', /^4$/))
    process.kill(ground.stores[1]!.pid, 'SIGKILL')
    await t.resolves(figure('Unavailable', /^4$/))
    t.match(await viewer.texts('#health h2, #health li'), [
      'Outage',
      `4 regions are unavailable without stores ${second}, ${third}`,
      `2 of 3 stores do not respond: ${second}, ${third}`,
      '4 regions are under-replicated',
    ])
    await t.resolves(
      waitFor(
        'only failures, and no latency',
        patienceMs,
        async () =>
          /^0 p99 –,0 p99 –,[\d.]*[1-9]/.test((await viewer.texts('#figures dd')).slice(4).join()) || undefined,
      ),
    )
    t.equal(await page.title(), 'karst: outage')
    t.match((await viewer.rows('stores'))[2], { 3: '–', 6: '–', 7: '–', 9: /^last heartbeat \d+ (s|min) ago$/ })
    t.same(await viewer.texts('.ranges li'), [])
    await t.resolves(viewer.shows('.located .badge', 'unavailable'))
    t.equal((await viewer.rows('search')).filter(row => row[1] === 'no answer').length, 2)
    const isOutage =
      /reads {2}0 ok\/s, [\d.]*[1-9][\d.k]* failed\/s, p99 –[^]*! OUTAGE {2}regions: 4 unavailable, 4 under-replicated\n! 4 regions/
    const { out } = await karstUntil(['top', '--status-addr', ground.dashboard], run => isOutage.test(run.out))
    t.match(out, isOutage)
    t.match(out, new RegExp(`store ${third} +(no answer|disconnected) +– +4 +– +–`))
    await page.goto(`${base}#store/${third}`)
    await t.resolves(viewer.shows('#node', /does not report its figures\. Its last heartbeat was/))
  })

  await t.test('a phone has the navigation, and tables that need no sideways scrolling', async t => {
    await page.setViewportSize({ width: 360, height: 740 })
    await page.locator('nav').getByRole('link', { name: 'Stores' }).click()
    await page.locator('#stores').waitFor()
    t.ok(await isInView('#stores'))
    t.same(
      await page.evaluate(
        '[...document.querySelectorAll("html, .scroll")].filter(one => one.scrollWidth > one.clientWidth).length',
      ),
      0,
    )
    t.equal(
      await page.evaluate('getComputedStyle(document.querySelector("#stores td:nth-child(4)"), "::before").content'),
      '"Leaders"',
    )
  })

  await t.test('no stale value stays on the page while PD is down or hangs', async t => {
    for (const [state, reason] of [
      ['down', 'HTTP status 502'],
      ['hung', /Waiting for PD|not responding/],
    ] as const) {
      upstream = state
      await t.resolves(viewer.shows('#no-data', reason), state)
      t.notOk(await page.locator('#figures').isVisible())
      upstream = 'up'
      proxy.closeAllConnections()
      await page.locator('#figures').waitFor()
    }
  })
})
