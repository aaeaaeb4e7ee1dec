/** `karst sim --plant`: runs a build of the simulator that contains bugs from test/injected-bugs. The bugs themselves stay outside src/. */
import { existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { packageRoot as root } from '#package'
import type { Command } from 'commander'
import { report } from './outcome.js'
import { runSeed, runTwice } from './run.js'

export interface Simulator {
  readonly runSeed: typeof runSeed
  readonly runTwice: typeof runTwice
  readonly report: typeof report
  /** The build contains injected bugs, so a search over many seeds ends at the first failure. */
  readonly hasBugs: boolean
  /** One of the bugs shows only with `--disks`. */
  readonly needsDiskFaults: boolean
  /** One of the bugs shows only with `--no-store-leases`. */
  readonly needsRaftHeartbeats: boolean
}

interface Bug {
  readonly name: string
  readonly disks: boolean
  readonly storeLeases: boolean
  readonly changes: readonly unknown[]
  readonly mistakes: string[]
}

/** The exports of scripts/plants.mjs. */
interface BugTools {
  readonly ownPlants: string
  readPlants(folder: string): Bug[]
  plantedFiles(bug: Bug): unknown
  isSimulated(bug: Bug): boolean
  buildPlanted(bug: Bug, outfile: string): Promise<void>
}

export function addBugOption(sim: Command): void {
  sim.option(
    '--plant <names>',
    'inject bugs from test/injected-bugs, comma-separated: P2,P47; implies --usual-knobs; needs a git checkout of karst',
  )
}

/** For a subcommand that would otherwise ignore the option, and pass. @throws CommanderError */
export function refuseBugOption(sim: Command): void {
  const { plant } = sim.opts<{ plant?: string }>()
  if (plant !== undefined) sim.error(`error: this command takes no --plant; run npm test -- --injected-bugs ${plant}`)
}

async function loadTools(): Promise<BugTools | undefined> {
  if (!existsSync(join(root, 'test/injected-bugs'))) return undefined
  try {
    return (await import(pathToFileURL(join(root, 'scripts/plants.mjs')).href)) as BugTools
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ERR_MODULE_NOT_FOUND') return undefined
    throw error
  }
}

/** The simulator that the options of `sim` select. @throws CommanderError if the bugs cannot be injected */
export async function simulatorFor(sim: Command): Promise<Simulator> {
  const { plant } = sim.opts<{ plant?: string }>()
  if (plant === undefined)
    return { runSeed, runTwice, report, hasBugs: false, needsDiskFaults: false, needsRaftHeartbeats: false }
  const tools =
    (await loadTools()) ??
    sim.error(
      'error: --plant needs test/injected-bugs, the sources and the development dependencies, ' +
        'which this installation lacks. Run it in a git checkout of karst: npm run sim -- --plant NAME',
    )
  const known = tools.readPlants(tools.ownPlants).filter(bug => bug.mistakes.length > 0 || tools.isSimulated(bug))
  const names = [...new Set(plant.split(',').map(name => name.trim()))]
  const bugs = names.map(
    name =>
      known.find(bug => bug.name === name) ??
      sim.error(
        `error: --plant: no injected bug is named "${name}"; choose from ${known.map(bug => bug.name).join(' ')}`,
      ),
  )
  const all: Bug = {
    name: names.join(),
    disks: bugs.some(bug => bug.disks),
    storeLeases: bugs.every(bug => bug.storeLeases),
    changes: bugs.flatMap(bug => bug.changes),
    mistakes: [],
  }
  tools.plantedFiles(all)
  const [mistake] = [...bugs, all].flatMap(bug => bug.mistakes)
  if (mistake !== undefined)
    sim.error(`error: --plant ${all.name} cannot be applied to the sources: ${mistake}. Try one bug at a time.`)
  // Build inside the checkout, where the bundle can resolve its packages.
  mkdirSync(join(root, 'dist/injected-bugs'), { recursive: true })
  const folder = mkdtempSync(join(root, 'dist/injected-bugs/'))
  try {
    await tools.buildPlanted(all, join(folder, 'sim.js'))
    const built = (await import(pathToFileURL(join(folder, 'sim.js')).href)) as Pick<
      Simulator,
      'runSeed' | 'runTwice' | 'report'
    >
    // Append `--plant` to the replay command with which a failure report ends.
    return {
      ...built,
      report: (...args) => `${built.report(...args)} --plant ${all.name}`,
      hasBugs: true,
      needsDiskFaults: all.disks,
      needsRaftHeartbeats: !all.storeLeases,
    }
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}
