/** A release never changes, and virtual time is deterministic. So its outcomes are cached in its build folder, by a hash of the inputs. */
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildRelease, floorCommit } from '../releases.js'
import type { Outcome, Program } from './program.js'
import { chargedRequests, releasedSimulator } from './simulator.js'
import { runInVirtualTime } from './virtual-time.js'

/** The modules of this tree that shape a release's run. */
const modules = [
  ...['calls', 'ledger', 'run-program', 'same-machines', 'simulator', 'virtual-time'].map(name => `./${name}.js`),
  ...['drive', 'random', 'sim-env'].map(name => `../../../src/sim/${name}.js`),
]
const commonInputs = createHash('sha256').update(chargedRequests.join())
for (const path of modules) commonInputs.update(readFileSync(new URL(path, import.meta.url)))

export async function outcomeOfRelease(program: Program): Promise<Outcome> {
  const folder = join(buildRelease(floorCommit), 'program-outcomes')
  const path = join(folder, `${commonInputs.copy().update(JSON.stringify(program)).digest('hex')}.json`)
  if (existsSync(path)) return JSON.parse(readFileSync(path, 'utf8')) as Outcome
  const outcome = await runInVirtualTime(await releasedSimulator(), program)
  mkdirSync(folder, { recursive: true })
  // Another run may read the cache meanwhile.
  writeFileSync(`${path}.${process.pid}`, JSON.stringify(outcome))
  renameSync(`${path}.${process.pid}`, path)
  return outcome
}
