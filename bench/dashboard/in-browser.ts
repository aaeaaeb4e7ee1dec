import { mkdirSync, writeFileSync } from 'node:fs'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { launch, playground, repeat, splitAt, Viewer } from './browser.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { cpuSeconds, pause } from '../harness/processes.js'
import { keyOf } from '../workloads/workloads.js'
import type { Trial } from './trial.js'

const noMerge = ['--set', 'schedule.enable-region-merge=false']
const cpuMs = 30_000
/** From dist/bench/dashboard/. */
const pictures = new URL('../../../docs/images/', import.meta.url)

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const fromMs = performance.now()
  await work()
  return (performance.now() - fromMs) / 1_000
}

async function noteOpening(trial: Trial, viewer: Viewer): Promise<void> {
  const msOf = (script: string): Promise<number> =>
    waitFor(script, patienceMs, () => viewer.page.evaluate<number | undefined>(script))
  const drawn = await msOf('document.querySelectorAll("canvas")[4] && performance.now()')
  const painted = await msOf('performance.getEntriesByName("first-contentful-paint")[0]?.startTime')
  trial.note('first paint, ms', painted, 1_000)
  trial.note('all charts drawn, ms', drawn)
  trial.note('size of page and data, KiB', (await viewer.weightBytes()) / 1_024, 600)
}

export async function measureTimes(trial: Trial): Promise<void> {
  const [browser, ground] = [await launch(trial), await playground(trial, ...noMerge)]
  const { raw } = ground.connection.client
  await splitAt(ground, ['k1', 'k2', 'k3', 'k4'])
  repeat(trial, 100, () => Promise.all([raw.put('k1', 'v'), raw.get('k1')]))
  const viewer = await Viewer.open(browser, ground.dashboard)
  await noteOpening(trial, viewer)
  repeat(trial, 100, () => Promise.all(Array.from({ length: 20 }, () => raw.get('k3/hot'))))
  trial.note(
    'a hot range is the peak of the heat map, s',
    await secondsOf(() => viewer.shows('#heat-cell', /^Peak.*raw k3 … k4$/)),
    60,
  )
  const seen = (store: number, button: string, condition: string): Promise<number> =>
    secondsOf(async () => {
      await viewer.button(button, viewer.card(store)).click()
      await viewer.card(store).getByText(condition, { exact: true }).waitFor()
    })
  for (const { storeId } of ground.stores) {
    trial.note(`the kill of store ${storeId} is seen, s`, await seen(storeId, 'Kill', 'no answer'), 5)
    await seen(storeId, 'Restart', 'up')
  }
  trial.note('a slow disk is named, s', await seen(ground.stores[0]!.storeId, 'Slow disk', 'slow'), 30)
}

/** Under 100 gets a second over up to 100 regions. */
export async function measureCpu(trial: Trial, regions: number): Promise<void> {
  const [browser, ground] = [
    await launch(trial),
    await playground(trial, ...noMerge, '--set', 'schedule.move-cooldown=1s'),
  ]
  const cluster = await KarstCluster.open({ pd: ground.endpoints, folder: '', keyspace: 0 })
  trial.teardown(() => cluster.stop({ isUnused: true }))
  await cluster.split(Array.from({ length: regions - 1 }, (_, at) => keyOf(1 + at)))
  await cluster.leadersSpread()
  // While regions change PD walks over all of them each second, with or without a page.
  await waitFor(
    'PD is idle',
    5 * patienceMs,
    async () => {
      const { pd } = ground.connection
      const [operators, { problemCount }] = await Promise.all([pd.getOperators(), pd.getHealth()])
      return (problemCount === 0 && operators.every(one => one.startedMsAgo > 10_000)) || undefined
    },
    2_000,
  )
  repeat(trial, 1_000, () =>
    Promise.all(
      Array.from({ length: 100 }, (_, at) => ground.connection.client.raw.get(keyOf(Math.floor((at * regions) / 100)))),
    ),
  )
  const percent = async (): Promise<number> => {
    await pause(cpuMs / 2)
    const { pid } = ground.pd[0]!
    const before = cpuSeconds(pid)
    const seconds = await secondsOf(() => pause(cpuMs))
    return (100 * (cpuSeconds(pid) - before)) / seconds
  }
  trial.note('PD without a page, % of a core', await percent())
  await noteOpening(trial, await Viewer.open(browser, ground.dashboard))
  // Each looks at something else, so that they share no more than people would.
  for (const period of ['15 min', '1 h']) await (await Viewer.open(browser, ground.dashboard)).button(period).click()
  trial.note('PD with three pages, % of a core', await percent(), 2)
}

export async function takeScreenshots(trial: Trial): Promise<void> {
  const [browser, ground] = [await launch(trial), await playground(trial, '--demo')]
  const viewer = await Viewer.open(browser, ground.dashboard, { viewport: { width: 1_400, height: 1_035 } })
  const devTools = await viewer.page.context().newCDPSession(viewer.page)
  for (const scene of ['A crash', 'A slow disk']) await viewer.shows('.scene', scene)
  await viewer.shows('.store.warn', 'leads 0')
  await pause(8_000)
  // The picture ends below the Zones panel.
  const height = await viewer.page.evaluate<number>(
    'Math.ceil(document.getElementById("zones").getBoundingClientRect().bottom) + 12',
  )
  await viewer.page.setViewportSize({ width: 1_400, height })
  mkdirSync(pictures, { recursive: true })
  for (const colorScheme of ['light', 'dark'] as const) {
    await viewer.page.emulateMedia({ colorScheme })
    await viewer.page.locator(`[data-theme=${colorScheme}]`).waitFor()
    const { data } = await devTools.send('Page.captureScreenshot', { format: 'webp', quality: 80 })
    writeFileSync(new URL(`dashboard-${colorScheme}.webp`, pictures), data, 'base64')
    trial.note(`docs/images/dashboard-${colorScheme}.webp, KiB`, Buffer.byteLength(data, 'base64') / 1_024, 150)
  }
}
