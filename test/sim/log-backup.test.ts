import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import t from 'tap'
import { runLogBackupDrill } from '../../src/sim/log-backup/run.js'
import type { runSeed } from '../../src/sim/run.js'
import { isLong, rounds } from '../long.js'

interface Plant {
  readonly name: string
  readonly oracle: string
  readonly known: { readonly from: number }
  readonly mistakes: readonly string[]
}
interface Tools {
  readonly ownPlants: string
  readPlants(folder: string): Plant[]
  buildPlanted(plant: Plant, outfile: string): Promise<void>
}

const tools = (await import(new URL('../../../scripts/plants.mjs', import.meta.url).href)) as Tools
const plants = tools.readPlants(tools.ownPlants).filter(({ name }) => name.startsWith('log-backup-'))
const options = { untilMs: undefined, print: undefined }

t.test('restores of a continuous backup equal the history', async t => {
  for (let seed = 3; seed < 8 * rounds(1, 20); seed += 8) {
    const { failure, operations } = await runLogBackupDrill({ ...options, seed, wallMs: () => 0 })
    t.equal(failure, undefined, `seed ${seed}`)
    t.ok(operations.ok > 0)
  }
  t.same(
    plants.map(({ mistakes }) => mistakes),
    [[], [], []],
  )
})

if (isLong)
  t.test('the drill catches the injected bugs', async t => {
    // Inside the checkout, where a bundle finds its packages.
    const parent = fileURLToPath(new URL('../../plants', import.meta.url))
    mkdirSync(parent, { recursive: true })
    const folder = mkdtempSync(join(parent, 'log-'))
    t.teardown(() => {
      rmSync(folder, { recursive: true, force: true })
    })
    for (const plant of plants) {
      const bundle = join(folder, `${plant.name}.js`)
      await tools.buildPlanted(plant, bundle)
      const planted = (await import(pathToFileURL(bundle).href)) as { readonly runSeed: typeof runSeed }
      const { failure } = await planted.runSeed('cluster', {
        ...options,
        seed: plant.known.from,
        hasStoreLeases: false,
      })
      t.equal(failure?.rule, plant.oracle, plant.name)
    }
  })
