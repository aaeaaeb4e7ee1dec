/** PD's token bucket against a model of TiDB's controller (PD's client/resource_group/controller: limiter.go and controller.go). */
import t, { type Test } from 'tap'
import { clientsPerGroupMax, TokenBucket } from '../../src/pd/core/token-bucket.js'

const stepMs = 10

interface Load {
  /** The request units of one request. */
  readonly cost: number
  readonly sessions?: number
  /** The time from the end of a session's wait to its next request. */
  readonly pauseMs?: number
  /** A read is charged after it has run. A write reserves its tokens first. */
  readonly isRead?: boolean
  readonly isActive?: (nowMs: number) => boolean
}

class Controller {
  /** The request units that have run, and the requests that were refused for a wait above 30 s. */
  done = 0
  refused = 0
  #limiter: { tokens: number; rate: number; burst: number }
  #isLow = false
  #threshold: number
  #thresholdAtMs = Infinity
  #deadlineMs = 0
  #consumed = 0
  #reported = { units: 0, atMs: -Infinity }
  #average = { rate: 0, units: 0, atMs: -stepMs }
  readonly #sessions: { atMs: number; runs: number }[]

  constructor(
    readonly id: string,
    readonly load: Load,
    readonly group: Group,
  ) {
    this.#limiter = { tokens: group.rate, rate: 0, burst: 0 }
    this.#threshold = 0.8 * group.rate
    this.#sessions = Array.from({ length: load.sessions ?? 4 }, () => ({ atMs: 0, runs: 0 }))
  }

