/**
 * Loaded with `--import` into the servers of `karst bench overload --open-loop`. A store then sleeps for each gRPC command.
 * Raft, timers and the collector keep their speed, so a store can be made far slower than under a CPU cap. SIGWINCH reads the `Sleeps`
 * from a file.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import type { Sleeps } from './command-costs.js'

type Method = (this: unknown, ...args: unknown[]) => unknown

const folder = process.env['KARST_BENCH_SLEEPS']
const sleepMsMin = 1
/** On a busy machine the thread wakes late. It makes up for this much of that. */
const savedMsMax = 20
const cell = new Int32Array(new SharedArrayBuffer(4))
let sleeps: Sleeps = { readMs: 0, runMs: 0 }
let owedMs = 0
let sleptMs = 0

function sleepIn<Name extends string>(prototype: Record<Name, unknown>, name: Name, cost: keyof Sleeps): void {
  const method = prototype[name] as Method
  prototype[name] = function (this: unknown, ...args: unknown[]): unknown {
    if ((owedMs += sleeps[cost]) >= sleepMsMin) {
      const fromMs = performance.now()
      Atomics.wait(cell, 0, 0, owedMs)
      const tookMs = performance.now() - fromMs
      sleptMs += tookMs
      owedMs = Math.max(owedMs - tookMs, -savedMsMax)
    }
    return method.apply(this, args)
  }
}

if (isMainThread && folder !== undefined && process.argv.includes('store')) {
  // The store divides its event loop's iterations by CPU time, so the sleeps must count as work.
  const dlopen = process.dlopen.bind(process)
  process.dlopen = (module: { exports?: { threadCpuMs?: () => number } }, ...rest) => {
    dlopen(module, ...rest)
    const { exports = {} } = module
    const { threadCpuMs } = exports
    if (threadCpuMs === undefined) return
    const own = Object.getOwnPropertyNames(exports).map((name): [string, unknown] => [name, Reflect.get(exports, name)])
    module.exports = { ...Object.fromEntries(own), threadCpuMs: () => threadCpuMs() + sleptMs }
  }
  sleepIn((await import('../../src/gateway/kv/redirects.js')).Redirects.prototype, 'find', 'readMs')
  sleepIn((await import('../../src/gateway/kv/fast-path.js')).FastPath.prototype, 'run', 'runMs')
  sleepIn((await import('../../src/gateway/kv/store-calls.js')).StoreCalls.prototype, 'send', 'runMs')
  process.on('SIGWINCH', () => {
    sleeps = JSON.parse(readFileSync(join(folder, `${process.pid}.sleeps`), 'utf8')) as Sleeps
  })
}
