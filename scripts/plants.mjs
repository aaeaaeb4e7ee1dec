// Bugs on purpose: what a plant file says, whether it still fits the sources, and a build of the simulator with it.
//
//   name = "P4"                                     absent: the file's name
//   what = "a leader commits an entry of an older term by counting replicas"
//   oracle = "a leader counts replicas only …"      the rule that should break; may be absent
//   disks = true                                    it shows only where disks fail, too (`karst sim --disks`)
//   store-leases = false                            it shows only without leases between stores; the other bugs run on the defaults
//   plan = ["clients of", "barriers=[1-9]"]         only cluster seeds whose plan matches these regular expressions can show it; may be absent
//   phase = "safety"                                a cluster seed may end after its faults. "verdict": after the check of its histories.
//                                                   "drill": only the drill of the seed below runs, and a search tries other seeds with that drill
//   seed = 1697                                     a seed that found it, which is tried first; may be absent
//   level = "raft"                                  the level of that seed; absent: cluster. "model": the engine's model test searches for it,
//                                                   and "reads": the differential test of the read path
//   test = "coprocessor/pool/shortcuts"             a test file that finds it, in place of a simulation; may be absent
//   [[change]]                                      one or more, made in this order
//   file = "src/raft/raft-replication.ts"           from the root; TypeScript of src/ is hunted in the simulator, native/mvcc/* by its differential test
//   find = '''exact text that is there once'''
//   put = '''what stands there instead'''           absent: nothing
import { build } from 'esbuild'
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { getStaticTOMLValue, parseTOML } from 'toml-eslint-parser'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
export const ownPlants = join(root, 'test/injected-bugs')

/** All plant files of a folder, by name. What is no plant has `mistakes`. */
export function readPlants(folder) {
  return readdirSync(folder).filter(name => name.endsWith('.toml')).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    .map(name => readPlant(join(folder, name)))
}

function readPlant(path) {
  const plant = { name: basename(path, '.toml'), path, what: '', oracle: undefined, disks: false, storeLeases: true, plan: [], changes: [], mistakes: [] }
  const mistake = text => { plant.mistakes.push(text) }
  let said
  try {
    said = getStaticTOMLValue(parseTOML(readFileSync(path, 'utf8')))
  } catch (error) {
    mistake(`line ${error.lineNumber ?? '?'}: ${error.message}`)
    return plant
  }
  for (const key of Object.keys(said)) if (!['name', 'what', 'oracle', 'disks', 'store-leases', 'plan', 'phase', 'seed', 'level', 'test', 'change'].includes(key)) mistake(`nobody knows the key ${key}`)
  for (const key of ['name', 'what', 'oracle']) if (typeof said[key] === 'string') plant[key] = said[key]
  plant.disks = said.disks === true
  plant.storeLeases = said['store-leases'] !== false
  try {
    plant.plan = (said.plan ?? []).map(pattern => new RegExp(pattern))
  } catch {
    mistake('plan must be a list of regular expressions')
  }
  if ([undefined, 'drill', 'safety', 'verdict'].includes(said.phase)) plant.phase = said.phase
  else mistake('phase must be "drill", "safety" or "verdict"')
  if (said.phase === 'drill' && said.seed === undefined) mistake('phase "drill" needs a seed that has the drill')
  if (typeof said.test === 'string') plant.test = said.test
  plant.isForModel = said.level === 'model'
  plant.isForReads = said.level === 'reads'
  if (Number.isSafeInteger(said.seed) && said.seed >= 0) plant.known = { level: said.level ?? 'cluster', from: said.seed, seeds: 1 }
  else if (said.seed !== undefined) mistake('seed must be a whole number, 0 or greater')
  if (![undefined, 'raft', 'cluster', 'disaster', 'model', 'reads'].includes(said.level)) mistake('level must be "raft", "cluster", "disaster", "model" or "reads"')
  if (!Array.isArray(said.change) || said.change.length === 0) mistake('there is no [[change]]')
  else for (const { file, find, put = '' } of said.change) {
    if ([file, find, put].every(text => typeof text === 'string') && find !== '') plant.changes.push({ file, find, put })
    else mistake('a [[change]] has texts for file, find and put')
  }
  if (plant.mistakes.length === 0) plantedFiles(plant)
  return plant
}

