import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import t from 'tap'
import { runLogBackupDrill } from '../../src/sim/log-backup/run.js'
import { isLong, rounds } from '../long.js'

interface Bug {
  readonly name: string
  readonly oracle: string
  readonly test?: string
  readonly mistakes: readonly string[]
}
interface Tools {
  readonly ownPlants: string
  readPlants(folder: string): Bug[]
  buildPlanted(bug: Bug, outfile: string, sourcemap: boolean, contents: string): Promise<void>
}

const tools = (await import(new URL('../../../scripts/plants.mjs', import.meta.url).href)) as Tools
const bugs = tools.readPlants(tools.ownPlants).filter(({ name }) => name.startsWith('log-backup-'))
const options = { untilMs: undefined, print: undefined, wallMs: () => 0 }

t.test('restores of a continuous backup equal the history', async t => {
  for (let seed = 3; seed < 8 * rounds(1, 20); seed += 8) {
    const { failure, operations } = await runLogBackupDrill({ ...options, seed })
    t.equal(failure, undefined, `seed ${seed}`)
    t.ok(operations.ok > 0)
  }
  t.same(
    bugs.map(({ mistakes }) => mistakes),
    [[], [], []],
  )
})

if (isLong)
  t.test('the drill catches the injected bugs', async t => {
    // Inside the checkout, where a bundle finds its packages.
    const parent = fileURLToPath(new URL('../../injected-bugs', import.meta.url))
    mkdirSync(parent, { recursive: true })
    const folder = mkdtempSync(join(parent, 'log-'))
    t.teardown(() => {
      rmSync(folder, { recursive: true, force: true })
    })
    for (const bug of bugs.filter(({ test }) => test === undefined)) {
      const bundle = join(folder, `${bug.name}.js`)
      await tools.buildPlanted(bug, bundle, false, 'export * from "./src/sim/log-backup/run.ts"')
      const patched = (await import(pathToFileURL(bundle).href)) as { runLogBackupDrill: typeof runLogBackupDrill }
      // Any change of timing changes what a seed finds, so several are tried.
      let rule: string | undefined
      for (let seed = 3; rule === undefined && seed < 80; seed += 8)
        rule = (await patched.runLogBackupDrill({ ...options, seed })).failure?.rule
      t.equal(rule, bug.oracle, bug.name)
    }
  })
