/** Mutated frames to a server that lives: before its Hello is understood, as a client, as a store. Shared by a test and by `npm test -- --fuzz`. */
import { ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { defaultBudgets } from '../../src/transport/limits.js'
import { listenRpc, type RpcServer } from '../../src/transport/incoming/rpc-server.js'
import { context } from '../wire/samples.js'
import { Mutator } from '../wire/fuzz.js'
import { FakeWorld, type FakeEnd } from './fake.js'
import { Greeting, describe, requestFrame } from './frames.js'
import { hello, secret } from './real.js'

const address = 'server:1'
/** A world keeps what it saw, so it is left now and then. */
const framesOfWorld = 100
const roles = ['unauthenticated', 'client', 'store'] as const

export interface SiegeOutcome {
  readonly before: number
  readonly after: number
  /** Connections that were ended, and how many frames were served on those that went on. */
  ended: number
}

/** Throws, with what repeats it, at whatever must not happen. */
export async function besiege(options: {
  readonly seed: number
  readonly count: number
  readonly onProgress?: (done: number) => void
}): Promise<SiegeOutcome> {
  const mutator = new Mutator(options.seed)
  const outcome = { before: 0, after: 0, ended: 0 }
  for (let done = 0; done < options.count; done += framesOfWorld) {
    const siege = await Siege.begin(mutator)
    for (let i = done; i < Math.min(options.count, done + framesOfWorld); i++) {
      const role = roles[i % 2 === 0 ? 0 : 1 + mutator.rng.below(2)]!
      if (role === 'unauthenticated') outcome.before++
      else outcome.after++
      siege.throwOne(role)
    }
    outcome.ended += siege.end()
    options.onProgress?.(done)
  }
  return outcome
}

interface Place {
  readonly end: FakeEnd
  isEnded: boolean
}

class Siege {
  readonly #places = new Map<(typeof roles)[number], Place>()
  #ended = 0

  private constructor(
    readonly world: FakeWorld,
    readonly rpc: RpcServer,
    readonly mutator: Mutator,
  ) {}

  static async begin(mutator: Mutator): Promise<Siege> {
    const world = new FakeWorld()
    const rpc = await listenRpc({
      env: world.env('server'),
      address,
      secret,
      hello: () => hello('store', 1),
      onRaft: () => undefined,
      handlers: {
        RawGet: (request, respond) => respond(ok({ value: request.key })),
        RawPut: (_request, respond) => respond(ok({})),
        RawScan: (request, respond) =>
          respond(ok({ rows: PackedRows.of([{ key: request.start, value: request.end }]), more: false })),
      },
    })
    return new Siege(world, rpc, mutator)
  }

  /** In one piece or two; on a connection that has borne earlier ones, if it lives. */
  throwOne(role: (typeof roles)[number]): void {
    const place = this.#place(role)
    const bytes = this.mutator.next()
    const cut = this.mutator.rng.below(4) === 0 ? this.mutator.rng.below(bytes.length + 1) : bytes.length
    place.end.send(bytes.subarray(0, cut))
    if (cut < bytes.length) place.end.send(bytes.subarray(cut))
    this.world.run(3)
    if (this.world.crashes.length > 0)
      throw new Error(`${String(this.world.crashes[0])}; a ${role}'s: ${Buffer.from(bytes).toString('hex')}`)
  }

  /** Nothing of them may be left, and others are served. @returns how many connections were ended */
  end(): number {
    let isServed = false
    const healthy = this.#dial('client', bytes => {
      isServed ||= describe(bytes).includes('RawGet 1 →')
    })
    healthy.end.send(requestFrame('RawGet', 1, { context, key: new Uint8Array(3) }))
    this.world.run(10)
    for (const { end } of [...this.#places.values(), healthy]) end.close('the siege is over')
    this.world.run(defaultBudgets.unfinishedMsMax)
    const metrics = this.rpc.metrics()
    const left = [
      'transport_connections',
      'transport_requests_in_flight',
      'transport_inbox_bytes',
      'transport_request_bytes',
      'transport_unfinished_bytes',
      'transport_answer_bytes',
    ].filter(name => metrics[name] !== 0)
    if (!isServed || left.length > 0)
      throw new Error(`healthy client served: ${isServed}; left over: ${left.join(' ') || 'nothing'}`)
    return this.#ended
  }

  #place(role: (typeof roles)[number]): Place {
    const known = this.#places.get(role)
    if (known !== undefined && !known.isEnded) return known
    const place = this.#dial(role)
    this.#places.set(role, place)
    return place
  }

  #dial(role: (typeof roles)[number], onMessage: (bytes: Uint8Array) => void = () => undefined): Place {
    const greeting = role === 'unauthenticated' ? undefined : new Greeting(hello(role, role === 'store' ? 2 : 0))
    const place: { end: FakeEnd; isEnded: boolean } = { end: undefined as unknown as FakeEnd, isEnded: false }
    let isGreeted = false
    this.world.env(role).network.dial(address, {
      onMessage: bytes => {
        const owed = isGreeted ? undefined : greeting?.answerTo(bytes)
        isGreeted = true
        if (owed !== undefined && owed.length > 0) place.end.send(owed)
        onMessage(bytes)
      },
      onClose: () => {
        place.isEnded = true
        this.#ended++
      },
    })
    place.end = this.world.wires.at(-1)!.dialler
    this.world.run(2)
    if (greeting !== undefined) place.end.send(greeting.frame)
    this.world.run(4)
    return place
  }
}
