/** Two lives of one node: who is listened to, and how the older one learns of it. */
import t from 'tap'
import { storeId } from '../../src/common/ids.js'
import { Incarnations } from '../../src/transport/auth/incarnations.js'
import { AcceptorHandshake, DiallerHandshake } from '../../src/transport/auth/handshake.js'
import { probeIdentity } from '../../src/transport/auth/identity-probe.js'
import { createRaftLinks, type RaftLinksHandle } from '../../src/transport/peers/raft-links.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { ownFeatures } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'
import { envelopeFrom } from '../wire/samples.js'
import { FakeWorld } from './fake.js'
import { hello, secret } from './real.js'

const life = (id: number, incarnation: number | undefined): Hello => ({
  ...hello('store', id),
  features: ownFeatures,
  incarnation,
})

class Node {
  readonly got: string[] = []
  readonly downs: number[] = []
  superseded = 0
  readonly links: RaftLinksHandle
  readonly #incarnations = new Incarnations()

  constructor(
    readonly world: FakeWorld,
    readonly address: string,
    readonly own: Hello,
    readonly book: Map<number, string>,
  ) {
    this.links = createRaftLinks({
      env: world.env(address),
      secret,
      incarnations: this.#incarnations,
      hello: () => own,
      addressOf: to => book.get(to),
      onDown: to => {
        this.downs.push(to)
      },
      onSuperseded: () => {
        this.superseded++
      },
    })
  }

  async serve(): Promise<this> {
    await listenRpc({
      env: this.world.env(this.address),
      address: this.address,
      secret,
      incarnations: this.#incarnations,
      hello: () => this.own,
      handlers: {},
      onRaft: ({ from, epoch }) => {
        this.got.push(`${from.storeId}: ${epoch.confVer}`)
      },
    })
    return this
  }

  say(to: number, number: number): void {
    this.links.send(storeId(to), { ...envelopeFrom(this.own.nodeId), epoch: { confVer: number, version: 1 } })
    this.links.flush()
    this.world.run(20)
  }
}

t.test('a node that has seen a newer incarnation of a store rejects the older one, and notifies it', async t => {
  const world = new FakeWorld()
  const book = new Map([
    [1, 'one'],
    [2, 'two'],
  ])
  const two = await new Node(world, 'two', life(2, 500), book).serve()
  const older = await new Node(world, 'one', life(1, 10), book).serve()
  older.say(2, 1)
  two.say(1, 1)
  t.same([two.got, older.got], [['1: 1'], ['2: 1']])
  const newer = await new Node(world, 'copy', life(1, 11), book).serve()
  newer.say(2, 2)
  t.same(two.got, ['1: 1', '1: 2'])
  t.same(older.downs, [2], 'its connection is ended, though nothing was wrong with it')
  t.same(two.downs, [1], 'and so is the one that led to it')
  two.say(1, 2)
  world.run(5_000)
  t.same(older.got, ['2: 1'], 'nor is it spoken to, while PD has not told yet where the newer one lives')
  book.set(1, 'copy')
  two.say(1, 3)
  world.run(5_000)
  two.say(1, 4)
  t.match(newer.got, ['2: 4'])
  for (let i = 3; i < 9; i++) older.say(2, i)
  t.same(two.got, ['1: 1', '1: 2'])
  t.ok(older.superseded > 0, 'it is told')
  t.equal(newer.superseded + two.superseded, 0)
  newer.say(2, 9)
  t.equal(two.got.at(-1), '1: 9')
  t.same(world.crashes, [])
})

t.test('a restarted node is accepted at once, whatever its old connections send', async t => {
  const world = new FakeWorld()
  const book = new Map([[2, 'two']])
  const two = await new Node(world, 'two', life(2, 1), book).serve()
  for (const incarnation of [5, 6, 1_000]) {
    const one = new Node(world, `one-${incarnation}`, life(1, incarnation), book)
    one.say(2, incarnation)
    t.equal(two.got.at(-1), `1: ${incarnation}`)
  }
  const before = new Node(world, 'of an older version', { ...hello('store', 3) }, book)
  before.say(2, 7)
  t.equal(two.got.at(-1), '3: 7', 'who tells no life is heard as ever')
})

