import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { CallDeadlines, type WaitingCall } from '../../src/client/routing/call-deadlines.js'
import { TestEnv } from '../world.js'
import { QueueingCluster } from './queueing-cluster.js'

class Calls {
  readonly env = new TestEnv()
  readonly onClose = new Set<() => void>()
  readonly deadlines = new CallDeadlines(this.env, this.onClose)
  readonly events: string[] = []
  readonly #startMs = this.env.nowMs

  add(name: string, inMs: number, then?: () => void): WaitingCall {
    const call = {
      deadlineMs: this.#startMs + inMs,
      onDeadline: () => {
        this.events.push(`${name} at ${this.env.nowMs - this.#startMs}`)
        then?.()
      },
      onClientClosed: () => this.events.push(`${name} closed`),
    }
    this.deadlines.add(call)
    return call
  }
}

t.test('each call ends at its own deadline, in whatever order they were added', async t => {
  const calls = new Calls()
  for (const [name, inMs] of Object.entries({ a: 5.5, b: 9, c: 5.25, d: 5.75, e: 2, f: 5.5 })) calls.add(name, inMs)
  await calls.env.advance(10)
  t.strictSame(calls.events, ['e at 2', 'c at 5.25', 'a at 5.5', 'f at 5.5', 'd at 5.75', 'b at 9'])
})

t.test('a call that ends may delete and add others of its millisecond', async t => {
  const calls = new Calls()
  calls.add('first', 5, () => {
    calls.deadlines.delete(deleted)
    calls.add('added', 5.5)
  })
  const deleted = calls.add('deleted', 5)
  calls.add('last', 5.75)
  await calls.env.advance(10)
  t.strictSame(calls.events, ['first at 5', 'added at 5.5', 'last at 5.75'])
})

t.test('deleted calls leave no timer, and closing reaches only the others', async t => {
  const calls = new Calls()
  const first = calls.add('a', 5)
  const second = calls.add('b', 5.5)
  const third = calls.add('c', 7)
  calls.deadlines.delete(first)
  for (const close of calls.onClose) close()
  t.strictSame(calls.events, ['b closed', 'c closed'])
  for (const call of [second, third]) calls.deadlines.delete(call)
  t.equal(calls.env.timers, 0)
})

t.test('a burst of calls that wait for their route sets a few timers', async t => {
  const cluster = new QueueingCluster()
  const { raw } = cluster.client()
  const gets = Promise.all(Array.from({ length: 1_000 }, () => raw.get('k')))
  t.ok(cluster.env.timers < 20, `${cluster.env.timers} timers`)
  await cluster.env.settle(gets)
})

const endings = {
  TimeoutError: { atMs: 300, end: (): void => undefined },
  AbortedError: { atMs: 100, end: (_: KarstClient, controller: AbortController): void => controller.abort() },
  ClosedError: { atMs: 100, end: (client: KarstClient): void => void client.close() },
}

for (const [name, { atMs, end }] of Object.entries(endings)) {
  t.test(`a burst that waits for its route ends with ${name}, and leaves no timer`, async t => {
    const cluster = new QueueingCluster()
    const [{ env }, client, controller] = [cluster, cluster.client(), new AbortController()]
    await env.settle(client.warmUp())
    cluster.pd.delayMs = () => 500
    const startMs = env.nowMs
    const outcomes = new Set<string>()
    const gets = Array.from({ length: 100 }, () =>
      client.raw
        .get('k', { timeoutMs: name === 'TimeoutError' ? atMs : 60_000, signal: controller.signal })
        .catch((error: Error) => outcomes.add(`${error.name} at ${env.nowMs - startMs}`)),
    )
    await env.advance(100)
    end(client, controller)
    await env.settle(Promise.all(gets))
    t.strictSame([...outcomes], [`${name} at ${atMs}`])
    // Closing stops the timers of the PD client, but not one that an ended call has left.
    client.close()
    await env.advance(10_000)
    t.equal(env.timers, 0)
  })
}
