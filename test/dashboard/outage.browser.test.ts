/** The dashboard in Chromium behind a reverse proxy with a path prefix, before and during an outage. */
import t from 'tap'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karstUntil, patientElections } from '../cli/kit.js'
import { launch, playground, repeat, splitAt, Viewer } from '../../bench/dashboard/browser.js'
import { startProxy } from './proxy.js'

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

const proxy = await startProxy(t, ground.dashboard)
const { base } = proxy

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
const topOf = (selector: string): Promise<number> =>
  page.evaluate(`Math.round(document.querySelector('${selector}').getBoundingClientRect().top)`)
const focused = (): Promise<string> => page.evaluate('document.activeElement.ariaLabel ?? document.activeElement.id')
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
    t.match(await page.title(), new RegExp(`^store ${first} · karst`))
    t.equal(await focused(), 'node', 'the keyboard focus follows the link')
    await page.goBack()
    await page.locator('.members a').click()
    await t.resolves(viewer.shows('#requests tr', /^StoreHeartbeat.*\d [µm]?s$/))
    await t.resolves(figure('Disk free', /iB$/))
    await page.goto(`${base}#store/999`)
    await t.resolves(viewer.shows('#node', 'PD knows no store 999'))
  })

  await t.test('an explanation that failed is requested again', async t => {
    await page.route(/api\/explain/, route => route.fulfill({ status: 404, json: { error: 'PD knows no region' } }))
    await page.goto(`${base}#regions`)
    await page.locator('.tiles button').first().click()
    await viewer.shows('dialog', 'PD knows no region')
    await page.unroute(/api\/explain/)
    await t.resolves(viewer.shows('dialog li', 'leader on store'))
    t.notMatch((await viewer.texts('dialog')).join(), 'PD knows no region')
    await page.keyboard.press('Escape')
    await page.waitForURL(/#regions$/)
  })

  await t.test('a search finds the region of a key, with its replicas and no false size', async t => {
    await page.getByRole('link', { name: 'Find', exact: true }).click()
    await page.getByLabel('Kind of key').selectOption('tidb')
    await page.getByLabel('Key', { exact: true }).fill('table 45 row 7')
    await page.waitForResponse(/overview/)
    await page.getByLabel('Key', { exact: true }).press('Enter')
    await t.resolves(viewer.shows('.located', 'TiDB table 45 row 7 is in region'))
    t.equal(await page.getByLabel('Kind of key').inputValue(), 'tidb')
    t.equal(await focused(), 'Key')
    await page.goto(`${base}#search?key=k1/x`)
    await t.resolves(viewer.shows('.located', /^raw k1\/x is in region \d+availableraw k1 … k2$/))
    t.equal(await page.getByLabel('Kind of key').inputValue(), 'raw')
    t.equal(await page.getByLabel('Key', { exact: true }).inputValue(), 'k1/x')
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
    await page.locator('.located button').click()
    await viewer.shows('dialog li', 'replicas: ')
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
    await t.resolves(
      viewer.shows(
        'dialog li',
        `it is unavailable: it has no quorum without stores ${[second, third].sort((left, right) => left - right).join(', ')}`,
      ),
    )
    t.notMatch((await viewer.texts('dialog')).join(), 'in place')
    await viewer.button('Scatter here').click()
    await t.resolves(viewer.shows('.toast.bad', /^region \d+ has no quorum/))
    await page.getByRole('link', { name: 'Which keys?' }).click()
    await page.waitForURL(/#unavailable/)
    t.match(await viewer.rows('unavailable'), [['-∞ … ∞', /^region \d+ and 3 more$/, `store ${second}`]])
    await page.locator('#unavailable').getByRole('link', { name: '-∞' }).click()
    await viewer.shows('.located', '-∞ is in region')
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

  await t.test('Back returns to the same place, and closes a dialog', async t => {
    const link = page.locator('#stores').getByRole('link', { name: `store ${first}` })
    await page.evaluate('scrollBy(0, -130)')
    await link.scrollIntoViewIfNeeded()
    const top = await topOf('#stores')
    await link.click()
    await page.locator('#node').waitFor()
    await page.goBack()
    await page.locator('.tiles button').first().waitFor()
    await page.locator('#latency canvas').first().waitFor()
    await t.resolves(
      waitFor('the same place', patienceMs, async () => Math.abs((await topOf('#stores')) - top) <= 1 || undefined),
    )
    const url = page.url()
    await page.locator('.tiles button').first().press('Enter')
    await page.locator('dialog').waitFor()
    t.match(await page.title(), /^region \d+ · karst/)
    await page.goBack()
    await page.locator('dialog').waitFor({ state: 'detached' })
    t.equal(page.url(), url)
    t.match(await focused(), /^region \d+/)
  })

  await t.test('no stale value stays on the page while PD is down or hangs', async t => {
    for (const [state, reason] of [
      ['down', 'HTTP status 502'],
      ['hung', /Waiting for PD|not responding/],
    ] as const) {
      proxy.set(state)
      await t.resolves(viewer.shows('#no-data', reason), state)
      t.notOk(await page.locator('#figures').isVisible())
      proxy.set('up')
      await page.locator('#figures').waitFor()
    }
    await t.resolves(page.locator('.toast').waitFor({ state: 'detached' }), 'nor does a refusal')
  })
})
