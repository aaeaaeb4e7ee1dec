/** Two versions of karst on one connection: what they have in common is spoken; that they have nothing is said once. */
import t from 'tap'
import { ok } from '../../src/common/result.js'
import type { CallResult } from '../../src/transport/api.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { floor } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'
import { FakeWorld, type FakeEnv } from './fake.js'
import { hello, secret } from './real.js'

const address = 'there:1'
const next: Partial<Hello> = { protocolVersionMax: 9, features: 2n ** 64n - 1n }

class Pair {
  readonly world = new FakeWorld()
  readonly server = this.world.env('server')
  readonly client = this.world.env('client')
  readonly answers: CallResult<'Ping'>[] = []
  /** What the server says of itself; it may be upgraded. */
  served: Hello = hello('store', 1, 7n)
  readonly channel
  constructor(asks: Hello) {
    this.channel = openChannel({ env: this.client, address, hello: () => asks, secret })
  }

  async serve(): Promise<this> {
    await listenRpc({ env: this.server, address, hello: () => this.served, secret, handlers: {} })
    return this
  }

  /** Asks twice a second. */
  askFor(seconds: number): void {
    for (let i = 0; i < 2 * seconds; i++) {
      this.channel.send('Ping', { sentAtMs: i }, { timeoutMs: 400 }, answer => {
        this.answers.push(answer)
      })
      this.world.run(500)
    }
  }

  lines(env: FakeEnv, level: string): string[] {
    return env.log_
      .filter(line => line.level === level)
      .map(({ event, fields }) => `${event} ${String(fields?.reason ?? '')}`)
  }
}

t.test("version next and today's understand each other, whoever dials, clients and nodes", async t => {
  for (const [asks, served] of [
    [{ ...hello('client'), ...next }, hello('store', 1)],
    [hello('client'), { ...hello('store', 1), ...next }],
    [{ ...hello('store', 2), ...next }, hello('store', 1)],
    [hello('store', 2), { ...hello('store', 1), ...next }],
  ] as const) {
    const pair = await new Pair(asks).serve()
    pair.served = served
    pair.askFor(1)
    t.match(pair.answers, [{ answered: true, result: ok({ sentAtMs: 0 }) }, { answered: true }])
    t.same([...pair.lines(pair.client, 'warn'), ...pair.lines(pair.server, 'warn')], [])
  }
})

t.test('nodes without a common version log that once on each side, and again when it is resolved', async t => {
  const pair = await new Pair(hello('client')).serve()
  pair.served = { ...pair.served, protocolVersion: 2, protocolVersionMax: 3 }
  pair.askFor(50)
  t.match(pair.answers[0], {
    answered: false,
    failure: { sent: false, reason: /protocol version 1 is not spoken here, 2 to 3 is/ },
  })
  t.same(pair.lines(pair.client, 'warn'), ['transport.refused protocol version 1 is not spoken here, 2 to 3 is'])
  t.same(pair.lines(pair.server, 'warn'), ['transport.refuses protocol version 1 is not spoken here, 2 to 3 is'])
  t.ok(pair.lines(pair.client, 'debug').length > 10, 'each attempt is there for who looks')
  pair.served = { ...pair.served, protocolVersion: 1 }
  pair.askFor(3)
  t.match(pair.answers.at(-1), { answered: true })
  t.match(pair.client.log_.at(-1), {
    level: 'info',
    event: 'transport.connects-again',
    fields: { remote: address, failures: Number },
  })
})

t.test('a refusal that goes on is said again after a minute', async t => {
  const pair = await new Pair(hello('client', 0, 8n)).serve()
  pair.askFor(130)
  t.equal(pair.lines(pair.client, 'warn').length, 3)
  t.equal(pair.lines(pair.server, 'warn').length, 3)
})

const tooOld = (node: string): string =>
  `${node} runs a release of karst before 0.8.0, which is not supported. ` +
  'Stop all nodes that run such a release, and then start them with the new one'
/** The features of 0.7.0, of a release that had only the first, and of one that sent none. */
const belowFloor = [floor & ~(1n << 50n) & ~(1n << 48n) & ~(1n << 46n), 1n, undefined]

t.test('a node below the floor is refused, and each side logs that once', async t => {
  for (const features of belowFloor) {
    const pair = await new Pair({ ...hello('store', 2), features }).serve()
    pair.askFor(50)
    t.match(pair.answers.at(-1), { answered: false, failure: { sent: false } })
    t.same(pair.lines(pair.client, 'warn'), [`transport.refused ${tooOld('store 2')}`])
    t.same(pair.lines(pair.server, 'warn'), [`transport.refuses ${tooOld('store 2')}`])
  }
})

t.test('a new node below the floor is refused before it has an id', async t => {
  const pair = await new Pair({ ...hello('store'), features: belowFloor[0] }).serve()
  pair.askFor(1)
  t.same(pair.lines(pair.server, 'warn'), [`transport.refuses ${tooOld('a store without an id yet')}`])
})

t.test('clients and nodes refuse a server below the floor, with a code', async t => {
  for (const asks of [hello('client'), hello('store', 2)]) {
    for (const features of belowFloor) {
      const pair = await new Pair(asks).serve()
      pair.served = { ...pair.served, features }
      pair.askFor(50)
      t.match(pair.answers[0], { answered: false, failure: { sent: false, refusal: 'TooOld' } })
      t.same(pair.lines(pair.client, 'warn'), [`transport.refused ${tooOld('store 1')}`])
    }
  }
})

t.test('old clients, and the probe of `karst node`, are not refused', async t => {
  for (const asks of [
    { ...hello('client'), features: 1n },
    { ...hello('store'), features: undefined },
  ]) {
    const pair = await new Pair(asks).serve()
    pair.askFor(1)
    t.match(pair.answers, [{ answered: true }, { answered: true }])
  }
})
