/** The dashboard of a playground under load, in Chromium. The test waits without time limits. */
import { deepStrictEqual } from 'node:assert'
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import axe from 'axe-core'
import t, { type Test } from 'tap'
import { countText, durationText } from '../../src/dashboard/format.js'
import { createClusterSecretFile } from '../../src/security/cluster-secret.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import type { HotRegion, OperatorRecord } from '../../src/wire/schedule-messages.js'
import type { SlowRequest } from '../../src/wire/latency-messages.js'
import { folder, isRunning, karst, patientElections } from '../cli/kit.js'
import { roleKeys } from '../security/kit.js'
import { launch, playground, repeat, splitAt, Viewer } from '../../bench/dashboard/browser.js'
import { startProxy } from './proxy.js'

const hostile = 'k5<img src=x onerror=alert(1)>\x1b[2J\u202e'
const hotRange = 'raw k4 … k5<img src=x onerror=alert(1)>\\x1b[2J\\u{202e}'

const [browser, ground] = await Promise.all([
  launch(t),
  playground(t, ...patientElections, '--set', 'schedule.enable-region-merge=false'),
])
const { client, pd } = ground.connection
await splitAt(ground, ['k1', 'k2', 'k3', 'k4', hostile, 'k6'])
let written = 0
repeat(t, 100, () =>
  Promise.all([
    ...Array.from({ length: 20 }, () => client.raw.get('k4/hot')),
    client.raw.put(`k1/${written++ % 100}`, 'v'.repeat(2_000)),
    pd.tso(1),
  ]),
)
// One of the two has the lock, the other waits for it.
for (let count = 0; count < 2; count++) {
  repeat(t, 100, isOver =>
    client.transact(
      async txn => {
        for (; !isOver(); await sleep(500)) await txn.getForUpdate('seat')
      },
      { pessimistic: true },
    ),
  )
}
const viewer = await Viewer.open(browser, ground.dashboard)
const { page } = viewer
const [first, second, third] = ground.stores.map(store => store.storeId) as [number, number, number]

const ctl = async <T>(...words: string[]): Promise<T> =>
  JSON.parse((await karst(['ctl', ...words, '--json', '--pd', ground.endpoints.join()])).out) as T
const regionsNow = async () =>
  (await ctl<{ regions: { id: number; start: string; leaderStore: number; peers: { storeId: number }[] }[] }>('region'))
    .regions

/** Both move, so they are looked at until they agree. */
async function agree(
  t: Test,
  what: string,
  look: () => Promise<readonly [shown: unknown, truth: unknown]>,
): Promise<void> {
  await t.resolves(
    waitFor(
      what,
      patienceMs,
      async () => {
        const [shown, truth] = await look()
        deepStrictEqual(shown, truth)
        return true
      },
      400,
    ),
    what,
  )
}

/** Presses until it has had its effect: a cluster that is held up may refuse. */
async function heal(t: Test, store: number, name: string): Promise<void> {
  await agree(t, `${name}: store ${store} is up`, async () => {
    const button = viewer.button(name, viewer.card(store))
    if (await button.isVisible())
      await button.evaluate(
        (one: { textContent: string; click(): void }, text) => {
          if (one.textContent === text) one.click()
        },
        name,
        { timeout: 5_000 },
      )
    return [await viewer.card(store).locator('.badge, .actions button:first-child').allTextContents(), ['up', 'Kill']]
  })
}

async function seriousFaults(): Promise<string[]> {
  await page.evaluate(axe.source)
  const { violations } = await page.evaluate<axe.AxeResults>('axe.run({ resultTypes: ["violations"] })')
  return violations
    .filter(one => one.impact === 'serious' || one.impact === 'critical')
    .map(one => `${one.id}: ${one.nodes[0]?.html} ${one.nodes[0]?.failureSummary}`)
}

