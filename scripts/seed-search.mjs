// @ts-check
// Searches for a seed of the simulator that finds an injected bug. A cluster seed takes seconds, so the likeliest are tried first.
import { fork } from 'node:child_process'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { brokenPatch } from './plants.mjs'
import { testFlags } from './testing/node-tuning.mjs'

/**
 * @typedef {{ seed: number, untilMs?: number, disksFail: boolean, hasStoreLeases: boolean, lastPhase?: string }} Options
 * @typedef {{ rule?: string, facts?: string, phase?: string, simulatedMs?: number, isAborted?: boolean }} Verdict
 * @typedef {{ level: string, from: number }} Known
 * @typedef {{ disks: boolean, storeLeases: boolean, phase?: string, plan: RegExp[], known?: Known }} Bug
 * @typedef {{ levels: string[], from?: number, seeds: number, disks: boolean, endsAtMs: number }} Search
 * @typedef {Record<string, number>} Tried  how many seeds of each level have run, and under `recorded` whether the file's has
 */

const self = fileURLToPath(import.meta.url)
const built = new URL('../dist/src/sim/', import.meta.url)
/** A run that takes this long never ends, even on a busy machine. */
const seedMsMax = 600_000
/** The number of seeds in a row whose plan may not fit a bug. */
const unfitMax = 20_000
/** Plans that turn a default off. */
const notDefault = /store leases off|raw reads by lease/
/** Parts of a plan that cost several times the rest of a run. A run that ends after its faults never reaches degraded machines. */
const [manyRegions, degradation] = [/quiet-regions=200/, /; then [^;]*/]

/** A build of the simulator in a process of its own, which runs one seed at a time. */
class Simulator {
  /** @type {import('node:child_process').ChildProcess | undefined} */
  #worker
  /** @type {Promise<unknown>} */
  #last = Promise.resolve()

  /** @param {string} path  of a module that exports `runSeed` */
  constructor(path) {
    this.path = path
  }

  /** @param {string} level @param {Options} options @returns {Promise<Verdict>} */
  run(level, options) {
    const verdict = this.#last.then(() => this.#run(level, options))
    this.#last = verdict
    return verdict
  }

  /** @param {string} level @param {Options} options @returns {Promise<Verdict>} */
  #run(level, options) {
    const worker = (this.#worker ??= fork(self, [this.path], { execArgv: testFlags(process.versions.node) }))
    return new Promise(resolve => {
      /** @param {Verdict} verdict */
      const end = verdict => {
        clearTimeout(timer)
        worker.removeAllListeners('message').removeAllListeners('exit')
        if (verdict.isAborted) this.close()
        resolve(verdict)
      }
      const timer = setTimeout(() => end({ rule: `a run ends (this one did not, in ${seedMsMax / 1_000} s)`, isAborted: true }), seedMsMax)
      worker.on('message', verdict => end(/** @type {Verdict} */ (verdict)))
      worker.on('exit', (code, signal) => end({ rule: `the simulator itself ended (${signal ?? code})`, isAborted: true }))
      worker.send({ level, options })
    })
  }

  close() {
    this.#worker?.kill('SIGKILL')
    this.#worker = undefined
  }
}

/** The simulator without a bug. All searches share it, so that its code is optimized only once. */
export const cleanSimulator = new Simulator(fileURLToPath(new URL('run.js', built)))
/** @type {Map<string, Promise<Verdict>>} */
const cleanVerdicts = new Map()

/** @param {Bug} bug @param {number} seed @param {boolean} disks @returns {Options} */
export const optionsOf = (bug, seed, disks) =>
  ({ seed, disksFail: bug.disks || disks, hasStoreLeases: bug.storeLeases, ...(bug.phase && { lastPhase: bug.phase }) })

/**
 * Whether a cluster seed can show the bug, whether it does so without costly parts that the bug does not need, and the distance between seeds that have the same plan.
 * @param {Bug} bug @param {boolean} disks
 * @returns {Promise<{ fits: (seed: number) => boolean, isLean: (seed: number) => boolean, planSeeds: number }>}
 */
async function plansFor(bug, disks) {
  const { describeSeed, planSeeds } = await import(new URL('cluster/run.js', built).href)
  if (bug.phase === 'drill') {
    // A drill has a cluster of its own, so the seed's plan does not matter.
    const { lastDrillEach } = await import(new URL('run.js', built).href)
    /** @param {number} seed */
    const hasDrill = seed => (seed - (bug.known?.from ?? 0)) % lastDrillEach === 0
    return { fits: hasDrill, isLean: hasDrill, planSeeds }
  }
  /** @param {string} plan */
  const matches = plan => !(bug.storeLeases && notDefault.test(plan)) && bug.plan.every(pattern => pattern.test(plan))
  const costly = bug.phase === 'safety' ? [manyRegions] : [manyRegions, degradation]
  /** @param {number} seed */
  const fits = seed => matches(describeSeed(optionsOf(bug, seed, disks)))
  /** @param {number} seed */
  const isLean = seed => {
    const plan = describeSeed(optionsOf(bug, seed, disks))
    return matches(plan) && !costly.some(part => part.test(plan) && matches(plan.replace(part, '')))
  }
  return { fits, isLean, planSeeds }
}

