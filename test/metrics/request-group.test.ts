/** Puts that share a trace are counted one by one, and none is served under what another one said of itself. */
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import { Stage } from '../../src/common/metrics/request-trace.js'
import { ok } from '../../src/common/result.js'
import { defaultSlowLogSettings } from '../../src/metrics/slow-log.js'
import { LatencyRecorder } from '../../src/metrics/latency-recorder.js'
import type { RequestExtras } from '../../src/wire/context.js'
import type { RequestContext, Requests } from '../../src/wire/messages.js'
import { TestEnv, World } from '../pd/kit.js'

const plain: RequestContext = {
  regionId: regionId(1),
  epoch: { confVer: 1, version: 1 },
  peerId: peerId(1),
  timeoutMs: 1_000,
}

class Endpoint {
  readonly world = new World(1)
  readonly #env = new TestEnv(this.world, 'store')
  readonly latencies = new LatencyRecorder(this.#env, () => storeId(1), defaultSlowLogSettings)
  readonly answers: (() => void)[] = []
  readonly #handler = this.latencies.timed('RawPut', (request, respond) => {
    ;(request as Requests['RawPut']).context.trace?.continueAs(Stage.propose)
    this.answers.push(() => {
      respond(ok({}))
    })
  })

  /** @returns the context under which it is served */
  put(context = plain, waitedMs = 0): RequestContext {
    const request = { context, key: emptyBytes, value: emptyBytes, ttlSeconds: 0 }
    const arrivedAtMs = this.#env.clock.monotonicMs() - waitedMs
    this.#handler(request, () => {}, { remote: '', role: 'client', nodeId: 0, features: 0n, arrivedAtMs })
    return request.context
  }
}

t.test('each has its own latency, and counts in the stages', async t => {
  const endpoint = new Endpoint()
  t.equal(new Set([endpoint.put(), endpoint.put(), endpoint.put()].map(({ trace }) => trace)).size, 1)
  endpoint.latencies.isOn = false
  t.equal(endpoint.put().trace, undefined)
  for (const answer of endpoint.answers) {
    endpoint.world.runFor(40)
    answer()
  }
  t.has(endpoint.latencies.metrics(), {
    'request_seconds_count{kind="RawPut"}': 3,
    'request_seconds_sum{kind="RawPut"}': 0.24,
    'request_stage_seconds_count{stage="propose"}': 3,
    slow_requests_total: 1,
  })
})

t.test('a request that differs or comes late has its own trace', async t => {
  const endpoint = new Endpoint()
  const differences: Partial<RequestContext>[] = [
    { regionId: regionId(2) },
    { peerId: peerId(2) },
    { timeoutMs: 2 },
    { epoch: { confVer: 2, version: 1 } },
    { epoch: { confVer: 1, version: 2 } },
    { extras: { explain: true } as RequestExtras },
  ]
  for (const difference of differences) {
    t.equal(
      new Set([endpoint.put(), endpoint.put({ ...plain, ...difference }), endpoint.put()].map(({ trace }) => trace))
        .size,
      3,
    )
  }
  const early = endpoint.put()
  endpoint.world.runFor(1)
  const late = endpoint.put()
  t.not(late.trace, early.trace)
  late.trace!.enter(Stage.append)
  t.not(endpoint.put().trace, late.trace)
})

t.test('the mean wait for the event loop covers the requests since it was last taken', async t => {
  const endpoint = new Endpoint()
  const means = [[10, 10, 40], [], [6]].map(waitsMs => {
    for (const waitedMs of waitsMs) endpoint.put(plain, waitedMs)
    for (const answer of endpoint.answers.splice(0)) answer()
    return endpoint.latencies.takeQueueMs()
  })
  t.same(means, [20, undefined, 6])
})
