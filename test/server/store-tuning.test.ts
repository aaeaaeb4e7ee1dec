import { execFile } from 'node:child_process'
import { getPriority } from 'node:os'
import { promisify } from 'node:util'
import t from 'tap'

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
