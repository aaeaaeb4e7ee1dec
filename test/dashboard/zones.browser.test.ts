/** `karst playground --geo` in Chromium. Its six processes and its waits for heartbeats make it a test of the long suite. */
import t from 'tap'
import { launch, playground, repeat, Viewer } from '../../bench/dashboard/browser.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import { isLong } from '../long.js'

t.test(
  'the dashboard shows the zones of a playground, and can cut off and reconnect the one that serves it',
  { skip: !isLong },
  async t => {
    const [browser, ground] = await Promise.all([launch(t), playground(t, '--geo')])
    const [, inB = '', inC = ''] = ground.endpoints
    repeat(t, 200, () => ground.connection.client.raw.put('load', 'some text '.repeat(500), { timeoutMs: 1_000 }))
    const viewer = await Viewer.open(browser, `${ground.dashboard}#zones`)
    const card = (zone: string) => viewer.page.locator(`.site[aria-label="zone ${zone}"]`)
    const [, , , roundTrip] = await waitFor(
      'the link from a to c',
      patienceMs,
      async () =>
        (await viewer.rows('zones')).find(
          ([from, to, link, , traffic]) => `${from} ${to} ${link}` === 'a c up' && traffic!.endsWith('B/s'),
        ),
      500,
    )
    t.ok(parseFloat(roundTrip!) >= 70, `the round trip is ${roundTrip}`)
    await viewer.shows('.site[aria-label="zone a"]', '1 of 1 store up, 1 leader')
    t.equal((await karst(['kv', 'put', 'hello', 'world', '--pd', inC])).code, 0)

    await viewer.button('Cut off zone', card('c')).click()
    await viewer.shows('#zones tbody tr', /^acdisconnected–––$/)
    t.equal(
      (await karst(['kv', 'get', 'hello', '--pd', inC, '--timeout', '2s'])).code,
      1,
      'a program in c is cut off too',
    )
    await viewer.button('Reconnect zone', card('c')).click()
    await viewer.shows('#zones tbody tr', /^acup/)

    await viewer.button('Cut off zone', card('a')).click()
    await viewer.shows('#no-data', 'Open the dashboard of zone b')
    await waitFor(
      'b serves without a',
      patienceMs,
      async () => (await karst(['kv', 'get', 'hello', '--pd', inB])).out === 'world\n' || undefined,
    )
    await viewer.button('Reconnect zone', viewer.page.locator('#no-data')).click()
    await viewer.shows('#health h2', 'Healthy')
  },
)
