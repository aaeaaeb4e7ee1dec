import assert from 'node:assert/strict'
import { toWireKey } from '../../../src/client/arguments.js'
import type { KarstClient } from '../../../src/client/client.js'
import { toTxnKey } from '../../../src/client/txn/keys.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import { horizonLeadMsMax } from '../../../src/store/api.js'
import { LockLister, ObservedClient } from '../observed-client.js'
import type { SimCluster } from '../sim-cluster.js'
import { TxnWorld } from '../txn-kit.js'
import { History, type Version } from './history.js'
import { keys, type Interlude, type Program, type Step, type TxnStep } from './programs.js'
import { runRaw } from './raw-steps.js'
import { runLocks } from './lock-steps.js'
import { runSnapshot, runWatch, versionOf } from './read-steps.js'
import { Session, take, type Coverage, type Model } from './session.js'
import { runAdd, runTxn } from './txn-steps.js'

/** Longer than the longest interval between two heartbeats of a transaction. */
const quietMs = 6_000
/** How long a client avoids a store after a broken connection. */
const avoidedMs = 500

const writing = (written: readonly string[], timeoutMs: number): TxnStep => ({
  step: 'begin',
  options: { timeoutMs },
  hasSignal: false,
  catches: false,
  end: 'commit',
  endFault: undefined,
  retry: 'nothing',
  retryEnd: 'return',
  afterError: 'continue',
  ops: written.map(key => ({ op: 'write', key: key as 'a', how: ['put'] })),
})

/** Runs a program on a fresh simulated cluster. Rejects with the first difference from the model. */
export async function runProgram(program: Program, coverage: Coverage): Promise<void> {
  const world = await TxnWorld.start({
    pd: { gcLifeTimeMs: program.gcLifeTimeMs },
    store: { storeHeartbeatMs: 1_000, gcCheckMs: 600 },
  })
  const run = new Run(world, program, coverage)
  await world.cluster.run(() => run.prepare())
  for (const [at, step] of program.steps.entries()) {
    await world.cluster
      .run(() => run.step(step))
      .catch((error: unknown) => {
        throw new Error(`step ${at} failed: ${String(error)}\n${JSON.stringify(step)}`, { cause: error })
      })
  }
  await world.cluster.run(() => run.audit())
}

class Run implements Model {
  readonly cluster: SimCluster
  readonly history = new History()
  readonly raw: Model['raw'] = new Map()
  readonly auditor: KarstClient
  readonly locks: LockLister
  readonly keyspace: number
  readonly timeoutMs: number
  readonly hasGc: boolean
  readonly #world: TxnWorld
  readonly #program: Program
  /** One client per level of nesting. A client that is closed or has crashed is replaced. */
  readonly #clients: ObservedClient[] = []
  readonly #splits = new Set<string>()
  /** Everything that the stores have committed, according to a watch that runs from the start. */
  readonly #watched: Version[] = []
  #watchFailure: unknown
  #depth = 0
  #values = 0
  /** The locks of a crashed client may still delay calls. */
  #isUnsettled = false
  /** After a restart, a new leader may hold back every client's writes until the horizon of the last one has passed. */
  #horizonEndsAtMs = 0

  constructor(
    world: TxnWorld,
    program: Program,
    readonly coverage: Coverage,
  ) {
    this.#world = world
    this.#program = program
    this.cluster = world.cluster
    this.keyspace = program.client.keyspace ?? 0
    this.timeoutMs = program.client.timeoutMs!
    this.hasGc = program.gcLifeTimeMs > 0
    this.auditor = new ObservedClient(this.cluster, { keyspace: this.keyspace, timeoutMs: 60_000 }).client
    this.locks = new LockLister(this.cluster)
  }

