/** Every way to end a watch, at every stage, leaves no poll, timer, abort listener or GC barrier. */
import { getEventListeners } from 'node:events'
import { KarstClient } from '../../src/client/client.js'
import type { Timer } from '../../src/common/env.js'
import type { WatchOptions } from '../../src/index.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world
const { test, pause } = cluster
const { pd } = cluster.connection()
const writer = world.client()

/** A client whose own timers and polls are counted; those of its connections are not. */
function observedClient(): {
  readonly client: KarstClient
  readonly timers: Set<Timer>
  readonly polls: { sent: number; open: number }
} {
  const env = cluster.machine()
  const connection = cluster.connection(env)
  const timers = new Set<Timer>()
  const polls = { sent: 0, open: 0 }
  const setTimer = (ms: number, run: () => void): Timer => {
    const inner = env.setTimer(ms, () => {
      timers.delete(timer)
      run()
    })
    const timer = {
      cancel: () => {
        timers.delete(timer)
        inner.cancel()
      },
    }
    timers.add(timer)
    return timer
  }
  const { name, clock, random } = env
  const counted = {
    name,
    clock,
    random,
    setTimer,
    defer: env.defer.bind(env),
    log: () => undefined,
  } as unknown as typeof env
  const client = new KarstClient({
    env: counted,
    pd: connection.pd,
    openChannel: address => {
      const inner = connection.channel(address)
      return {
        address,
        get isConnected() {
          return inner.isConnected
        },
        close: () => undefined,
        call: inner.call.bind(inner),
        send: (rpc, request, options, done) => {
          const count = rpc === 'KvWatch' ? 1 : 0
          polls.sent += count
          polls.open += count
          inner.send(rpc, request, options, result => {
            polls.open -= count
            done(result)
          })
        },
      }
    },
  })
  return { client, timers, polls }
}

const kinds: Readonly<Record<string, (from: bigint) => WatchOptions>> = {
  'from now': () => ({}),
  'from a timestamp': from => ({ from }),
  'with state': () => ({ withState: true }),
}
const stages = ['just created', 'never iterated', 'starting', 'waiting', 'between changes'] as const
const exits = { abort: 'Aborted', close: 'Closed', return: 'done' } as const

for (const [exit, outcome] of Object.entries(exits)) {
  test(`${exit} releases everything`, async t => {
    await Promise.all(
      Object.entries(kinds).flatMap(([kind, options]) =>
        stages.map(async stage => {
          const prefix = `${exit}/${kind}/${stage}/`
          const { client, timers, polls } = observedClient()
          const stop = new AbortController()
          const watch = client.watch({ prefix, signal: stop.signal, ...options(await pd.tso(1)) })
          if (stage === 'never iterated') await pause(200)
          const changes = stage === 'never iterated' && exit !== 'return' ? undefined : watch[Symbol.asyncIterator]()
          const next = (): Promise<string> =>
            (changes ?? watch[Symbol.asyncIterator]()).next().then(
              ({ done }) => (done === true ? 'done' : 'a change'),
              (error: unknown) => (error as { code: string }).code,
            )
          let pending = stage === 'just created' || stage === 'never iterated' ? undefined : next()
          if (stage === 'waiting' || stage === 'between changes') await pause(200)
          if (stage === 'between changes') {
            await writer.transact(txn => {
              txn.put(`${prefix}key`, '')
            })
            t.equal(await pending, 'a change')
            pending = undefined
          }
          const sinceMs = cluster.nowMs
          if (exit === 'abort') stop.abort()
          else if (exit === 'close') client.close()
          else await changes!.return!()
          const ended = await pending
          const tookMs = cluster.nowMs - sinceMs
          await pause(300)
          const { sent, open } = polls
          const left = { tookMs, open, timers: timers.size, listeners: getEventListeners(stop.signal, 'abort').length }
          await pause(2_500)
          t.same(
            { ...left, later: polls.sent - sent, outcome: ended ?? (await next()) },
            { tookMs: 0, open: 0, timers: 0, listeners: 0, later: 0, outcome },
            `${kind}, ${stage}`,
          )
        }),
      ),
    )
    t.same((await pd.getGcStatus()).barriers, [])
  })
}

test('the barrier moves up at once when the oldest watch ends', async t => {
  const client = world.client()
  const older = await pd.tso(1)
  const newer = await pd.tso(1)
  await writer.transact(txn => {
    txn.put('barrier', '')
  })
  const watches = [newer, older].map(from => client.watch({ key: 'barrier', from })[Symbol.asyncIterator]())
  for (const watch of watches) await watch.next()
  const held: bigint[][] = []
  for (const watch of [undefined, ...watches.toReversed()]) {
    await watch?.return!()
    await pause(200)
    held.push((await pd.getGcStatus()).barriers.map(({ ts }) => ts))
  }
  t.same(held, [[older], [newer], []])
})

test('a watch that is retrying against stores that are down stops at once', async t => {
  const { client, timers } = observedClient()
  const changes = client.watch({ prefix: 'down/' })[Symbol.asyncIterator]()
  const pending = changes.next()
  await pause(200)
  for (const index of [0, 1, 2]) cluster.killStore(index)
  await pause(7_000)
  await changes.return!()
  t.same(await pending, { value: undefined, done: true })
  await pause(1_000)
  t.same([timers.size, (await pd.getGcStatus()).barriers], [0, []])
  await Promise.all([0, 1, 2].map(index => cluster.startStore(index)))
})
