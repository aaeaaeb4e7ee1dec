#!/usr/bin/env node
// Hunts bugs on purpose: each is built into a simulator of its own, which runs seed after seed until a rule breaks.
//   npm test -- --plants                           all of test/plants
//   npm test -- --plants P4 P9 --seeds 2000        some of them, for longer
//   npm test -- --plants --dir /somewhere          plant files from elsewhere; scripts/plants.mjs says what is in one
//   npm test -- --plants P10 --disks               where disks fail, too: seeds of `karst sim --disks`
//   npm test -- --plants P4 --seed 7 --level raft --log    one seed, event by event
// The seed that finds a plant must pass without it, else it has found something better.
import { fork } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { huntInModel, huntInReads, huntNative, isInNativeReader } from './native-plants.mjs'
import { huntInTest } from './test-plants.mjs'
import { buildPlanted, isSimulated, levelsOf, ownPlants, readPlants } from './plants.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
/** A seed takes a second. One that takes this long goes round in circles. */
const seedMsMax = 180_000

/** In a process of its own: says which seed it is at, then what it came to. */
async function work({ bundle, runs, disksFail, hasStoreLeases }) {
  const planted = await import(pathToFileURL(bundle).href)
  const clean = await import(pathToFileURL(join(root, 'dist/src/sim/run.js')).href)
  const options = { untilMs: undefined, print: undefined, disksFail, hasStoreLeases }
  for (const { level, from, seeds } of runs) {
    for (let seed = from; seed < from + seeds; seed++) {
      process.send({ level, seed })
      const { failure } = await planted.runSeed(level, { ...options, seed })
      if (failure === undefined) continue
      const { failure: other } = await clean.runSeed(level, { ...options, seed })
      return process.send({ level, seed, rule: failure.rule, ...(other && { cleanRule: other.rule }) })
    }
  }
  process.send({ isOver: true })
}

/** @returns where the plant was found; no seed: nowhere */
function hunt(bundle, runs, disksFail, hasStoreLeases) {
  return new Promise(done => {
    const worker = fork(fileURLToPath(import.meta.url), ['--worker'])
    let found
    let at = {}
    const giveUp = () => {
      found ??= { ...at, rule: `a run ends (this one did not, in ${seedMsMax / 1_000} s)` }
      worker.kill('SIGKILL')
    }
    let timer = setTimeout(giveUp, seedMsMax)
    worker.on('message', message => {
      clearTimeout(timer)
      if (message.rule !== undefined || message.isOver) {
        found = message
        worker.disconnect()
        return
      }
      at = message
      timer = setTimeout(giveUp, seedMsMax)
    })
    worker.on('exit', (code, signal) => {
      clearTimeout(timer)
      done(found ?? { ...at, rule: `the simulator itself ended (${signal ?? code})` })
    })
    worker.send({ bundle, runs, disksFail, hasStoreLeases })
  })
}

const row = cells => cells.map((cell, at) => String(cell).padEnd([22, 9, 7, 7, 0][at])).join('  ').trimEnd()

function say(plant, result, flags) {
  const { name, what, oracle } = plant
  if (flags.json) {
    console.log(JSON.stringify({ name, what, oracle, ...result }))
    return
  }
  const remarks = [
    result.cleanRule && '— but the seed fails without the plant, too', result.rule && oracle && result.rule !== oracle && `(expected: ${oracle})`,
  ]
  const foundBy = result.mistakes?.join('; ') ?? [result.rule, ...remarks].filter(Boolean).join(' ')
  console.log(row([name, result.status === 'found' ? result.seed : result.status, result.level ?? '-', result.seconds ?? '-', foundBy]))
}

