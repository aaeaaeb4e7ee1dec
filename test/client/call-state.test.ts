// A request ends once, and never as a definite failure after an attempt with an unknown outcome.
import t from 'tap'
import type { CallKind, Outcome } from '../../src/client/routing/region-call.js'
import { openRouter } from '../../src/client/routing/router.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { AbortListeners } from '../../src/transport/outgoing/abort-listeners.js'
import { wireKey } from '../../src/rawkv/codec.js'
import type { Requests } from '../../src/wire/messages.js'
import { boundary, FakeCluster, makeRegion, type Trouble } from './kit.js'

const unknownOutcomes: readonly Trouble[] = [
  { failure: 'ConnectionLost', sent: true },
  { error: { kind: 'Undetermined', reason: 'deposed' } },
]

await t.test('a write that is interrupted while it handles an unknown outcome ends once, as undetermined', async t => {
  for (const kind of ['write', 'idempotentWrite'] satisfies CallKind[]) {
    for (const trouble of unknownOutcomes) {
      for (const interruption of ['abort', 'close']) {
        const cluster = new FakeCluster([makeRegion(1, '', '')])
        const { env, pd } = cluster
        const { router, pool } = openRouter({ env, pd, openChannel: cluster.openChannel, aborts: new AbortListeners() })
        const controller = new AbortController()
        const onUndetermined = (): void => (interruption === 'abort' ? controller.abort() : pool.close())
        const outcomes: Outcome<'RawGet'>[] = []
        cluster.troubles.push(trouble, ...Array<Trouble>(9).fill('silence'))
        router.request(
          'RawGet',
          { key: boundary('k'), isBefore: false },
          context => ({ context, key: wireKey(0, utf8('k')) }) as Requests['RawGet'],
          { kind, timeoutMs: 1_000, signal: controller.signal, onUndetermined },
          outcome => outcomes.push(outcome),
        )
        await env.advance(2_000)
        const ends = outcomes.map(one => one.kind === 'failed' && one.error.isUndetermined)
        t.strictSame(ends, [true], `${kind}, ${JSON.stringify(trouble)}, ${interruption}`)
      }
    }
  }
})

await t.test('a call that is aborted while it handles a response ends, although no store can be reached', async t => {
  const cluster = new FakeCluster([makeRegion(1, '', '')])
  const { env, pd } = cluster
  const { router } = openRouter({ env, pd, openChannel: cluster.openChannel, aborts: new AbortListeners() })
  const controller = new AbortController()
  const onUndetermined = (): void => {
    for (const store of [1, 2, 3]) cluster.dead.add(store)
    controller.abort()
  }
  const outcomes: Outcome<'RawGet'>[] = []
  cluster.troubles.push({ failure: 'ConnectionLost', sent: true })
  router.request(
    'RawGet',
    { key: boundary('k'), isBefore: false },
    context => ({ context, key: wireKey(0, utf8('k')) }) as Requests['RawGet'],
    { kind: 'read', timeoutMs: 20_000, signal: controller.signal, onUndetermined },
    outcome => outcomes.push(outcome),
  )
  await env.advance(1_000)
  t.strictSame(
    outcomes.map(one => one.kind === 'failed' && one.error.name),
    ['AbortedError'],
  )
})
