/** Loads of client-go's transactions, whose first read is cheap and leads to much more work. */
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { ReadHints } from '../../../src/common/flow/waiting-request.js'
import { ok } from '../../../src/common/result.js'
import { wireKey } from '../../../src/rawkv/codec.js'
import { RequestAdmission } from '../../../src/server/requests/request-admission.js'
import type { RpcHandler, RpcHandlerContext } from '../../../src/transport/api.js'
import type { Requests, RpcName } from '../../../src/wire/messages.js'
import { each, none, type Loads } from './load.js'
import { Machine } from './machine.js'

interface Transaction {
  readonly startMs: number
  /** TiDB reads single rows at the highest timestamp. */
  readonly isPointGet: boolean
  readMs: number
  prewriteMs: number
  endMs: number
  refusals: number
}

/** A prewrite takes `cpuMs` of the event loop, spread over four iterations, and then waits `diskMs`. All handlers are cheap. */
class Store extends Machine {
  readonly #admission = new RequestAdmission(this.env)
  readonly #get: RpcHandler<RpcName>
  readonly #prewrite: RpcHandler<RpcName>
  #sent = 0
  connections = 4

  constructor({ cpuMs, diskMs, getMs = 0.02 }: { cpuMs: number; diskMs: number; getMs?: number }) {
    super('transactions', 'store')
    this.#get = this.#admission.admitted('KvGet', (_request, respond) => {
      this.node.charge(getMs)
      respond(ok({}))
    })
    this.#prewrite = this.#admission.admitted('KvPrewrite', (_request, respond) => {
      this.node.charge(0.02)
      const step = (left: number): void => {
        if (left === 0) return void this.env.setTimer(diskMs, () => respond(ok({})))
        this.node.charge(cpuMs / 4)
        this.env.defer(() => step(left - 1))
      }
      this.env.defer(() => step(4))
    })
  }

  /** Like client-go, it repeats a refused request after 1 to 2 s, until its caller gives up. */
  #call(handler: RpcHandler<RpcName>, txn: Transaction, limitMs: number, then: () => void, isRetry = false): void {
    if (this.scheduler.now >= txn.startMs + limitMs) return
    const ts = txn.isPointGet ? 2n ** 64n - 1n : BigInt(1_000_000 + Math.floor(txn.startMs)) << 18n
    const key = wireKey(0, utf8('k'))
    const fields = handler === this.#get ? { key, at: { ts } } : { primary: key, mutations: [{ key }], startTs: ts }
    const request = { context: { regionId: 1, timeoutMs: 30_000 }, ...fields } as unknown as Requests[RpcName]
    const read = (): ReadHints => ({ isRetry, busyThresholdMs: 0, group: '', priority: 0, source: '' })
    const remote = `connection ${this.#sent++ % this.connections}`
    if (handler === this.#prewrite) txn.prewriteMs = this.scheduler.now
    this.env.post(0.1, () => {
      const arrivedAtMs = this.env.clock.monotonicMs()
      const hints = { hasStarted: false, read }
      const rpc: RpcHandlerContext = {
        remote,
        role: 'client',
        nodeId: 0,
        features: 0n,
        arrivedAtMs,
        protocol: 'kvproto',
        hints,
      }
      const respond: Parameters<typeof handler>[1] = result => {
        if (result.ok) return then()
        txn.refusals++
        txn.prewriteMs = Infinity
        this.scheduler.after(1_000 + 1_000 * this.random.float(), () => this.#call(handler, txn, limitMs, then, true))
      }
      handler(request, respond, rpc)
    })
  }

  begin(limitMs: number, { writes = true, isPointGet = false, done = (): void => undefined } = {}): Transaction {
    const txn = {
      startMs: this.scheduler.now,
      isPointGet,
      readMs: Infinity,
      prewriteMs: Infinity,
      endMs: Infinity,
      refusals: 0,
    }
    this.#call(this.#get, txn, limitMs, () => {
      txn.readMs = this.scheduler.now
      if (!writes) return
      this.#call(this.#prewrite, txn, limitMs, () => {
        txn.endMs = this.scheduler.now
        done()
      })
    })
    return txn
  }

  /** An open loop. @returns its transactions, once it has run */
  offer(perSecond: number, [fromMs, toMs]: [number, number], limitMs: number, writes = true): Transaction[] {
    const all: Transaction[] = []
    for (let atMs = fromMs; atMs < toMs; atMs += 1_000 / perSecond)
      this.scheduler.at(atMs, () => all.push(this.begin(limitMs, { writes })))
    return all
  }
}