let drawn = 0
const random = { float: () => 0.5, below: () => 0, bytes: (count: number) => new Uint8Array(count).fill(++drawn) }

t.test(
  'a notice of a newer incarnation is authenticated: an intermediary can neither stop a store nor forge its incarnation',
  t => {
    const incarnations = new Incarnations()
    incarnations.enter(life(1, 20), () => {})
    const dial = (incarnation: number): DiallerHandshake =>
      new DiallerHandshake(random, () => life(1, incarnation), secret)
    const answerTo = (greeting: Hello): { readonly accept: AcceptorHandshake; readonly answer: Hello } => {
      const accept = new AcceptorHandshake(random, () => life(2, 1), secret, incarnations)
      const outcome = accept.onHello(greeting)
      if (!('response' in outcome)) throw new Error(outcome.reason)
      return { accept, answer: outcome.response }
    }
    const old = dial(19)
    const { accept, answer } = answerTo(old.greeting)
    t.equal(answer.newerIncarnation, 20)
    const outcome = old.onHello(answer)
    t.ok('proof' in outcome)
    if ('proof' in outcome)
      t.match(accept.onProof(outcome.proof!), { reason: /store 1 has since been started/, isForged: false })
    t.notOk(accept.peer)

    const present = dial(20)
    const good = answerTo(present.greeting).answer
    t.equal(good.newerIncarnation, undefined)
    for (const forged of [{ newerIncarnation: 21 }, { incarnation: 2 }, { features: 0n }]) {
      t.match(present.onHello({ ...good, ...forged }), { isForged: true }, JSON.stringify(Object.keys(forged)))
    }
    const raised = answerTo({ ...present.greeting, incarnation: 1_000 })
    t.match(present.onHello(raised.answer), { isForged: true })
    t.match(raised.accept.onProof(new Uint8Array(32)), { isForged: true })
    t.equal(incarnations.newerThan(life(1, 20)), undefined, 'nothing was learned of it')
    t.end()
  },
)

t.test('a store that has followed a newer PD refuses an older one, whichever side dials', t => {
  const pd = (pdGeneration?: number, nodeId = 9): Hello => ({
    ...hello('pd', nodeId),
    features: ownFeatures,
    pdGeneration,
  })
  const one = (pdGeneration?: number): Hello => ({ ...life(1, 5), pdGeneration })
  const meet = (dialler: Hello, acceptor: Hello): string => {
    const dial = new DiallerHandshake(random, () => dialler, secret)
    const outcome = new AcceptorHandshake(random, () => acceptor, secret).onHello(dial.greeting)
    if ('reason' in outcome) return outcome.reason
    const back = dial.onHello(outcome.response)
    return 'reason' in back ? back.reason : 'ok'
  }
  for (const [store, old] of [
    [7, undefined],
    [7, 6],
  ] as const) {
    t.match(meet(one(store), pd(old)), /PD has been rebuilt/)
    t.match(meet(pd(old), one(store)), /PD has been rebuilt/)
  }
  for (const [store, now] of [
    [undefined, undefined],
    [7, 7],
    [undefined, 7],
    [7, 8],
  ] as const)
    t.equal(meet(one(store), pd(now)), 'ok')
  t.equal(meet(pd(undefined, 0), one(7)), 'ok', 'who makes PD anew has none yet')
  t.end()
})

t.test('the identity of the node at an address', async t => {
  const world = new FakeWorld()
  await new Node(world, 'two', life(2, 9), new Map()).serve()
  const ask = async (address: string): Promise<Hello | undefined> => {
    const asked = probeIdentity({ env: world.env('asks'), address, secret, hello: () => life(0, undefined) })
    world.run(10_000)
    return await asked
  }
  t.match(await ask('two'), { role: 'store', nodeId: 2, incarnation: 9 })
  t.equal(await ask('nobody'), undefined)
  world.dark.add('two')
  t.equal(await ask('two'), undefined, 'silence is nobody')
})