  nextValue(): string {
    return String(++this.#values * 1_000)
  }

  async prepare(): Promise<void> {
    for (const key of [toWireKey(this.keyspace, 'n'), toTxnKey(this.keyspace, 'n')])
      await this.#world.split(engineKeyOf(key))
    const watch = this.auditor.watch({ from: await this.auditor.pd.tso(1) })
    void (async () => {
      for await (const change of watch) this.#watched.push(versionOf(change))
    })().catch((error: unknown) => {
      this.#watchFailure = error
    })
    await this.step(writing(['a', 'y', 'z'], this.timeoutMs))
  }

  async step(step: Step): Promise<void> {
    const depth = this.#depth++
    const last = this.#clients[depth]
    if (last === undefined || last.isClosed || last.hasCrashed)
      this.#clients[depth] = new ObservedClient(this.cluster, this.#program.client)
    const session = new Session(this, this.#clients[depth]!)
    if (depth === 0 && this.#isUnsettled) this.#isUnsettled = (await this.locks.list()).length > 0
    if (this.cluster.nowMs < this.#horizonEndsAtMs) session.delay()
    if (depth > 0 || this.#isUnsettled || session.observed.hasLostStore) session.disturb()
    if (step.step === 'raw') await runRaw(session, step.ops)
    else if (step.step === 'snapshot') await runSnapshot(session, step)
    else if (step.step === 'watch') await runWatch(session, step)
    else if (step.step === 'add') await runAdd(session, step.key)
    else if (step.step === 'warmUp') {
      await session.client.warmUp()
      await runLocks(this.cluster, this.coverage)
      assert.ok(Object.values(session.client.metrics()).every(Number.isFinite))
    } else await runTxn(session, step)
    if (!('end' in step)) await session.checkReleased()
    this.#isUnsettled ||= session.observed.hasCrashed
    // Its last requests may still be on their way.
    if (session.observed.hasCrashed) await this.cluster.pause(200)
    this.#depth--
  }

  async interlude(op: Interlude, session: Session): Promise<void> {
    session.disturb()
    session.expected.add('KeyExists')
    const place = 'key' in op ? engineKeyOf(toTxnKey(this.keyspace, op.key)) : undefined
    switch (op.op) {
      case 'rival':
        return await this.step(writing(op.keys, 100))
      case 'nested':
        return await this.step(op.step)
      case 'pause':
        return await this.cluster.pause(op.ms)
      case 'close':
        return session.close()
      case 'crash':
        return session.observed.crash()
      case 'abort':
        return session.abort()
      case 'split':
        if (this.#splits.has(op.key)) return
        this.#splits.add(op.key)
        return await this.#world.split(place!)
      case 'move leader':
        return await this.#world.moveLeader(place!)
      case 'restart leader': {
        const leader = (await this.auditor.pd.getRegion(place!))?.leader
        const index = Math.max(
          0,
          this.cluster.stores.findIndex(({ storeId }) => storeId === leader?.storeId),
        )
        for (const client of this.#clients) client.hasLostStore = true
        this.cluster.killStore(index)
        await this.cluster.startStore(index)
        await this.locks.list()
        this.#horizonEndsAtMs = this.cluster.nowMs + 2 * horizonLeadMsMax
      }
    }
  }

  /** The stores hold exactly what the model holds, and the open clients have stopped sending. */
  async audit(): Promise<void> {
    const stored = (await this.auditor.snapshot().batchGet(keys)).map(take)
    assert.deepEqual(
      stored,
      keys.map(key => this.history.at(key)),
      'the stored values differ from the reported outcomes',
    )
    // A large transaction resolves its locks beyond the client's timeout, so it may still be waiting for an avoided store.
    await this.cluster.pause(this.timeoutMs + (this.#clients.some(client => client.hasLostStore) ? avoidedMs : 0))
    for (const client of this.#clients) client.sent.length = 0
    await this.cluster.pause(quietMs)
    assert.deepEqual(
      this.#clients.flatMap(client => client.sent),
      [],
      'a client without open handles still sends requests',
    )
    await this.auditor.transact(txn => {
      txn.put('zz', 'the end')
    })
    while (this.#watched.at(-1)?.key !== 'zz' && this.#watchFailure === undefined) await this.cluster.pause(100)
    assert.ifError(this.#watchFailure)
    const { versions, isChange } = this.history
    assert.deepEqual(
      this.#watched.slice(0, -1).filter(isChange),
      versions.filter(isChange),
      'the committed changes differ from the reported outcomes',
    )
  }
}
