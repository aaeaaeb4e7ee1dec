/** Changes tables through the gateway, as TiDB and its import tools do, and makes the same changes in the model. */
import { randomBytes } from 'node:crypto'
import type * as importpb from '../../../src/kvproto/generated/import_sstpb.js'
import { Op, type Context } from '../../../src/kvproto/generated/kvrpcpb.js'
import { codecOf, type Sent } from '../../../src/kvproto/proto-codec.js'
import { answersOf } from '../../gateway/grpc-client.js'
import { checkNoError, clip, type Gateway } from './gateway.js'
import type { TableModel } from './model.js'
import { numbersIn, type Ingest, type Range, type Write } from './plan.js'
import { bytesOf, indexValue, type Row } from './rows.js'
import type { Timeline } from './timeline.js'

interface Mutation {
  readonly op: number
  readonly key: string
  readonly value: string
}

interface Changes {
  readonly model: TableModel
  /** The rows that get locks. */
  readonly numbers: ReadonlySet<number>
  /** The new versions, by row number. */
  readonly versions: ReadonlyMap<number, Row | undefined>
  /** In key order. The first key is a transaction's primary key. */
  readonly mutations: readonly Mutation[]
}

interface Transaction extends Changes {
  readonly startTs: bigint
  readonly isPessimistic: boolean
}

/** No reader may find a lock expired. */
const lockTtl = 3_600_000n
const requestBytesMax = 2 << 20

/** Divides mutations into requests that fit a Raft entry. A large row goes alone. */
function inRequests(mutations: readonly Mutation[]): Mutation[][] {
  const requests: Mutation[][] = []
  let bytes = Infinity
  for (const mutation of mutations) {
    const size = mutation.value.length + 1_024
    if (bytes + size > requestBytesMax) {
      requests.push([])
      bytes = 0
    }
    requests.at(-1)!.push(mutation)
    bytes += size
  }
  return requests
}

export class Writer {
  /** Oldest first. */
  readonly #open: Transaction[] = []

  constructor(
    readonly gateway: Gateway,
    readonly timeline: Timeline,
  ) {}

  /** The start timestamp of the oldest open transaction. */
  get openSince(): bigint | undefined {
    return this.#open[0]?.startTs
  }

  async write(model: TableModel, step: Write): Promise<void> {
    const { how, change } = step
    for (let time = 0; time < step.times; time++) {
      const contents = typeof change === 'string' ? change : { ...change, salt: change.salt + time }
      const changes = this.#changesOf(model, { ...step, change: contents })
      if (changes.mutations.length === 0) return
      const txn = { ...changes, startTs: await this.timeline.begin(), isPessimistic: how === 'pessimistic-lock' }
      if (txn.isPessimistic) await this.#lock(txn)
      else if (await this.#prewrite(txn, how === 'one-phase')) continue
      if (how === 'commit-primary') await this.#commitPrimary(txn)
      if (how === 'commit' || how === 'one-phase' || how === 'rollback') await this.#end(txn, how !== 'rollback')
      else this.#open.push(txn)
    }
  }

  /** Ends the oldest open transaction, if there is one. */
  async settle(commits: boolean): Promise<void> {
    const txn = this.#open.shift()
    if (txn !== undefined) await this.#end(txn, commits)
  }

  async settleAll(): Promise<void> {
    while (this.#open.length > 0) await this.settle(true)
  }

  async ingest(model: TableModel, step: Ingest): Promise<void> {
    const commitTs = await this.timeline.unused(step.ago)
    const changes = this.#changesOf(model, step, commitTs)
    await this.gateway.byRegion(changes.mutations, (context, part) => this.#ingestFile(context, commitTs, part))
    this.#apply(changes, commitTs)
  }

  async destroy(model: TableModel, rows: Range): Promise<void> {
    const { gateway } = this
    const { table } = model
    const { isIndexed, rowCount } = table.shape
    await this.settleAll()
    const whole = isIndexed ? table.range : table.keyRanges({ usesIndex: false, ranges: [rows] })[0]!
    for (let from = whole.start; from < whole.end;) {
      const { response, route } = await gateway.inRegion(from, false, region => {
        const [{ start, end }] = clip([{ ...whole, start: from }], region) as [typeof whole]
        const request = { context: region.context, startKey: gateway.wireKey(start), endKey: gateway.wireKey(end) }
        return gateway.command('DeleteRange', request)
      })
      checkNoError('DeleteRange', response.error)
      from = route.end
    }
    for (const number of numbersIn(isIndexed ? [0, rowCount] : rows)) model.destroy(number)
  }

  /** @param belowTs  skip the rows that have changed at or above it */
  #changesOf(model: TableModel, { rows, every, change }: Write | Ingest, belowTs = 2n ** 64n): Changes {
    const { table } = model
    const isFree = (number: number): boolean =>
      model.changedAt(number) < belowTs && !this.#open.some(txn => txn.model === model && txn.numbers.has(number))
    const numbers = numbersIn(rows).filter((number, at) => at % every === 0 && isFree(number))
    const versions = new Map<number, Row | undefined>()
    const mutations: Mutation[] = []
    for (const number of numbers) {
      const row = typeof change === 'string' ? undefined : table.rowOf(number, change)
      const op = change === 'lock' ? Op.Lock : row === undefined ? Op.Del : Op.Put
      mutations.push({ op, key: table.rowKey(number), value: row?.stored ?? '' })
      if (change === 'lock') continue
      versions.set(number, row)
      if (!table.shape.isIndexed) continue
      const [before, after] = [model.latest(number), row].map(one => one && table.entryKey(one))
      if (before !== undefined && before !== after) mutations.push({ op: Op.Del, key: before, value: '' })
      if (after !== undefined && before !== after) mutations.push({ op: Op.Put, key: after, value: indexValue })
    }
    mutations.sort((left, right) => (left.key < right.key ? -1 : 1))
    return { model, numbers: new Set(numbers), versions, mutations }
  }

  #apply({ model, versions }: Changes, commitTs: bigint): void {
    for (const [number, row] of versions) model.commit(number, commitTs, row)
    this.timeline.mark(commitTs - 1n, commitTs)
  }

  #keysOf(mutations: readonly Mutation[]): Buffer[] {
    return mutations.map(({ key }) => this.gateway.wireKey(key))
  }

