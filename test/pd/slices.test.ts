import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { inTurns } from '../../src/pd/regions/heartbeat-queue.js'
import { Slices } from '../../src/pd/slices.js'
import type { RpcHandlerContext } from '../../src/transport/api.js'
import { beat } from './samples.js'

t.test('jobs take turns, each slice is followed by three times its length, and none runs after the end', async t => {
  let nowMs = 0
  let timer: { readonly atMs: number; readonly run: () => void } | undefined
  const setTimer = (ms: number, run: () => void) => {
    timer = { atMs: nowMs + ms, run }
    return { cancel: () => (timer = undefined) }
  }
  const slices = new Slices({ clock: { monotonicMs: () => nowMs }, setTimer } as unknown as Env)
  const ran: string[] = []
  const job = (name: string, ms: number, count: number) => (): boolean => {
    ran.push(`${name} at ${nowMs}`)
    nowMs += ms
    return --count > 0
  }
  slices.run(job('a', 10, 2))
  slices.run(job('b', 1, Infinity))
  while (ran.length < 4 && timer !== undefined) {
    nowMs = timer.atMs
    timer.run()
  }
  slices.end()
  slices.run(job('c', 1, 1))
  t.strictSame(ran, ['a at 0', 'a at 40', 'b at 80', 'b at 85'])
  t.equal(timer, undefined)
})

t.test('however many stores report at once, an iteration serves one large request, and the order stays', async t => {
  for (const stores of [3, 30]) {
    const deferred: (() => void)[] = []
    const turns: number[][] = [[]]
    const handler = inTurns({ defer: (run: () => void) => deferred.push(run) } as unknown as Env, ({ beats }) => {
      turns.at(-1)!.push(beats.length)
    })
    const large = Array.from({ length: stores }, (_, at) => 100 + at)
    for (const length of [1, 2, ...large, 3, 4])
      handler({ beats: Array.from({ length }, () => beat()) }, () => {}, {} as RpcHandlerContext)
    for (const run of deferred) {
      turns.push([])
      run()
    }
    t.strictSame(turns, [[1, 2, 100], ...large.slice(1).map(length => [length]), [3, 4]])
  }
})
