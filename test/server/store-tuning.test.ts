import { execFile } from 'node:child_process'
import { getPriority } from 'node:os'
import { promisify } from 'node:util'
import t from 'tap'
import { growthPercentOf } from '../../src/runtime/process/heap-growth.js'

const module = new URL('../../src/server/process/store-tuning.js', import.meta.url).href

/** Whether the call changes a flag of V8. The version tag of its code cache is a hash that includes the flags. */
async function changesFlags(argument: string, ...nodeFlags: readonly string[]): Promise<boolean> {
  const program = `
    import { cachedDataVersionTag } from 'node:v8'
    import { tuneStoreProcess } from ${JSON.stringify(module)}
    const before = cachedDataVersionTag()
    tuneStoreProcess(${argument})
    console.log(cachedDataVersionTag() !== before)`
  const args = [...nodeFlags, '--input-type=module', '-e', program]
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args)
  if (stderr !== '') throw new Error(stderr)
  return JSON.parse(stdout) as boolean
}

t.test("a store sets its heap's growth, unless the setting is 0 or Node's command line sets it", async t => {
  t.same(
    await Promise.all([
      changesFlags(''),
      changesFlags('{ heapGrowthPercent: 0, backgroundNice: 0 }'),
      changesFlags('', '--heap-growing-percent=30'),
    ]),
    [true, false, false],
  )
})

const mib = 1 << 20

/**
 * Builds a live heap of 64 MiB, and then makes old garbage of ten times that size.
 * @param steps  in which order the process becomes ready and builds its heap, which it does without a pause
 * @returns the old generation's largest growth in MiB, and the number of full collections
 */
async function heapGrowth(limitMib: number, steps: string): Promise<{ grownMib: number; collections: number }> {
  const program = `
    import { setTimeout as sleep } from 'node:timers/promises'
    import { getHeapSpaceStatistics } from 'node:v8'
    import { tuneStoreProcess } from ${JSON.stringify(module)}
    const oldMib = () => getHeapSpaceStatistics().find(space => space.space_name === 'old_space').space_used_size / ${mib}
    const oneMib = () => Array.from({ length: 128 }, () => new Array(1_024).fill(0.5))
    const { onReady } = tuneStoreProcess({ heapGrowthPercent: 400, heapGrowthBytes: ${limitMib * mib}, backgroundNice: 0 })
    const build = () => void (globalThis.live = Array.from({ length: 64 }, oneMib))
    ${steps}
    const liveMib = oldMib()
    let [most, last, collections] = [0, 0, 0]
    const recent = []
    for (let at = 0; at < 640; at++) {
      recent[at % 4] = oneMib()
      if (oldMib() < last - 4) collections++
      most = Math.max(most, (last = oldMib()))
      await sleep(1)
    }
    console.log(JSON.stringify({ grownMib: Math.round(most - liveMib), collections }))`
  const flags = ['--expose-gc', '--max-semi-space-size=1']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--input-type=module', '-e', program])
  return JSON.parse(stdout) as { grownMib: number; collections: number }
}

t.test("a large heap's growth is limited in bytes", async t => {
  const whileServing = 'onReady(); build(); await sleep(300); gc()'
  const atStart = 'await sleep(300); build(); gc(); onReady()'
  for (const steps of [whileServing, atStart]) {
    const limited = await heapGrowth(64, steps)
    // At the limit V8 only begins to mark, and the heap grows until it has finished.
    t.ok(limited.grownMib <= 2 * 64 && limited.collections <= 40, `${steps}: ${JSON.stringify(limited)}`)
  }
  const unlimited = await heapGrowth(0, whileServing)
  t.ok(unlimited.grownMib > 200, `without a limit: ${JSON.stringify(unlimited)}`)
})

t.test('a small heap keeps its percentage, and a huge one can still grow', async t => {
  const percentAt = (oldMib: number, percent = 400): number =>
    growthPercentOf({ percent, bytesMax: 256 * mib }, oldMib * mib)
  t.same([percentAt(30), percentAt(64), percentAt(65), percentAt(256), percentAt(1e5)], [400, 400, 320, 83, 10])
  t.equal(percentAt(1e5, 5), 5)
})

/** Starts at a nice value 3 above this process's. @returns how far a background thread and the main thread end up above that */
async function niceSteps(setUp: string): Promise<unknown> {
  const native = JSON.stringify(new URL('../../src/engine/native.js', import.meta.url).href)
  const thread = `
    import { getPriority } from 'node:os'
    import { parentPort } from 'node:worker_threads'
    import { addon } from ${native}
    addon.lowerThreadPriority()
    addon.lowerThreadPriority()
    parentPort.postMessage(getPriority())`
  const program = `
    import { once } from 'node:events'
    import { getPriority, setPriority } from 'node:os'
    import { Worker } from 'node:worker_threads'
    import { tuneStoreProcess } from ${JSON.stringify(module)}
    setPriority(Math.min(19, getPriority() + 3))
    const base = getPriority()
    ${setUp}
    const [nice] = await once(new Worker(${JSON.stringify(thread)}, { eval: true }), 'message')
    console.log(JSON.stringify([nice - base, getPriority() - base]))`
  return JSON.parse((await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])).stdout)
}

t.test(
  "background threads run below the process's own priority, by the setting, and only in a store's process",
  async t => {
    const tuned = (steps: number): string => `tuneStoreProcess({ heapGrowthPercent: 0, backgroundNice: ${steps} })`
    const capped = (steps: number): number => Math.max(0, Math.min(steps, 16 - getPriority()))
    t.same(await Promise.all(['tuneStoreProcess()', tuned(2), tuned(0), ''].map(niceSteps)), [
      [capped(10), 0],
      [capped(2), 0],
      [0, 0],
      [0, 0],
    ])
  },
)
