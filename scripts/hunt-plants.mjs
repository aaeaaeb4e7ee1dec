#!/usr/bin/env node
// Hunts bugs on purpose: each is built into a simulator of its own, which runs seed after seed until a rule breaks.
//   npm test -- --injected-bugs                           all of test/injected-bugs
//   npm test -- --injected-bugs P4 P9 --seeds 2000        some of them, for longer
//   npm test -- --injected-bugs --dir /somewhere          plant files from elsewhere; scripts/plants.mjs says what is in one
//   npm test -- --injected-bugs P10 --disks               where disks fail, too: seeds of `karst sim --disks`
//   npm test -- --injected-bugs P4 --seed 7 --level raft --log    one seed, event by event
//   npm test -- --injected-bugs --record --progress FILE  write each new seed into its bug's file; a second call continues from FILE
//   npm test -- --injected-bugs --minutes 5 --except '^native-'   start no run after 5 minutes; leave out the names that match
// A bug is found if a seed or test fails with it and passes without it. A crash or a timeout is no find.
// Another rule than the file's `oracle` may break first. That counts, and the summary names those bugs.
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { huntInModel, huntInReads, huntNative, isInNativeReader } from './native-plants.mjs'
import { searchInTest } from './test-injected-bugs.mjs'
import { buildPlanted, fingerprintOf, isSimulated, levelsOf, ownPlants, readPlants, recordSeed } from './plants.mjs'
import { cleanSimulator, optionsOf, searchSeeds } from './seed-search.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')

const row = cells => cells.map((cell, at) => String(cell).padEnd([30, 12, 7, 7, 0][at])).join('  ').trimEnd()

/** The `rule` of a test is the name of its case, which a bug's file need not give. */
const isOtherRule = ({ oracle }, { rule, level }) => rule !== undefined && oracle !== undefined && level !== 'test' && rule !== oracle

function say(plant, result, flags) {
  const { name, what, oracle } = plant
  if (flags.json) {
    console.log(JSON.stringify({ name, what, oracle, ...result }))
    return
  }
  const remarks = [
    result.cleanRule && '— but the seed fails without the plant, too', isOtherRule(plant, result) && `(expected: ${oracle})`,
  ]
  const foundBy = result.mistakes?.join('; ') ?? [result.rule, ...remarks].filter(Boolean).join(' ')
  console.log(row([name, isFound(result) ? result.seed : result.status.replace(/^found$/, 'unproven'), result.level ?? '-', result.seconds ?? '-', foundBy]))
}

const isFound = result => result?.status === 'found' && result.cleanRule === undefined

/** The result for each bug so far. With `--progress`, it outlives the process, and counts while the sources and the patch stay the same. */
function openProgress({ progress: file, from, level, disks }) {
  const path = file && resolve(process.env.INIT_CWD ?? '.', file)
  const results = path && existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}
  const fingerprint = plant => path && fingerprintOf(plant, { from, level, disks })
  const resultOf = plant => (results[plant.name]?.fingerprint === fingerprint(plant) ? results[plant.name] : undefined)
  const save = (plant, result) => {
    results[plant.name] = { ...result, fingerprint: fingerprint(plant) }
    if (!path) return
    writeFileSync(`${path}.new`, `${JSON.stringify(results, undefined, 1)}\n`)
    renameSync(`${path}.new`, path)
  }
  return { resultOf, save }
}

