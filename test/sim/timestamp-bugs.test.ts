/** Each rule of timestamps that stores obtain has an injected bug, which the drill of seed 1 catches by the rule that its file names. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import t from 'tap'
import { runSeed } from '../../src/sim/run.js'
import { isLong } from '../long.js'

interface Bug {
  readonly name: string
  readonly what: string
  readonly oracle: string
  readonly mistakes: readonly string[]
}
interface Tools {
  readonly ownPlants: string
  readPlants(folder: string): Bug[]
  buildPlanted(bug: Bug, outfile: string): Promise<void>
}

const tools = (await import(new URL('../../../scripts/plants.mjs', import.meta.url).href)) as Tools
const bugs = tools.readPlants(tools.ownPlants).filter(({ name }) => name.startsWith('obtained-'))
const onlyDrill = { seed: 1, untilMs: 0, print: undefined }

t.test('the drill passes without a bug, and every bug fits the sources', async t => {
  t.equal((await runSeed('cluster', onlyDrill)).failure, undefined)
  t.equal(bugs.length, 10)
  t.same(
    bugs.flatMap(({ mistakes }) => mistakes),
    [],
  )
})

// A build for each bug takes a second.
if (isLong)
  t.test('the drill catches the bugs', async t => {
    // Inside the checkout, where a bundle finds its packages.
    const parent = fileURLToPath(new URL('../../injected-bugs', import.meta.url))
    mkdirSync(parent, { recursive: true })
    const folder = mkdtempSync(join(parent, 'drill-'))
    t.teardown(() => {
      rmSync(folder, { recursive: true, force: true })
    })
    for (const bug of bugs) {
      const bundle = join(folder, `${bug.name}.js`)
      await tools.buildPlanted(bug, bundle)
      const patched = (await import(pathToFileURL(bundle).href)) as { readonly runSeed: typeof runSeed }
      t.equal((await patched.runSeed('cluster', onlyDrill)).failure?.rule, bug.oracle, `${bug.name}: ${bug.what}`)
    }
  })