const isInTime = ({ startMs, endMs }: Transaction): boolean => endMs - startMs < 3_000

const refused = (all: readonly Transaction[], times = 1): number =>
  all.filter(({ refusals }) => refusals >= times).length

const floods = {
  'of 4 times the capacity': { perSecond: 400, connections: 4, inTimeMin: 0.8, undeterminedMax: 1 },
  'on 400 connections': { perSecond: 400, connections: 400, inTimeMin: 0.8, undeterminedMax: 6 },
  // The queue before the first reads grows slowly, so the store is late to recognize this overload.
  'of 1.5 times the capacity': { perSecond: 150, connections: 4, inTimeMin: 0.1, undeterminedMax: 50 },
}

export const transactionLoads: Loads = {
  ...each('a flood', floods, ({ perSecond, connections, inTimeMin, undeterminedMax }) => {
    const store = Object.assign(new Store({ cpuMs: 10, diskMs: 1 }), { connections })
    const flood = store.offer(perSecond, [0, 15_000], 3_000)
    const later = store.offer(70, [15_000, 23_000], 3_000)
    store.run()
    // The first second alone brings four seconds of work, before any prewrite has proved slow.
    const steady = flood.filter(({ startMs }) => startMs >= 5_000)
    const undetermined = steady.filter(txn => txn.prewriteMs < Infinity && !isInTime(txn)).length
    return {
      'in time ÷ capacity': [steady.filter(isInTime).length / 1_000, '>', inTimeMin],
      'undetermined, %': [(100 * undetermined) / steady.length, '<', undeterminedMax],
      'late afterwards': none(later.filter(txn => txn.startMs > 20_000 && !isInTime(txn)).length),
    }
  }),

  'callers without a deadline in a lasting flood': () => {
    const store = new Store({ cpuMs: 10, diskMs: 1 })
    store.offer(400, [0, 40_000], 3_000)
    const patient = store.offer(10, [5_000, 10_000], Infinity)
    store.run()
    return {
      starved: none(patient.filter(({ endMs }) => endMs > 40_000).length),
      'refused twice': [refused(patient, 2), '>', 0],
    }
  },

  'callers without a deadline in a flood of reads without timestamps': () => {
    const store = new Store({ cpuMs: 0.1, diskMs: 1, getMs: 5 })
    for (let atMs = 0; atMs < 30_000; atMs += 2.5)
      store.scheduler.at(atMs, () => store.begin(1_000, { writes: false, isPointGet: true }))
    const patient = store.offer(100, [5_000, 5_200], Infinity, false)
    store.run()
    return {
      starved: none(patient.filter(({ readMs }) => readMs > 30_000).length),
      'refused twice': [refused(patient, 2), '>', 0],
    }
  },

  'reads beside prewrites on a slow disk': () => {
    const store = new Store({ cpuMs: 0.1, diskMs: 1_500 })
    const writers = store.offer(200, [0, 6_000], 30_000)
    const readers = store.offer(1_000, [0, 6_000], 30_000, false)
    // These bursts make requests queue, so that the store times its prewrites.
    const bursts = [1, 2, 3, 4, 5].map(second => store.offer(1e6, [1_000 * second, 1_000 * second + 1], 30_000, false))
    store.run()
    const all = [writers, readers, ...bursts].flat()
    return {
      refused: none(refused(all)),
      'longest read, ms': [Math.max(...all.map(({ startMs, readMs }) => readMs - startMs)), '<', 100],
    }
  },

  'a closed loop of 300 with slow prewrites': () => {
    const store = new Store({ cpuMs: 5, diskMs: 1 })
    const made: Transaction[] = []
    const loop = (): void => {
      if (store.scheduler.now < 20_000) made.push(store.begin(30_000, { done: loop }))
    }
    for (let client = 0; client < 300; client++) loop()
    store.run()
    return {
      refused: none(refused(made)),
      'finished ÷ capacity': [made.filter(({ endMs }) => endMs < 20_000).length / 4_000, '>', 0.97],
    }
  },
}