t.test('one browser session on a playground under load', async t => {
  await t.test('each panel shows what ctl says', async t => {
    await agree(t, 'stores', async () => {
      const { stores } = await ctl<{ stores: { id: number; address: string; leaders: number; regions: number }[] }>(
        'store',
      )
      return [
        (await viewer.rows('stores')).map(row => row.slice(0, 5).join()).sort(),
        stores.map(one => [`store ${one.id}`, 'up', one.address, one.leaders, one.regions].join()).sort(),
      ]
    })
    await agree(t, 'summary and members', async () => {
      const { stores, health, members, isWell } = await ctl<{
        stores: number
        health: { regions: number }
        members: { name: string }[]
        isWell: true
      }>('status')
      return [
        [(await viewer.texts('#figures b')).slice(0, 2).map(Number), await viewer.texts('.members li, #health h2')],
        [
          [stores, health.regions],
          [isWell && 'Healthy', `PD ${members[0]?.name} ${ground.endpoints[0]} leader`],
        ],
      ]
    })
    await agree(t, 'zones and hosts', async () => {
      await ctl('store', 'label', String(second), 'zone=west', 'host=h7')
      const shown = await viewer.texts('.zone:last-child :is(h3, h4, .store .link)')
      return [shown, ['zone west', 'h7', `store ${second}`]]
    })
    await agree(t, 'the region map, in the colours of the leaders', async () => {
      const regions = await regionsNow()
      const colours = new Map(
        await page.evaluate<[string, string][]>(
          '[...document.querySelectorAll("#regions .link")].map(one => [one.textContent, one.firstChild.style.backgroundColor])',
        ),
      )
      return [
        await page.evaluate(
          '[...document.querySelectorAll(".tiles button")].map(one => [one.ariaLabel, one.style.backgroundColor])',
        ),
        regions.map(({ id, leaderStore, peers }) => [
          `region ${id}, led by store ${leaderStore}, on stores ${peers.map(one => one.storeId).join(', ')}`,
          colours.get(`store ${leaderStore}`),
        ]),
      ]
    })
    await agree(t, 'the hottest range', async () => {
      const [{ regionId, reads }] = (await ctl<{ regions: [HotRegion] }>('hot')).regions
      return [
        await viewer.texts('.ranges li:first-child > :not(.bar)'),
        [`region ${regionId}`, `${countText(reads)} reads · 0 writes`, hotRange],
      ]
    })
    await agree(t, 'lock waits and transactions', async () => {
      const [{ key, lockedBy, waiting }] = (
        await ctl<{ waits: [{ key: string; lockedBy: string; waiting: number }] }>('lock')
      ).waits
      return [
        [(await viewer.rows('locks'))[0]?.slice(0, 3), (await viewer.rows('transactions'))[0]?.slice(0, 2)],
        [
          [`txn ${key}`, lockedBy, String(waiting)],
          [lockedBy, 'txn seat'],
        ],
      ]
    })
    await agree(t, 'the charts have the rates of the load, and latencies', async () => {
      const [reads, writes, ...latencies] = await viewer.texts(
        '#readsOk, #writesOk, #latency b:is([id$=P50], [id$=P99])',
      )
      return [
        [
          Math.round(Number(reads) / Number(writes) / 5) * 5,
          latencies.filter(text => /^[\d.]+ [µm]?s$/.test(text)).length,
        ],
        [20, 6],
      ]
    })
  })

  await t.test(
    'the heat map has reads and writes at their keys; keyboard and pointer move, zoom and explain',
    async t => {
      await viewer.button('Writes').click()
      await viewer.button('Bytes').click()
      await t.resolves(viewer.shows('#heat-cell', /^Peak .*B\/s at .* in raw k1 … k2$/))
      await viewer.button('Reads').click()
      await viewer.button('Operations').click()
      await t.resolves(viewer.shows('#heat-cell', hotRange))
      await agree(t, 'the fifth row of seven is painted hot, and no other', async () => [
        await page.evaluate(`{
    const [canvas, area] = document.querySelectorAll('#heat canvas, #heat .u-over');
    [0, 1, 2, 3, 4, 5, 6].filter(row => canvas.getContext('2d')
      .getImageData(area.offsetLeft + 2, area.offsetTop + area.offsetHeight * (row + 0.5) / 7, area.offsetWidth - 4, 1).data
      .some((green, at) => at % 4 === 1 && green < 100))
  }`),
        [4],
      ])
      const plot = page.locator('#heat .plot')
      await plot.press('ArrowUp')
      await t.resolves(viewer.shows('#heat-cell', /^(0 reads\/s|not recorded) at .* in raw k3 … k4$/))
      await plot.press('Enter')
      await t.resolves(viewer.shows('dialog code', 'raw k3 … k4'))
      await viewer.button('Close').press('Escape')
      await page.locator('dialog').waitFor({ state: 'detached' })
      const { x, y, width, height } = (await page.locator('#heat .u-over').boundingBox())!
      await page.mouse.move(x + 0.7 * width, y + (3.5 / 7) * height)
      await page.mouse.down()
      await page.mouse.move(x + 0.98 * width, y + (4.5 / 7) * height, { steps: 3 })
      await Promise.all([page.waitForRequest(/heat\?.*start=\w+&end=\w+&until=/), page.mouse.up()])
      await page.mouse.move(x + 0.9 * width, y + 10)
      await t.resolves(viewer.shows('#heat-cell', 'raw k3 … k4'), 'the first row after the zoom')
      await plot.press('-')
      await t.resolves(viewer.shows('#heat-cell', '-∞ … raw k1'))
    },
  )

  await t.test('a lock wait names its store, and its key is found by a click or by pasting it', async t => {
    await t.resolves(viewer.shows('#locks td:last-child a', /^store \d+$/))
    const found = new RegExp(`^txn seat is in region ${(await regionsNow()).at(-1)!.id}available`)
    await page.getByLabel('Key', { exact: true }).fill('txn seat')
    await viewer.button('Find').click()
    await t.resolves(viewer.shows('.located', found))
    t.equal(await page.getByLabel('Kind of key').inputValue(), 'txn')
    await page.locator('#locks').getByRole('link', { name: 'txn seat' }).click()
    await page.waitForURL(/kind=engine/)
    await t.resolves(viewer.shows('.located', found))
    await page.goto(ground.dashboard + '#')
  })

  await t.test('split here, scatter here; operators and explanations are those of ctl', async t => {
    const press = async (name: string): Promise<true | undefined> => {
      await page.locator('.tiles button').nth(1).click()
      const [answer] = await Promise.all([page.waitForResponse(/playground\?action/), viewer.button(name).click()])
      return answer.ok() || undefined
    }
    await waitFor('a split', patienceMs, () => press('Split here'))
    await t.resolves(viewer.shows('.toast', /^region \d+ is split into \d+ and \d+/))
    await agree(t, 'a region begins amid the rows', async () => [(await regionsNow())[2]?.start.substring(0, 3), 'k1/'])
    await waitFor('a scatter', patienceMs, () => press('Scatter here'))
    await t.resolves(viewer.shows('.toast', /^region \d+ (has nothing to move|is scattered|is not scattered yet)/))
    await agree(t, 'operators', async () => {
      const { operators } = await ctl<{ operators: OperatorRecord[] }>('operator', 'history')
      return [
        [
          (await viewer.rows('operators')).map(row => row.slice(0, 3)),
          operators.some(one => one.by === 'scatter-region'),
        ],
        [operators.slice(0, 20).map(one => [`region ${one.regionId}`, one.status, one.by]), true],
      ]
    })
    await agree(t, 'the explanation of a store', async () => {
      const { facts } = await ctl<{ facts: string[] }>('explain', 'store', String(first))
      await viewer.card(first).getByRole('link').click()
      await viewer.button('Scheduling').click()
      await viewer.shows('dialog li', 'it is')
      const shown = await viewer.texts('dialog li')
      await viewer.button('Close', page.locator('dialog')).click()
      await page.getByRole('link', { name: 'All nodes' }).click()
      return [shown.slice(0, 2), facts.slice(0, 2)]
    })
  })

  await t.test('karst top has the same facts, and no byte of a key steers the terminal', async t => {
    await agree(t, 'one screen', async () => {
      const { out } = await karst(['top', '--status-addr', ground.dashboard])
      // The CLI spells this key in hex, and a cell holds 64 characters.
      const range = `raw k4 … x'${Buffer.from(hostile).toString('hex')}`.slice(0, 63)
      return [[range, `store ${third}`, 'txn seat', '\x1b'].map(text => out.includes(text)), [true, true, true, false]]
    })
  })

  await t.test('a store that is paused, cut off or killed by its button is seen so, and comes back', async t => {
    for (const [harm, cure] of [
      ['Pause', 'Resume'],
      ['Cut off', 'Reconnect'],
      ['Kill', 'Restart'],
    ] as const) {
      await viewer.button(harm, viewer.card(third)).click()
      await viewer.card(third).locator('[aria-disabled=false]', { hasText: cure }).waitFor()
      t.equal(await page.evaluate('document.activeElement.textContent'), cure, 'it has the keyboard focus')
      // The second click of a double click, which arrives when the button has changed.
      await viewer.button(cure).dispatchEvent('click', { detail: 2 })
      t.same(await viewer.card(third).locator('[aria-disabled=false]').allTextContents(), [cure], 'is ignored')
      await t.resolves(
        viewer
          .card(third)
          .getByText(/no answer|disconnected/)
          .waitFor(),
        harm,
      )
      await agree(t, 'its process', async () => [isRunning(ground.stores[2]!.pid), harm !== 'Kill'])
      await heal(t, third, cure)
    }
    await t.resolves(viewer.shows('#events', `store ${third} is killed`))
    await t.resolves(viewer.shows('#events', new RegExp(`store ${third}: [a-z ]+ → up`)))
  })

  await t.test('a slow disk is named', async t => {
    await viewer.button('Slow disk', viewer.card(first)).click()
    await t.resolves(viewer.card(first).getByText('slow', { exact: true }).waitFor())
    await t.resolves(viewer.shows('#health', `store ${first} has a slow disk`))
    await agree(t, 'the slowest request', async () => {
      const { requests } = await ctl<{ requests: (SlowRequest & { storeId: number })[] }>('slow', '--since', '5m')
      const [store, kind, , took] = (await viewer.rows('slowest'))[0]!
      return [
        requests.some(
          one => `store ${one.storeId}` === store && one.kind === kind && durationText(one.waterfall.totalMs) === took,
        ),
        true,
      ]
    })
    await viewer.card(first).getByRole('link').click()
    await t.resolves(viewer.shows('#node ~ #slowest td', `store ${first}`))
    await page.goBack()
  })

  await t.test('axe finds nothing serious: light, dark, narrow, with a dialog', async t => {
    await viewer.button('Kill', viewer.card(third)).click()
    await viewer
      .card(third)
      .getByText(/no answer|disconnected/)
      .waitFor()
    // A page in the background sends no requests, so it does not change while it is checked.
    const setHidden = (value: boolean): Promise<unknown> =>
      page.evaluate(`void Object.defineProperty(document, "hidden", { value: ${value}, configurable: true })`)
    // Its last request may still time out. The page then hides all panels until it is in the foreground again.
    const showPanels = async (): Promise<void> => {
      if (!(await page.locator('#no-data').isVisible())) return
      await setHidden(false)
      await page.locator('#no-data').waitFor({ state: 'detached' })
      await setHidden(true)
    }
    const faultsOfPanels = async (): Promise<readonly [unknown, unknown]> => {
      await showPanels()
      return [
        [await seriousFaults(), await page.locator('#no-data').count()],
        [[], 0],
      ]
    }
    await setHidden(true)
    await agree(t, 'light', faultsOfPanels)
    await viewer.button('Dark').click()
    await page.setViewportSize({ width: 360, height: 740 })
    await agree(t, 'dark, and nothing sticks out', async () => [
      await page.evaluate('[getComputedStyle(document.body).colorScheme, document.documentElement.scrollWidth]'),
      ['dark', 360],
    ])
    await agree(t, 'dark and narrow', faultsOfPanels)
    await showPanels()
    await viewer.button('balance-leader').press('Enter')
    await viewer.shows('dialog li', 'operators')
    await agree(t, 'a dialog', async () => [await seriousFaults(), []])
  })

  await t.test('no error, nothing from elsewhere, no markup out of strings, less than 600 KiB', async t => {
    t.same(
      viewer.errors.filter(text => !text.includes('status of 409')),
      [],
      'but for buttons that were refused and pressed again',
    )
    t.same([...viewer.origins], [new URL(ground.dashboard).origin])
    t.equal(await page.locator('main img').count(), 0)
    await t.rejects(page.evaluate('document.body.innerHTML = "<p>"'), /TrustedHTML/)
    const bytes = await viewer.weightBytes()
    t.ok(bytes > 50 << 10 && bytes < 600 << 10, `${bytes} bytes`)
  })
})

