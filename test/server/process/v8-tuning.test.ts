import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import t from 'tap'

const module = new URL('../../../src/server/process/v8-tuning.js', import.meta.url).href

/** Its old generation grows too slowly to need a collection. It prints the number of full ones, shortly after the first. */
const busyProcess = `
  import { constants, PerformanceObserver } from 'node:perf_hooks'
  import { collectWhileBusy, collectYoungGarbageInline, growHeapAs } from ${JSON.stringify(module)}
  growHeapAs('store')
  collectYoungGarbageInline()
  const full = []
  new PerformanceObserver(list => {
    for (const { detail } of list.getEntries()) if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) full.push(detail.flags)
  }).observe({ entryTypes: ['gc'] })
  collectWhileBusy(2_000)
  let [kept, roundsLeft] = [[], 300]
  const work = () => {
    for (let at = 0; at < 20_000; at++) globalThis.garbage = { at }
    if (kept.length < 20_000) kept.push(Array.from({ length: 10 }, () => ({})))
    if (process.cpuUsage().user < 7_500_000 && (full.length === 0 || roundsLeft-- > 0)) return setImmediate(work)
    console.log(full.length)
  }
  work()`

t.test('a busy process gets one full collection when it has had none for the given time', async t => {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [
    '--no-memory-reducer',
    '--input-type=module',
    '-e',
    busyProcess,
  ])
  t.equal(stderr, '', 'V8 knows every flag')
  t.equal(stdout, '1\n')
})

/** Runs for 400 s on a manual clock, with one collection of its own. It prints the seconds at which it asked V8 for others. */
const clockedProcess = (ownSecond: number): string => `
  import { setImmediate } from 'node:timers/promises'
  import { cachedDataVersionTag } from 'node:v8'
  import { collectWhileBusy } from ${JSON.stringify(module)}
  let [nowMs, timer] = [0]
  Date.now = performance.now = () => nowMs
  performance.eventLoopUtilization = () => ({ utilization: 1 })
  globalThis.setTimeout = (run, ms) => (timer = { run, atMs: nowMs + ms, unref() {} })
  const [usual, asked] = [cachedDataVersionTag(), []]
  collectWhileBusy()
  for (let second = 1; second <= 400; second++) {
    nowMs = 1_000 * second
    if (timer.atMs <= nowMs) timer.run()
    if (cachedDataVersionTag() !== usual) asked.push(second)
    else if (second !== ${ownSecond}) continue
    await new Promise(resolve => { (globalThis.registry = new FinalizationRegistry(resolve)).register({}); setImmediate().then(() => gc()) })
    await setImmediate()
  }
  console.log(JSON.stringify(asked))`

t.test('busy processes collect at the same moments, whenever each collected by itself', async t => {
  const moments = new Set<number>()
  for (const ownSecond of [90, 130, 149, 152]) {
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--expose-gc',
      '--input-type=module',
      '-e',
      clockedProcess(ownSecond),
    ])
    const asked = JSON.parse(stdout) as number[]
    for (const second of asked) moments.add(second)
    const all = [0, ownSecond, ...asked, 400].sort((left, right) => left - right)
    t.ok(
      all.every((second, at) => at === 0 || second - all[at - 1]! <= 90),
      `V8's memory reducer never gets its 100 s: ${all.join()}`,
    )
  }
  t.same(
    [...moments].sort((left, right) => left - right),
    [80, 160, 240, 320, 400],
  )
})

/** It prints whether V8's flags differ from the usual ones: at the start, and after it has been busy with each further number of cores. */
const resizedProcess = (cores: readonly number[]): string => `
  import { setImmediate } from 'node:timers/promises'
  import { cachedDataVersionTag } from 'node:v8'
  import { inlineMore } from ${JSON.stringify(module)}
  const usual = cachedDataVersionTag()
  let [cores, ...later] = ${JSON.stringify(cores)}
  inlineMore(() => cores, 10)
  const seen = [cachedDataVersionTag() !== usual]
  for (cores of later) {
    for (const untilMs = performance.now() + 50; performance.now() < untilMs;) await setImmediate()
    await setImmediate()
    seen.push(cachedDataVersionTag() !== usual)
  }
  console.log(seen.join())`

t.test('the limits on inlining are raised on Node 20, until there is a CPU quota below one core', async t => {
  const isRaised = process.versions.node.startsWith('20.')
  for (const [cores, expected] of [
    [
      [2, 1, 0.5, 2],
      [isRaised, isRaised, false, false],
    ],
    [
      [0.5, 2],
      [false, false],
    ],
  ] as const) {
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [
      '--input-type=module',
      '-e',
      resizedProcess(cores),
    ])
    t.same([stdout, stderr], [`${expected.join()}\n`, ''], `cores: ${cores.join(', ')}`)
  }
})