  step(nowMs: number, isTick: boolean): void {
    const limiter = this.#limiter
    limiter.tokens = Math.min(limiter.tokens + (limiter.rate * stepMs) / 1_000, limiter.burst || Infinity)
    if (nowMs >= this.#thresholdAtMs) this.#threshold = 1
    const wasLow = this.#isLow
    for (const session of this.#sessions) if (session.atMs <= nowMs) this.#run(session, nowMs)
    if (isTick && this.#threshold > 0 && limiter.tokens < this.#threshold) this.#isLow = true
    if (!isTick && wasLow === this.#isLow) return
    const { rate, units, atMs } = this.#average
    const latest = ((this.#consumed - units) * 1_000) / (nowMs - atMs)
    this.#average = { rate: (rate + latest) / 2, units: this.#consumed, atMs: nowMs }
    const sinceMs = nowMs - this.#reported.atMs
    if (this.#isLow || sinceMs >= 20_000 || (sinceMs >= 4_500 && this.#consumed - this.#reported.units >= 100))
      this.#request(nowMs)
  }

  #run(session: { atMs: number; runs: number }, nowMs: number): void {
    const { cost, pauseMs = stepMs, isRead = false, isActive = () => true } = this.load
    const limiter = this.#limiter
    if (session.runs > 0) {
      this.done += cost
      this.#take(cost - session.runs)
      return void Object.assign(session, { atMs: nowMs + pauseMs, runs: 0 })
    }
    if (!isActive(nowMs)) return
    const reserved = isRead ? 0.475 : cost
    const waitMs = limiter.tokens >= reserved ? 0 : ((reserved - limiter.tokens) * 1_000) / limiter.rate
    if (waitMs > 30_000) {
      if (limiter.rate > 0) this.refused++
      this.#isLow = true
      return
    }
    this.#take(reserved)
    Object.assign(session, { atMs: nowMs + waitMs, runs: reserved })
  }

  #take(units: number): void {
    this.#consumed += units
    this.#limiter.tokens -= units
    if (this.#threshold > 0 && this.#limiter.tokens < this.#threshold) this.#isLow = true
  }

  #request(nowMs: number): void {
    const [{ bucket, rate }, limiter] = [this.group, this.#limiter]
    const wanted = Math.max(0, 5.5 * this.#average.rate - limiter.tokens)
    const consumed = this.#consumed - this.#reported.units
    this.#reported = { units: this.#consumed, atMs: nowMs }
    if (bucket === undefined) return
    for (let copy = 1; copy < this.group.copies; copy++)
      bucket.request(this.id, { wanted, consumed }, { rate, burst: rate }, nowMs)
    const { tokens, trickleMs, burst } = bucket.request(this.id, { wanted, consumed }, { rate, burst: rate }, nowMs)
    const leftover = (limiter.rate * Math.max(0, this.#deadlineMs - nowMs)) / 1_000
    this.#limiter = { tokens: limiter.tokens, rate: ((tokens + leftover) * 1_000) / trickleMs, burst }
    this.#deadlineMs = nowMs + trickleMs
    this.#thresholdAtMs = nowMs + (trickleMs > 1_250 ? trickleMs - 1_250 : (trickleMs + 1_250) / 2)
    this.#threshold = 0
    this.#isLow = false
  }
}

class Group {
  /** undefined: PD has no leader. */
  bucket: TokenBucket | undefined = new TokenBucket()
  /** How often PD gets each request. The client receives only the last response. */
  copies = 1
  clients: Controller[]
  #nowMs = 0

  constructor(
    public rate: number,
    loads: readonly Load[],
  ) {
    this.clients = loads.map((load, at) => new Controller(`tidb-${at}`, load, this))
  }

  /** @returns each client's rate in that time, as a share of the limit */
  run(seconds: number): number[] {
    const before = this.clients.map(({ done }) => done)
    for (const endMs = this.#nowMs + 1_000 * seconds; this.#nowMs < endMs; this.#nowMs += stepMs) {
      for (const [at, client] of this.clients.entries())
        client.step(this.#nowMs, (this.#nowMs + 170 * at) % 1_000 === 0)
    }
    return this.clients.map(({ done }, at) => (done - before[at]!) / seconds / this.rate)
  }
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)
function near(t: Test, actual: readonly number[], expected: readonly number[], tolerance = 0.05): void {
  const isNear = actual.every((value, at) => Math.abs(value - expected[at]!) <= tolerance)
  t.ok(isNear, `${actual.map(value => value.toFixed(3)).join()} is within ${tolerance} of ${expected.join()}`)
}
const busy = { cost: 20 }

for (const [name, rate, loads] of [
  ['one server', 1_000, [busy]],
  ['two servers with 1 and 50 sessions', 500, [1, 50].map(sessions => ({ ...busy, sessions }))],
  ['reads and writes', 1_000, [busy, { cost: 30, isRead: true }]],
  ['eight servers', 2_000, Array<Load>(8).fill(busy)],
  ['requests above the burst limit', 50, Array<Load>(2).fill({ cost: 230, sessions: 1 })],
  ['less than one unit a second for each server', 1, Array<Load>(3).fill({ cost: 1, sessions: 1 })],
] as const) {
  t.test(`busy servers share the limit evenly: ${name}`, async t => {
    const group = new Group(rate, loads)
    group.run(30)
    const rates = group.run(120)
    near(t, [...rates, sum(rates)], [...loads.map(() => 1 / loads.length), 1])
    t.equal(sum(group.clients.map(({ refused }) => refused)), 0)
  })
}

t.test('a busy server gets what an idle and a lightly loaded one leave', async t => {
  const group = new Group(1_000, [busy, { cost: 10, sessions: 1, pauseMs: 90 }, { ...busy, isActive: () => false }])
  group.run(15)
  near(t, group.run(60), [0.9, 0.1, 0])
})

t.test('servers that each stay below the limit do not exceed it together', async t => {
  const group = new Group(1_000, Array<Load>(3).fill({ cost: 60, sessions: 1, pauseMs: 90 }))
  group.run(15)
  near(t, [sum(group.run(60))], [1])
})

t.test('the share of a server that has crashed passes to the others within seconds', async t => {
  const group = new Group(1_000, [busy, busy])
  group.run(20)
  group.clients.pop()
  group.run(8)
  near(t, group.run(20), [1])
})

for (const periodMs of [700, 3_000, 8_000, 25_000]) {
  t.test(`load that moves to another server every ${periodMs} ms gets the limit`, async t => {
    const loads = [0, 1, 2].map(at => ({ ...busy, isActive: (ms: number) => Math.floor(ms / periodMs) % 3 === at }))
    const group = new Group(1_000, loads)
    group.run(30)
    const rate = sum(group.run(150))
    t.ok(rate >= 0.9 && rate <= 1.05, `${rate} of the limit`)
  })
}

t.test('the limit holds through elections, although each leader starts without any state', async t => {
  const group = new Group(1_000, [busy, busy, busy])
  group.run(20)
  for (const seconds of [1, 3, 10]) {
    group.bucket = undefined
    near(t, [sum(group.run(seconds))], [1], 0.1)
    group.bucket = new TokenBucket()
    near(t, [sum(group.run(20))], [1], 0.1)
  }
})

t.test('requests that a PD member repeats after a timeout do not lower the rate', async t => {
  const group = new Group(500, [busy, busy])
  group.run(20)
  group.copies = 2
  near(t, [sum(group.run(3))], [1], 0.15)
  group.copies = 1
  near(t, [sum(group.run(20))], [1], 0.1)
  t.equal(sum(group.clients.map(({ refused }) => refused)), 0)
})

t.test('a changed limit applies within seconds', async t => {
  const group = new Group(1_000, [busy, busy])
  group.run(20)
  for (const rate of [100, 2_000]) {
    group.rate = rate
    group.run(5)
    near(t, [sum(group.run(60))], [1], 0.15)
  }
})

t.test('false reports and countless clients leave every grant positive and bounded', async t => {
  const bucket = new TokenBucket()
  const limit = { rate: 100, burst: 100 }
  const huge = { wanted: Number.MAX_SAFE_INTEGER, consumed: Number.MAX_SAFE_INTEGER }
  const grants = Array.from({ length: clientsPerGroupMax + 10 }, (_, at) => bucket.request(`${at}`, huge, limit, at))
  t.ok(grants.every(({ tokens, burst }) => tokens >= 0.1 / clientsPerGroupMax - 1e-12 && tokens <= 0.1 && burst >= 1))
  t.same(bucket.request('later', huge, limit, 60_000), { tokens: 0.1, trickleMs: 1, burst: 100 })
})