t.test('fault buttons need a playground, remote access needs the token, and a missing PD is reported', async t => {
  const file = join(folder(t), 'token')
  const token = createHash('sha256').update('a token').digest('base64')
  writeFileSync(file, token, { mode: 0o600 })
  const cluster = await startCluster({ stores: 1, pdConfig: { 'security.status-token-file': file } })
  t.teardown(() => cluster.close())
  const afar = await Viewer.open(browser, `http://${cluster.pdStatusAddresses[0]}/dashboard`, {
    extraHTTPHeaders: { 'x-forwarded-for': '192.0.2.1' },
  })
  await afar.page.getByLabel('Token').fill(token)
  const [answer] = await Promise.all([afar.page.waitForResponse(/playground/), afar.button('Open').click()])
  await afar.shows('.store', 'store')
  t.equal(await answer.json(), null)
  t.same(await afar.texts('.actions button'), [])

  // The proxy of the manual, which forwards only /dashboard/.
  const target = `http://${cluster.pdStatusAddresses[0]}/dashboard/`
  await afar.page.setExtraHTTPHeaders({})
  await afar.page.goto((await startProxy(t, target, { 'x-forwarded-for': '192.0.2.1' })).base)
  await afar.page.getByLabel('Token').fill('wrong')
  const [refusal] = await Promise.all([
    afar.page.waitForResponse(one => one.request().headers()['authorization'] === 'Bearer wrong'),
    afar.button('Open').click(),
  ])
  t.equal(refusal.status(), 401)
  await afar.page.getByLabel('Token').fill(token)
  await afar.button('Open').click()
  await t.resolves(afar.shows('.store', 'store'), 'behind a proxy')

  await afar.page.goto(target)
  await afar.shows('.store', 'store')
  await cluster.stopPd(0)
  await t.resolves(afar.shows('[role=alert]', /No current data.*PD is not responding.*when PD last responded/))
})

t.test('with TLS, a browser needs a client certificate and no token', async t => {
  const authority = await new TestAuthority(folder(t)).create()
  const tls = await authority.issue('node', { hosts: ['127.0.0.1'] })
  const secret = join(folder(t), 'secret')
  createClusterSecretFile(secret)
  const keys = { ...roleKeys, 'security.cluster-secret-file': secret }
  const cluster = await startCluster({ stores: 1, tls, pdConfig: keys, storeConfig: keys })
  t.teardown(() => cluster.close())
  const origin = `https://${cluster.pdStatusAddresses[0]}`
  const { certPath, keyPath } = await authority.issue('reader')
  // Chromium does not know the test's CA.
  const options = { ignoreHTTPSErrors: true }
  const reader = await Viewer.open(browser, origin, { ...options, clientCertificates: [{ origin, certPath, keyPath }] })
  await reader.page.locator('.store a').click()
  await t.resolves(reader.shows('#node', 'Uptime'))
  t.same(reader.errors, [])
  await reader.page.close()
  const anonymous = await Viewer.open(browser, origin, options)
  t.match((await anonymous.texts('body')).join(), /sent no TLS certificate/)
  await anonymous.page.close()
})
