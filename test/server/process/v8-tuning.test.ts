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
