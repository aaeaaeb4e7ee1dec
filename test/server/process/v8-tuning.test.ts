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
  collectWhileBusy(1_000)
  let [kept, roundsLeft] = [[], 300]
  const work = () => {
    for (let at = 0; at < 20_000; at++) globalThis.garbage = { at }
    if (kept.length < 20_000) kept.push(Array.from({ length: 10 }, () => ({})))
    if (process.cpuUsage().user < 7_500_000 && (full.length === 0 || roundsLeft-- > 0)) return setImmediate(work)
    console.log(full.length)
  }
  work()`

t.test('a busy process gets one full collection when it has had none for the given time', async t => {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--no-memory-reducer', '--input-type=module', '-e', busyProcess])
  t.equal(stderr, '', 'V8 knows every flag')
  t.equal(stdout, '1\n')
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
  for (const [cores, expected] of [[[2, 1, 0.5, 2], [isRaised, isRaised, false, false]], [[0.5, 2], [false, false]]] as const) {
    const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', resizedProcess(cores)])
    t.same([stdout, stderr], [`${expected.join()}\n`, ''], `cores: ${cores.join(', ')}`)
  }
})