async function huntOne(plant, folder, flags, progress, endsAtMs) {
  const { mistakes } = plant
  if (mistakes.length > 0) return { status: 'stale', mistakes }
  if (plant.test !== undefined) return searchInTest(plant, folder)
  if (plant.isForModel || plant.isForReads) {
    const known = flags.from === undefined && plant.known !== undefined ? [plant.known] : []
    return await (plant.isForModel ? huntInModel : huntInReads)(plant, folder, [...known, { from: Number(flags.from ?? 1), seeds: Number(flags.seeds) }])
  }
  if (isInNativeReader(plant)) return await huntNative(plant, folder)
  if (!isSimulated(plant)) return { status: 'elsewhere', mistakes: ['it fits, and sits where no simulated code is'] }
  const bundle = join(folder, `${plant.name.replace(/[^\w-]/g, '_')}.js`)
  try {
    await buildPlanted(plant, bundle)
  } catch (error) {
    return { status: 'stale', mistakes: [`it does not build: ${error.errors?.[0]?.text ?? error.message}`] }
  }
  const started = performance.now()
  const levels = flags.level === undefined ? levelsOf(plant) : [flags.level]
  const search = { levels, from: flags.from && Number(flags.from), seeds: Number(flags.seeds), disks: flags.disks === true, endsAtMs }
  const onProgress = tried => { progress.save(plant, { status: 'unfinished', tried }) }
  const result = await searchSeeds(plant, bundle, search, progress.resultOf(plant)?.tried ?? {}, onProgress)
  return { ...result, seconds: ((performance.now() - started) / 1_000).toFixed(1) }
}

/** One seed with the plant in it, for reading. */
async function replay(plant, folder, flags) {
  const bundle = join(folder, 'replay.js')
  await buildPlanted(plant, bundle, 'inline')
  const { runSeed, report } = await import(pathToFileURL(bundle).href)
  const print = flags.log ? text => { console.log(text) } : undefined
  const outcome = await runSeed(flags.level ?? levelsOf(plant)[0], { ...optionsOf(plant, Number(flags.seed), flags.disks === true), print })
  console.log(report(outcome, `this+${plant.name}`))
}

async function main() {
  const text = { type: 'string' }
  const { values: flags, positionals: names } = parseArgs({
    allowPositionals: true,
    options: {
      dir: { ...text, default: ownPlants }, seeds: { ...text, default: '100' }, from: text, jobs: { ...text, default: '2' },
      level: text, seed: text, log: { type: 'boolean' }, json: { type: 'boolean' },
      disks: { type: 'boolean' }, record: { type: 'boolean' }, progress: text, minutes: text, except: text,
    },
  })
  const all = readPlants(resolve(process.env.INIT_CWD ?? '.', flags.dir))
  const unknown = names.filter(name => !all.some(plant => plant.name === name))
  if (unknown.length > 0 || all.length === 0) throw new Error(`no plant ${unknown.join(' ')} in ${flags.dir}`)
  const chosen = all.filter(({ name }) => (names.length === 0 || names.includes(name)) && !(flags.except && new RegExp(flags.except).test(name)))
  const endsAtMs = Date.now() + 60_000 * Number(flags.minutes ?? Infinity)
  mkdirSync(join(root, 'dist/plants'), { recursive: true })
  const folder = mkdtempSync(join(root, 'dist/plants/'))
  try {
    if (flags.seed !== undefined) return await replay(chosen[0], folder, flags)
    if (!flags.json) console.log(row(['plant', 'seed', 'level', 'seconds', 'found by']))
    const progress = openProgress(flags)
    const queue = [...chosen]
    await Promise.all(Array.from({ length: Number(flags.jobs) }, async () => {
      for (let plant = queue.shift(); plant !== undefined; plant = queue.shift()) {
        if (isFound(progress.resultOf(plant)) || Date.now() > endsAtMs) continue
        const own = mkdtempSync(join(folder, 'bug-'))
        const result = await huntOne(plant, own, flags, progress, endsAtMs)
        rmSync(own, { recursive: true, force: true })
        if (flags.record && isFound(result)) recordSeed(plant, result)
        progress.save(plant, result)
        say(plant, result, flags)
      }
    }))
    const found = chosen.filter(plant => isFound(progress.resultOf(plant)))
    if (!flags.json) {
      const list = (title, plants) => plants.length > 0 && console.log(`${title}: ${plants.map(({ name }) => name).join(' ')}`)
      list('found by another rule than expected', found.filter(plant => isOtherRule(plant, progress.resultOf(plant))))
      list('not found', chosen.filter(plant => !found.includes(plant)))
      console.log(`${found.length} of ${chosen.length} found`)
    }
    process.exitCode = found.length === chosen.length ? 0 : 1
  } finally {
    cleanSimulator.close()
    rmSync(folder, { recursive: true, force: true })
  }
}

await main()
