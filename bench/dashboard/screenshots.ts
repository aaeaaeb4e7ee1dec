/** `npm run bench -- dashboard screenshots`: takes the README's screenshots from the playground's demo. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '#package'
import { withOwner } from '../harness/cli-service.js'
import { pause } from '../harness/processes.js'
import { launch, playground, Viewer } from './browser.js'

const bytesMax = 150 << 10

if (process.argv.slice(2).join(' ') !== 'screenshots') throw new Error('usage: npm run bench -- dashboard screenshots')
await withOwner(async owner => {
  const browser = await launch(owner)
  const ground = await playground(owner, '--demo')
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
  for (const colorScheme of ['light', 'dark'] as const) {
    await viewer.page.emulateMedia({ colorScheme })
    await viewer.page.locator(`[data-theme=${colorScheme}]`).waitFor()
    const { data } = await devTools.send('Page.captureScreenshot', { format: 'webp', quality: 80 })
    const path = `docs/images/dashboard-${colorScheme}.webp`
    const image = Buffer.from(data, 'base64')
    writeFileSync(join(packageRoot, path), image)
    console.log(`${path}: ${image.length} bytes, of at most ${bytesMax}`)
    if (image.length > bytesMax) process.exitCode = 1
  }
})