async function huntOne(plant, folder, flags) {
  const { mistakes } = plant
  if (mistakes.length > 0) return { status: 'stale', mistakes }
  if (plant.test !== undefined) return huntInTest(plant, mkdtempSync(join(folder, 'test-')))
  if (plant.isForModel || plant.isForReads) {
    const known = flags.from === undefined && plant.known !== undefined ? [plant.known] : []
    return await (plant.isForModel ? huntInModel : huntInReads)(plant, mkdtempSync(join(folder, 'model-')), [...known, { from: Number(flags.from ?? 1), seeds: Number(flags.seeds) }])
  }
  if (isInNativeReader(plant)) return await huntNative(plant, mkdtempSync(join(folder, 'native-')))
  if (!isSimulated(plant)) return { status: 'elsewhere', mistakes: ['it fits, and sits where no simulated code is'] }
  const bundle = join(folder, `${plant.name.replace(/[^\w-]/g, '_')}.js`)
  try {
    await buildPlanted(plant, bundle)
  } catch (error) {
    return { status: 'stale', mistakes: [`it does not build: ${error.errors?.[0]?.text ?? error.message}`] }
  }
  const started = performance.now()
  const levels = flags.level === undefined ? levelsOf(plant) : [flags.level]
  const runs = levels.map(level => ({ level, from: Number(flags.from ?? 1), seeds: Number(flags.seeds) }))
  if (flags.from === undefined && levels.includes(plant.known?.level)) runs.unshift(plant.known)
  const { isOver, ...found } = await hunt(bundle, runs, plant.disks || flags.disks === true, plant.storeLeases)
  const seconds = ((performance.now() - started) / 1_000).toFixed(1)
  return isOver ? { status: 'not found', level: levels.join('+'), seconds } : { status: 'found', ...found, seconds }
}

/** One seed with the plant in it, for reading. */
async function replay(plant, folder, flags) {
  const bundle = join(folder, 'replay.js')
  await buildPlanted(plant, bundle, 'inline')
  const { runSeed, report } = await import(pathToFileURL(bundle).href)
  const print = flags.log ? text => { console.log(text) } : undefined
  const outcome = await runSeed(flags.level ?? levelsOf(plant)[0], { seed: Number(flags.seed), untilMs: undefined, print, disksFail: plant.disks || flags.disks === true, hasStoreLeases: plant.storeLeases })
  console.log(report(outcome, `this+${plant.name}`))
}

async function main() {
  const text = { type: 'string' }
  const { values: flags, positionals: names } = parseArgs({
    allowPositionals: true,
    options: {
      dir: { ...text, default: ownPlants }, seeds: { ...text, default: '300' }, from: text, jobs: { ...text, default: '2' },
      level: text, seed: text, log: { type: 'boolean' }, json: { type: 'boolean' },
      disks: { type: 'boolean' },
    },
  })
  const all = readPlants(resolve(process.env.INIT_CWD ?? '.', flags.dir))
  const unknown = names.filter(name => !all.some(plant => plant.name === name))
  if (unknown.length > 0 || all.length === 0) throw new Error(`no plant ${unknown.join(' ')} in ${flags.dir}`)
  const chosen = names.length > 0 ? all.filter(plant => names.includes(plant.name)) : all
  mkdirSync(join(root, 'dist/plants'), { recursive: true })
  const folder = mkdtempSync(join(root, 'dist/plants/'))
  try {
    if (flags.seed !== undefined) return await replay(chosen[0], folder, flags)
    if (!flags.json) console.log(row(['plant', 'seed', 'level', 'seconds', 'found by']))
    const results = []
    const queue = [...chosen]
    await Promise.all(Array.from({ length: Number(flags.jobs) }, async () => {
      for (let plant = queue.shift(); plant !== undefined; plant = queue.shift()) {
        const result = await huntOne(plant, folder, flags)
        results.push(result)
        say(plant, result, flags)
      }
    }))
    const found = results.filter(({ status, cleanRule }) => status === 'found' && cleanRule === undefined).length
    if (!flags.json) console.log(`${found} of ${chosen.length} found`)
    process.exitCode = found === chosen.length ? 0 : 1
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

if (process.argv[2] === '--worker') {
  // Whoever wanted to know is gone, or knows.
  process.once('disconnect', () => { process.exit() })
  process.once('message', message => { void work(message) })
} else {
  await main()
}