  async #send<Response extends { readonly regionError?: unknown }>(
    mutations: readonly Mutation[],
    send: (context: Sent<Context>, part: readonly Mutation[]) => Promise<Response>,
  ): Promise<Response[]> {
    const responses: Response[] = []
    for (const request of inRequests(mutations)) responses.push(...(await this.gateway.byRegion(request, send)))
    return responses
  }

  async #lock({ mutations, startTs }: Transaction): Promise<void> {
    const responses = await this.#send(mutations, (context, part) =>
      this.gateway.command('PessimisticLock', {
        context,
        mutations: this.#keysOf(part).map(key => ({ op: Op.PessimisticLock, key })),
        primaryLock: this.gateway.wireKey(mutations[0]!.key),
        startVersion: startTs,
        forUpdateTs: startTs,
        lockTtl,
      }),
    )
    checkNoError('PessimisticLock', ...responses.flatMap(({ errors }) => errors))
  }

  /** @returns whether the transaction has committed in one phase */
  async #prewrite(txn: Transaction, triesOnePhase: boolean): Promise<boolean> {
    const { mutations, startTs } = txn
    const { wireKey } = this.gateway
    const responses = await this.#send(mutations, (context, part) =>
      this.gateway.command('Prewrite', {
        context,
        mutations: part.map(({ op, key, value }) => ({ op, key: wireKey(key), value: bytesOf(value) })),
        primaryLock: wireKey(mutations[0]!.key),
        startVersion: startTs,
        // With it, karst's client can push the commit above its read, and does not wait for the lock.
        minCommitTs: startTs + 1n,
        lockTtl,
        txnSize: BigInt(mutations.length),
        tryOnePc: triesOnePhase && part.length === mutations.length,
      }),
    )
    checkNoError('Prewrite', ...responses.flatMap(({ errors }) => errors))
    const { onePcCommitTs } = responses[0]!
    if (onePcCommitTs > 0n) this.#apply(txn, onePcCommitTs)
    return onePcCommitTs > 0n
  }

  /** Decides the transaction, by committing its primary key. @returns the commit timestamp */
  async #commitPrimary(txn: Transaction): Promise<bigint> {
    const commitTs = await this.timeline.unused(0)
    const [response] = await this.#commit(txn, txn.mutations.slice(0, 1), commitTs)
    // A reader has pushed the transaction above this timestamp.
    if (response!.error?.commitTsExpired !== undefined) return await this.#commitPrimary(txn)
    checkNoError('Commit', response!.error)
    this.timeline.commitTimes.set(txn.startTs, commitTs)
    this.#apply(txn, commitTs)
    return commitTs
  }

  #commit({ startTs }: Transaction, mutations: readonly Mutation[], commitVersion: bigint) {
    return this.#send(mutations, (context, part) =>
      this.gateway.command('Commit', { context, keys: this.#keysOf(part), startVersion: startTs, commitVersion }),
    )
  }

  async #end(txn: Transaction, commits: boolean): Promise<void> {
    const { mutations, startTs: startVersion } = txn
    const decided = this.timeline.commitTimes.get(startVersion)
    if (txn.isPessimistic) {
      const responses = await this.#send(mutations, (context, part) =>
        this.gateway.command('PessimisticRollback', {
          context,
          keys: this.#keysOf(part),
          startVersion,
          forUpdateTs: startVersion,
        }),
      )
      checkNoError('PessimisticRollback', ...responses.flatMap(({ errors }) => errors))
    } else if (commits || decided !== undefined) {
      const responses = await this.#commit(txn, mutations.slice(1), decided ?? (await this.#commitPrimary(txn)))
      checkNoError('Commit', ...responses.map(({ error }) => error))
    } else {
      const responses = await this.#send(mutations, (context, part) =>
        this.gateway.command('BatchRollback', { context, keys: this.#keysOf(part), startVersion }),
      )
      checkNoError('BatchRollback', ...responses.map(({ error }) => error))
    }
  }

  async #ingestFile(
    context: Sent<Context>,
    commitTs: bigint,
    mutations: readonly Mutation[],
  ): Promise<{ regionError: unknown }> {
    const { importer, wireKey } = this.gateway
    const codec = codecOf<importpb.WriteRequest>('import_sstpb.WriteRequest')
    const stream = importer.stream('Write')
    const { regionId, regionEpoch, apiVersion } = context
    stream.write(codec.encode({ meta: { uuid: randomBytes(16), regionId, regionEpoch, apiVersion } }))
    for (const batch of inRequests(mutations)) {
      const pairs = batch.map(({ op, key, value }) => ({ op, key: wireKey(key), value: bytesOf(value) }))
      stream.write(codec.encode({ batch: { commitTs, pairs } }))
    }
    stream.end()
    const [{ error, metas }] = (await answersOf(stream, 'import_sstpb.WriteResponse', Infinity)) as [
      importpb.WriteResponse,
    ]
    if (error?.storeError !== undefined) return { regionError: error.storeError }
    checkNoError('Write', error)
    return { regionError: (await importer.call('MultiIngest', { context, ssts: metas })).error }
  }
}
