/** A leader whose machine is paused with its clock, and which resumes without having received anything. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId, type Ts } from '../../src/common/ids.js'
import type { ReadAt } from '../../src/mvcc/read.js'
import { MessageType } from '../../src/raft/types.js'
import type { StoreConfig } from '../../src/store/api.js'
import type { Requests } from '../../src/wire/messages.js'
import type { Machine } from '../store/kit.js'
import { tsAt } from './action-store.js'
import { key, put, TxnStores, type Asked } from './stores.js'
import type { Name } from './test-client.js'

export const readOf = (ts: Ts): Omit<Requests['KvGet'], 'context'> => {
  const at: ReadAt = {
    ts,
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  }
  return { at, keys: [key('row')] }
}

/** Store 1 leads region 1, whose key `row` is `old`. */
export class PausedStores extends TxnStores {
  /** Set while PD's time stands still. It still issues timestamps. */
  #stoppedAt: { readonly ts: Ts; readonly worldMs: number } | undefined
  #stoppedCount = 0n
  #candidate: number | undefined

  constructor(count = 3, config: Partial<StoreConfig> = {}) {
    super(count, config)
    this.cluster.link()
    this.cluster.keeps = ({ from, message: { type } }) =>
      type === MessageType.PreVote && this.#candidate !== undefined && from.storeId !== this.#candidate
    this.handOver(1)
    this.write('old')
    this.readFor(2_000)
  }

  override now(): Ts {
    if (this.#stoppedAt === undefined) return super.now()
    return (this.#stoppedAt.ts + ++this.#stoppedCount) as Ts
  }

  stopPdTime(): void {
    this.run(1)
    this.#stoppedAt = { ts: tsAt(Number(this.now() >> 18n), 1 << 17), worldMs: this.cluster.world.nowMs }
  }
  /** It continues without a gap, like that of a PD on the paused machine. */
  continuePdTime(): void {
    this.pdAheadMs -= Math.floor(this.cluster.world.nowMs - this.#stoppedAt!.worldMs) - 2
    this.#stoppedAt = undefined
  }

  on(store: number): Machine {
    return this.cluster.machines[store - 1]!
  }
  run(ms: number): void {
    this.cluster.world.runFor(ms)
  }
  figure(name: string): number {
    return this.cluster.machines.reduce((sum, { store }) => sum + (store?.metrics()[name] ?? 0), 0)
  }

  /** Reads every 50 ms, which also keeps a lease of Raft's heartbeats. */
  readFor(ms: number): void {
    for (let done = 0; done < ms; done += 50) {
      this.must('KvGet', readOf(this.now()))
      this.run(50)
    }
  }

  /** A two-phase commit. @returns its timestamp */
  write(value: string, startTs = this.now()): Ts {
    this.must('KvPrewrite', this.prewriteOf(startTs, [put('row', value)]))
    const commitTs = this.now()
    this.must('KvCommit', { keys: [key('row')], startTs, commitTs })
    return commitTs
  }

  /** Cuts the links between two stores, without breaking their connection. */
  sever(one: number, other: number): void {
    this.cluster.cut.add(`${one}>${other}`).add(`${other}>${one}`)
  }

  pause(): void {
    this.cluster.isolate(1)
    this.on(1).env.pause()
  }
  resume(): void {
    this.on(1).env.resume()
  }

  /** Store 2 takes over during a pause of store 1, and writes `new`. */
  replaceLeader(): void {
    this.pause()
    this.elect(2)
    this.write('new')
    this.resume()
  }

  restart(store: number): void {
    this.cluster.kill(this.on(store))
    this.cluster.start(this.on(store))
    this.txnsOf(this.on(store))
  }

  /** Waits for an election that only this store can win. */
  elect(store: number): void {
    this.#candidate = store
    this.#awaitLeader(store)
  }

  handOver(store: number): void {
    const { cluster } = this
    cluster.leader()!.store!.transferLeader(cluster.context(cluster.region()), storeId(store), () => {})
    this.#awaitLeader(store)
  }

  #awaitLeader(store: number): void {
    if (!this.cluster.world.until(() => this.cluster.leader()?.id === store)) throw new Error(`${store} does not lead`)
    this.cluster.elect()
    this.run(20)
  }

  /** Has the leader remove a store's replica. @returns whether that is done within the time */
  remove(store: number, msMax: number): boolean {
    const { cluster } = this
    const peer = { peerId: peerId(10 + store), storeId: storeId(store), role: 'voter' } as const
    cluster.operators.push({ kind: 'removePeer', regionId: regionId(1), epoch: cluster.region().epoch, peer })
    cluster.leader()!.store!.onPdForgot()
    const isDone = cluster.world.until(() => cluster.region().peers.every(one => one.storeId !== store), msMax)
    cluster.operators.length = 0
    return isDone
  }

  /** The outcome of a request after `ms`: `waits`, `ok` or the kind of its error. */
  outcome<N extends Name>(asked: Asked<N>, ms = 100): string {
    this.cluster.world.until(() => asked.result !== undefined, ms)
    return asked.result === undefined ? 'waits' : asked.result.ok ? 'ok' : asked.result.error.kind
  }

  /** The value that store 1 returns at a timestamp within 100 ms, or else the outcome. */
  readAtOldLeader(ts: Ts): string {
    const asked = this.ask('KvGet', readOf(ts), this.on(1))
    const outcome = this.outcome(asked)
    return asked.result?.ok === true ? fromUtf8(asked.result.value.rows.unpack()[0]!.value) : outcome
  }
}