/**
 * The lean seeds from `from` on. Before each come two with the plan of the `known` seed, which has shown the bug once, if that is lean.
 * @param {Awaited<ReturnType<typeof plansFor>>} plans @param {number} from @param {number | undefined} known
 * @returns {Generator<number, never>}
 */
function* candidates({ isLean, planSeeds }, from, known) {
  let sibling = known !== undefined && isLean(known) ? known : undefined
  for (let seed = from; ; seed++) {
    if (sibling !== undefined) yield* [(sibling += planSeeds), (sibling += planSeeds)]
    for (const last = seed + unfitMax; !isLean(seed); seed++)
      if (seed === last) throw new Error(`none of ${unfitMax} seeds has a plan that fits: correct the key plan in the bug's file`)
    yield seed
  }
}

/**
 * The runs that are left of a search. Each counts in `tried` once it has ended.
 * @param {Bug} bug @param {Search} search @param {Tried} tried
 * @returns {AsyncGenerator<{ level: string, seed: number, counter: string }>}
 */
async function* runsOf(bug, { levels, from, seeds, disks }, tried) {
  const known = from === undefined && levels.includes(bug.known?.level ?? '') ? bug.known : undefined
  const isFit = known?.level !== 'cluster' || (await plansFor(bug, disks)).fits(known.from)
  if (known !== undefined && isFit && !tried['recorded']) yield { level: known.level, seed: known.from, counter: 'recorded' }
  for (const level of known === undefined ? levels : new Set([known.level, ...levels])) {
    const [first, skipped] = [from ?? 1, tried[level] ?? 0]
    const fitting = level === 'cluster' && candidates(await plansFor(bug, disks), first, known?.level === level ? known.from : undefined)
    for (let at = 0; at < seeds; at++) {
      const seed = fitting ? fitting.next().value : first + at
      if (at >= skipped) yield { level, seed, counter: level }
    }
  }
}

/** Runs a seed without the bug, as far as it ran with it. @param {string} level @param {Options} options @param {Verdict} verdict */
function runClean(level, options, { phase, simulatedMs = 0 }) {
  const isCut = options.lastPhase !== undefined && options.lastPhase !== 'drill' && phase === 'safety'
  const cleanOptions = { ...options, ...(isCut && { untilMs: Math.ceil(simulatedMs) + 1 }) }
  const key = JSON.stringify([level, cleanOptions])
  const verdict = cleanVerdicts.get(key) ?? cleanSimulator.run(level, cleanOptions)
  cleanVerdicts.set(key, verdict)
  return verdict
}

/**
 * @param {Bug} bug
 * @param {string} bundle  the simulator with the bug
 * @param {Search} search
 * @param {Tried} before  what an earlier search has tried
 * @param {(tried: Tried) => void} onProgress
 * @returns {Promise<object>} a row of hunt-plants.mjs
 */
export async function searchSeeds(bug, bundle, search, before, onProgress) {
  const [simulator, tried] = [new Simulator(bundle), { ...before }]
  const where = { level: search.levels.join('+'), tried }
  try {
    for await (const { level, seed, counter } of runsOf(bug, search, before)) {
      if (Date.now() > search.endsAtMs) return { status: 'unfinished', ...where }
      const options = optionsOf(bug, seed, search.disks)
      const verdict = await simulator.run(level, options)
      const { rule, facts, isAborted } = verdict
      const cleanRule = rule === undefined ? undefined : (await runClean(level, options, verdict)).rule
      tried[counter] = (tried[counter] ?? 0) + 1
      if (rule !== undefined) return { status: isAborted ? 'aborted' : 'found', level, seed, rule, cleanRule, tried, ...brokenPatch(facts) }
      onProgress(tried)
    }
    return { status: 'not found', ...where }
  } finally {
    simulator.close()
  }
}

if (process.argv[1] === self) {
  const loading = import(pathToFileURL(process.argv[2] ?? '').href)
  process.once('disconnect', () => process.exit())
  /** @param {{ level: string, options: Options }} request */
  const serve = async ({ level, options }) => {
    const { failure, phase, simulatedMs } = await (await loading).runSeed(level, options)
    process.send?.({ rule: failure?.rule, facts: failure?.facts, phase, simulatedMs })
  }
  process.on('message', request => void serve(/** @type {Parameters<typeof serve>[0]} */ (request)))
}