/** Writes the seed that has found a bug into its file. A bug that a test file finds has none. */
export function recordSeed({ path, known }, { level, seed }) {
  if (level === 'test' || level === 'native' || (known?.level === level && known.from === seed)) return
  const text = readFileSync(path, 'utf8')
  const end = text.search(/^\[\[change\]\]/m)
  const keys = text.slice(0, end).replace(/^(seed|level) = .*\n/gm, '').trimEnd()
  writeFileSync(path, `${keys}\nseed = ${seed}\n${level === 'cluster' ? '' : `level = "${level}"\n`}\n${text.slice(end)}`)
}

/** @returns path from the root → its text with the plant in it. What does not fit is added to the plant's mistakes. */
export function plantedFiles(plant) {
  const texts = new Map()
  for (const { file, find, put } of plant.changes) {
    const path = join(root, file)
    if (!existsSync(path) || !statSync(path).isFile()) {
      plant.mistakes.push(`there is no ${file}`)
      continue
    }
    const parts = (texts.get(file) ?? readFileSync(path, 'utf8')).split(find)
    if (parts.length === 2) texts.set(file, parts.join(put))
    else plant.mistakes.push(`${file} has this text ${parts.length - 1} times, not once: ${find.trim().split('\n')[0]}`)
  }
  return texts
}

/** A patch is not type-checked, so one that uses a renamed symbol builds, and then throws. @returns what overrides a find, if `facts` show that */
export function brokenPatch(facts = '') {
  const error = /[\w$.#]+ is not (defined|a function)\b/.exec(facts)?.[0]
  return error === undefined ? undefined : { status: 'stale', mistakes: [`the patched code throws: ${error}`] }
}

let sourcesHash

/** A hash of the sources, the patch and the way to search for it. Docs, tests and the recorded seed are not part of it. */
export function fingerprintOf({ changes, test, disks, storeLeases, plan, phase }, search) {
  sourcesHash ??= ['src', 'native'].flatMap(folder => readdirSync(join(root, folder), { recursive: true }).map(path => join(folder, path)))
    .filter(path => /\.(ts|cc|c|h)$/.test(path)).sort()
    .reduce((hash, path) => hash.update(`${path}\0`).update(readFileSync(join(root, path))), createHash('sha256')).digest('hex')
  const text = JSON.stringify([sourcesHash, changes, test, disks, storeLeases, plan.map(String), phase, search])
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}

/** Where a plant can be seen: what sits in raft/ (or in the simulator's own disk) is looked for at raft level first. */
export function levelsOf({ changes, known, phase }) {
  if (known?.level === 'disaster') return ['disaster']
  if (phase === 'drill') return ['cluster']
  return changes.some(({ file }) => /^src\/(raft|sim)\//.test(file)) ? ['raft', 'cluster'] : ['cluster']
}

export const isSimulated = ({ changes, isForModel, isForReads, test }) => !isForModel && !isForReads && test === undefined && changes.some(({ file }) => /^src\/.*\.ts$/.test(file))

const simulator = 'export { runSeed, runTwice } from "./src/sim/run.ts"; export { report } from "./src/sim/outcome.ts"'

/** The simulator with the plant in it, as one module that exports runSeed, runTwice and report. `contents` names another entry point. */
export async function buildPlanted(plant, outfile, sourcemap = false, contents = simulator) {
  const texts = plantedFiles(plant)
  await build({
    absWorkingDir: root, outfile, bundle: true, packages: 'external', format: 'esm', platform: 'node', target: 'node26',
    sourcemap, logLevel: 'silent', external: ['#first-use', '#package'],
    stdin: { contents, resolveDir: root },
    plugins: [{
      name: 'plant',
      setup: ({ onLoad }) => {
        onLoad({ filter: /\.ts$/ }, ({ path }) => {
          const text = texts.get(path.slice(root.length + 1))
          return text === undefined ? undefined : { contents: text, loader: 'ts' }
        })
      },
    }],
  })
}
