import { createPdClient } from '../../client/pd-client.js'
import { emptyBytes, fromUtf8 } from '../../common/encoding/bytes.js'
import { regionContains } from '../../common/cluster/region.js'
import { isInSharedSpace } from '../../common/keys/row-kinds.js'
import { readTs, tsZero } from '../../common/keys/ts-codec.js'
import { Cf } from '../../engine/api.js'
import { engineKeyOfVersion, userKey, versionKey } from '../../mvcc/keys.js'
import { decodeLock, lockInfo } from '../../mvcc/lock.js'
import { decodeWrite, WriteType } from '../../mvcc/write.js'
import { PdRefusedError, type PdClient } from '../../pd/api.js'
import { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import { openChannel } from '../../transport/outgoing/rpc-channel.js'
import { checkBank } from '../../verify/isolation/bank.js'
import type { Finding, TxnLine } from '../../verify/isolation/history.js'
import { checkListAppend } from '../../verify/isolation/list-append.js'
import { checkStoredVersions, type StoredVersion } from '../../verify/isolation/stored-versions.js'
import { TxnFailed, TxnRuleBroken, type CheckedTxn, type TxnSource } from '../../verify/transactions/api.js'
import { librarySource } from '../../verify/transactions/library-client.js'
import { RecordBook } from '../../verify/transactions/recorded-txn.js'
import { TxnClient } from '../../verify/transactions/txn-client.js'
import { SkewWorkload } from '../../verify/transactions/skew-workload.js'
import { wireKeyOf } from '../../verify/transactions/txn-keys.js'
import { isTrouble } from '../../verify/transactions/txn-tools.js'
import { AppendWorkload, BankWorkload, type TxnHistory, type Workload } from '../../verify/transactions/workloads.js'
import { protocolVersion, type Hello } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import { textOfTxnKey, txnEngineKeyOf } from '../gateway/stored-keys.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { TxnRunner } from './checks/counter-prober.js'
import { connectFrom } from './connect-from.js'
import type { Protocol, Scene } from './scene.js'
import type { LedRange, VersionBook } from './version-book.js'

const file = 'sim/cluster/transactions.ts'
const timeoutMs = 4_000
const balance = 100
const napMeanMs = 1_500
/** The mean interval between late transactions, and their maximum delay. */
const lateEveryMs = 2_500
const lateMsMax = 12_000
/** How long a lock may remain after its TTL has expired. */
const lockMsMax = 15_000

/** Simulates a client crash. Requests that it has already sent are still delivered. */
class ClientDied extends Error {
  override readonly name = 'ClientDied'
}

/** The share of the workload's transactions that use the client library, with timestamps that stores obtain. */
const libraryShare = 0.3

interface Machine {
  readonly node: SimNode
  readonly env: SimEnv
  readonly pd: PdClient
  readonly client: TxnClient
  readonly library: TxnSource
}

/** Gives each call its own process id, because an id must not be reused after an unknown outcome. */
class LinesInOrder implements TxnHistory {
  readonly lines: TxnLine[] = []
  #process = 0

  invoke(f: string, value: unknown, more?: object): ReturnType<TxnHistory['invoke']> {
    const process = this.#process++
    this.lines.push({ process, type: 'invoke', f, value, ...more })
    return (type, result, last) => {
      this.lines.push({ process, type, f, ...(result !== undefined && { value: result }), ...more, ...last })
    }
  }
}

/** Clients that run all kinds of transactions and crash in the middle of them. */
export class Transactions {
  readonly #history = new LinesInOrder()
  readonly #book = new RecordBook()
  readonly #random: SimRandom
  readonly #clients: readonly Machine[]
  readonly #workload: Workload
  #nativeClient: TxnClient | undefined
  #isStarted = false
  #isStopped = false
  /** Operations under way. */
  #open = 0

  constructor(
    readonly world: Scene,
    machine: (name: string) => SimNode,
  ) {
    const { clients, workload, keys } = world.plan.transactions
    this.#random = world.random.fork('transactions')
    const names = Array.from({ length: keys }, (_, at) => `t${at}`)
    const listKey = (list: number, generation: number): string => `t${list}/${generation}`
    this.#workload =
      workload === 'append'
        ? new AppendWorkload(this.#random, this.#history, keys, listKey)
        : workload === 'skew'
          ? new SkewWorkload(this.#random, this.#history, (group, at) => listKey(at, group))
          : new BankWorkload(this.#random, this.#history, names, balance)
    this.#clients = Array.from({ length: clients }, (_, at) => this.#connect(machine(`txn-${at + 1}`)))
  }

  get machines(): readonly string[] {
    return this.#clients.map(({ node }) => node.name)
  }
  get hasAny(): boolean {
    return this.#clients.length > 0
  }
  get clients(): readonly { readonly node: SimNode }[] {
    return this.#clients
  }

  /** Adds a client outside the workload. Its transactions are compared with the stored versions too. */
  addClient(node: SimNode): TxnRunner {
    const machine = this.#connect(node)
    const sources = [machine.client, machine.library].map(source => this.#book.of(source))
    return act => {
      if (!this.#isStopped)
        this.#runOn(
          machine,
          () => act(sources),
          () => {},
        )
    }
  }

  #connect(node: SimNode): Machine {
    const { world } = this
    const env = node.boot()
    const protocol = world.gateway?.protocolOf(env, 'txn')
    const { pd, client } = this.#minimalClient(env, protocol)
    const readFrom = this.#random.pick(['leader', 'leader', 'follower'] as const)!
    const library = connectFrom(env, world.pdAddresses, {
      pdTimeoutMs: 3_000,
      timeoutMs,
      readFrom,
      prefersStoreTimestamps: true,
      protocol,
    })
    return {
      node,
      env,
      pd,
      client,
      library: librarySource(library, Math.max(1_000, world.plan.transactions.lockTtlMs)),
    }
  }

  #minimalClient(env: SimEnv, protocol?: Protocol): Pick<Machine, 'pd' | 'client'> {
    const { world } = this
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
    const open = (address: string): ReturnType<typeof openChannel> => openChannel({ env, address, hello })
    const channelFor = (address: string): ReturnType<typeof openChannel> =>
      protocol?.toPd(open(address)) ?? open(address)
    const pd = createPdClient({ env, addresses: world.pdAddresses, channelFor, deadlineMs: 3_000 })
    const client = new TxnClient({
      env,
      pd,
      openChannel: protocol?.toStore ?? open,
      aborts: new AbortListeners(),
      timeoutMs,
      lockTtlMs: world.plan.transactions.lockTtlMs,
      step: () => {
        this.#step()
      },
      nap: () => this.#nap(env),
      onBroken: error => {
        this.#broken(error)
      },
    })
    return { pd, client }
  }

  #step(): void {
    const { death } = this.world.plan.transactions
    if (death > 0 && !this.world.isHealed && this.#random.chance(death)) throw new ClientDied()
  }

  /** Sleeps past the lock TTL, and often past the GC life time, so that others roll the transaction back and GC removes the evidence. */
  async #nap(env: SimEnv): Promise<void> {
    if (this.world.isHealed || !this.#random.chance(this.world.plan.transactions.nap)) return
    await new Promise<void>(resolve => {
      env.setTimer(this.#random.exponential(napMeanMs), resolve)
    })
  }

  #broken(error: unknown): void {
    if (error instanceof ClientDied) return
    this.world.guarded(() => {
      if (error instanceof TxnRuleBroken)
        throw new OracleFailure('the fate of a transaction is decided once', file, error.message)
      throw error
    })
  }

  start(): void {
    this.#isStarted = true
    if (this.world.plan.transactions.isCut) this.#cut()
    this.#beginLate()
    if (this.#workload instanceof BankWorkload) this.#openBank(this.#workload)
    else for (const at of this.#clients.keys()) this.#think(at)
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Splits the keys at the start. Otherwise each transaction would fit in one request until a split happened by chance. */
  #cut(): void {
    const { txnKeys } = this.world
    const key = txnEngineKeyOf(this.world.plan, txnKeys[txnKeys.length >>> 1]!)
    const region = this.world.leaders().find(info => regionContains(info.region, key))?.region
    if (region === undefined) return
    this.world.addOperator({ kind: 'splitRegion', regionId: region.regionId, epoch: region.epoch, keys: [key] })
  }

  /** Rolls a transaction back from outside, and sends its prewrite when the rollback record may have been collected. */
  #beginLate(): void {
    const { client } = this.#clients[0]!
    this.#once(this.#random.exponential(lateEveryMs), async () => {
      this.#beginLate()
      const txn = await client.begin({ isPessimistic: false, mode: '2pc' })
      const key = `late/${txn.startTs}`
      txn.put(key, 'late')
      await client.resolver.end(txn.startTs, key, [key])
      this.#once(this.#random.between(0, lateMsMax), () => mustNotCommit(txn))
    })
  }

  /** Runs `act` once, without a retry if it fails or its client crashes. */
  #once(afterMs: number, act: () => Promise<void>): void {
    const attempt = (): Promise<void> =>
      act().catch((error: unknown) => {
        if (!(error instanceof TxnFailed) && !isTrouble(error)) throw error
      })
    this.world.scheduler.after(afterMs, () => {
      if (!this.#isStopped) this.#run(0, attempt, () => {})
    })
  }

  #openBank(bank: BankWorkload): void {
    this.#run(0, async () => {
      const isOpen = await bank.open(this.#source(0))
      if (!isOpen) return this.#openBank(bank)
      for (const at of this.#clients.keys()) this.#think(at)
    })
  }

  #source(at: number): TxnSource {
    const { client, library } = this.#clients[at]!
    return this.#book.of(this.#random.chance(libraryShare) ? library : client)
  }

  #think(at: number): void {
    this.world.scheduler.after(this.#random.exponential(this.world.plan.transactions.thinkMs), () => {
      if (this.#isStopped || this.#book.records.length >= this.world.plan.transactions.most) return
      this.#run(
        at,
        async () => {
          await this.#workload.act(this.#source(at))
          this.#think(at)
        },
        () => {
          this.#think(at)
        },
      )
    })
  }

  #run(
    at: number,
    act: () => Promise<void>,
    onDeath: () => void = () => {
      this.#run(at, act)
    },
  ): void {
    this.#runOn(this.#clients[at]!, act, onDeath)
  }

  #runOn({ node, env }: Machine, act: () => Promise<void>, onDeath: () => void): void {
    this.#open++
    node.enter(env, () => {
      this.world.watch(
        node,
        env,
        act()
          .catch((error: unknown) => {
            if (error instanceof ClientDied) return onDeath()
            this.#broken(error)
          })
          .finally(() => {
            this.#open--
          }),
      )
    })
  }

  /**
   * After the faults: checks that all calls end, that expired locks can be resolved, and that everything is readable.
   *
   * @param pass  advances the simulation a little
   */
  async settle(leaders: () => readonly LedRange[], pass: () => Promise<void>): Promise<void> {
    if (!this.hasAny) return
    // Faults can keep the workload from starting at all. The final read still expects the accounts.
    if (!this.#isStarted && this.#workload instanceof BankWorkload) this.#openBank(this.#workload)
    const { scheduler, plan } = this.world
    const untilMs = scheduler.now + plan.transactions.lockTtlMs + lockMsMax
    const wait = async (rule: string, isOver: () => boolean, facts: () => string): Promise<void> => {
      while (!isOver()) {
        if (scheduler.now > untilMs) throw new OracleFailure(rule, file, facts())
        await pass()
      }
    }
    await wait(
      'each transaction of a client ends',
      () => this.#open === 0,
      () => `${this.#open} are open`,
    )
    await wait(
      'no lock outlives its transaction',
      () => {
        const locks = leaders().flatMap(locksIn)
        if (this.#open === 0) for (const lock of locks) this.#run(0, () => this.#resolve(lock))
        return locks.length === 0 && this.#open === 0
      },
      () =>
        leaders()
          .flatMap(locksIn)
          .map(lock => `${textOfTxnKey(lock.key)}: ${lock.lockType} of ${lock.lockVersion}`)
          .join(', '),
    )
    const read = { isDone: false, attempts: 0 }
    await wait(
      'all that was written can be read',
      () => {
        if (!read.isDone && this.#open === 0)
          this.#run(0, async () => {
            const readAll = (): Promise<boolean> => this.#workload.readAll(this.#source(0))
            read.isDone = await (read.attempts++ === 0 ? readAll() : this.#holdingGc(readAll))
          })
        return read.isDone && this.#open === 0
      },
      () => 'it cannot',
    )
  }

  /** Over slow links, a read can take longer than the seed's GC life time. */
  async #holdingGc(read: () => Promise<boolean>): Promise<boolean> {
    const { pd } = this.#clients[0]!
    const owner = 'final-read'
    try {
      const { now } = await pd.getGcStatus()
      await pd.setGcBarrier({ owner, ts: now, ttlMs: 2 * timeoutMs, reason: 'the final read' })
      const isDone = await read()
      await pd.dropGcBarrier(owner)
      return isDone
    } catch (error) {
      const isTooLate = error instanceof PdRefusedError && error.error.kind === 'BelowSafePoint'
      if (isTooLate || isTrouble(error)) return false
      throw error
    }
  }

  async #resolve(lock: ReturnType<typeof lockInfo>): Promise<void> {
    const { env, client } = this.#clients[0]!
    // A client of the V1 view cannot reach the locks of the other workloads, which are in keyspace 0.
    const isOutside = this.world.gateway !== undefined && !isInSharedSpace(lock.key)
    const { resolver } = isOutside ? (this.#nativeClient ??= this.#minimalClient(env).client) : client
    const seen = (key: Uint8Array): Uint8Array => wireKeyOf(textOfTxnKey(key))
    try {
      await resolver.resolve({ ...lock, key: seen(lock.key), primaryLock: seen(lock.primaryLock) }, tsZero)
    } catch (error) {
      if (!isTrouble(error)) throw error
    }
  }

  check(book: VersionBook, regions: readonly number[]): void {
    if (!this.hasAny) return
    const { lines } = this.#history
    const findings: readonly Finding[] = [
      ...checkStoredVersions(versionsIn(book), this.#book.records),
      ...(this.#workload instanceof BankWorkload
        ? checkBank(lines, { accounts: this.#workload.accounts, balance }, 'byIndex')
        : checkListAppend(lines, 'byIndex').findings),
    ]
    if (findings.length === 0) return
    const text = findings
      .slice(0, 8)
      .map(one => one.text.slice(0, 1_200))
      .join('\n')
    throw new OracleFailure(
      'transactions have snapshots (strict snapshot isolation)',
      'verify/isolation',
      text,
      regions,
    )
  }

  /** Committed, failed and unknown transactions. */
  get counts(): Readonly<Record<'ok' | 'fail' | 'info', number>> {
    const counts = { ok: 0, fail: 0, info: 0 }
    for (const { type } of this.#history.lines) if (type !== 'invoke') counts[type]++
    return counts
  }
}

async function mustNotCommit(txn: CheckedTxn): Promise<void> {
  const fate = await txn.commit()
  if (fate.kind === 'committed')
    throw new TxnRuleBroken(`${txn.startTs} was rolled back, and is committed at ${fate.commitTs}`)
}

const everything = { rowsMax: 1_000_000, bytesMax: Infinity } as const

const locksIn = ({ engine, start, end }: LedRange): ReturnType<typeof lockInfo>[] =>
  engine
    .scan({ cf: Cf.Lock, start, end, ...everything })
    .rows.map(({ key, value }) => lockInfo(userKey(key), decodeLock(value)))

export function versionsIn(book: VersionBook): StoredVersion[] {
  return book.writes.flatMap(row => {
    const write = decodeWrite(row.value)
    if (write.type !== WriteType.Put && write.type !== WriteType.Delete) return []
    const engineKey = engineKeyOfVersion(row.key)
    const value =
      write.type === WriteType.Delete
        ? undefined
        : (write.shortValue ?? book.valueAt(versionKey(engineKey, write.startTs)) ?? emptyBytes)
    const commitTs = readTs(row.key, row.key.length - 8)
    return [
      { key: textOfTxnKey(userKey(engineKey)), startTs: write.startTs, commitTs, value: value && fromUtf8(value) },
    ]
  })
}
