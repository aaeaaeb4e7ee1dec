import t from 'tap'
import { Waits } from '../../src/client/flow/waits.js'
import { AbortListeners } from '../../src/transport/outgoing/abort-listeners.js'
import { TestEnv } from '../world.js'

t.test('each wait ends at its own deadline, on one timer', async t => {
  const env = new TestEnv()
  const waits = new Waits(env, new AbortListeners())
  const ends: string[] = []
  const startMs = env.nowMs
  const wait = (timeoutMs: number, work = new Promise<void>(() => {}), signal?: AbortSignal): void => {
    const note = (how: string): void => {
      ends.push(`${timeoutMs}: ${how} at ${env.nowMs - startMs}`)
    }
    waits.within(work, { atMs: startMs + timeoutMs, timeoutMs, signal }, 'slow').then(
      () => {
        note('done')
      },
      (error: Error) => {
        note(error.name)
      },
    )
  }
  const stop = new AbortController()
  wait(300)
  wait(100)
  wait(50, Promise.resolve())
  wait(200)
  wait(Infinity, undefined, stop.signal)
  t.equal(env.timers, 1)
  await env.advance(400)
  stop.abort()
  wait(900, undefined, stop.signal)
  await env.advance(1)
  t.same(ends, [
    '50: done at 0',
    '100: TimeoutError at 100',
    '200: TimeoutError at 200',
    '300: TimeoutError at 300',
    'Infinity: AbortedError at 400',
    '900: AbortedError at 400',
  ])
  t.equal(env.timers, 0, 'no timer is left')
})
