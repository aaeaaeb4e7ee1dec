/** Runs plans on a real store, and compares every read with the model. */
import { isDeepStrictEqual } from 'node:util'
import type { StepFailure } from '../../shrink.js'
import { createTypedTable, getFromSnapshot, queryTable, scanSnapshot, type TypedTable } from './client-reads.js'
import { GatewayRead, type GatewayState } from './gateway-reads.js'
import type { Gateway } from './gateway.js'
import { checkResult, TableModel, type Result } from './model.js'
import { numbersIn, queryFronts, type Plan, type Read, type Step } from './plan.js'
import { RawKeys } from './raw-keys.js'
import { Table } from './rows.js'
import { TestStore } from './store.js'
import { Timeline } from './timeline.js'
import { Writer } from './writer.js'

export interface Failure extends StepFailure {
  /** The limits that did not have their usual values. */
  readonly limits: readonly string[]
}

/** A store keeps the tables and regions of earlier plans, so it is replaced after this many. */
const plansPerStoreMax = 40

/**
 * Starting a store and its workers costs more than most plans, so consecutive plans with the same setup share one. Each plan has its own
 * tables, and ends all its transactions.
 */
export class Runner {
  /** How often each kind of step ran, and what the reads met. */
  readonly counts: Record<string, number> = {}
  #store: TestStore | undefined
  #plans = 0

  readonly run = async (plan: Plan): Promise<Failure | undefined> => {
    if (this.#plans >= plansPerStoreMax || !isDeepStrictEqual(this.#store?.setup, plan.setup)) {
      await this.close()
      this.#store = new TestStore(plan.setup)
      await this.#store.start()
    }
    const store = this.#store!
    this.#plans++
    const run = new PlanRun(store, plan, what => void (this.counts[what] = (this.counts[what] ?? 0) + 1))
    const failure = await run.run()
    if (!run.hasEnded) await this.close()
    return failure && { ...failure, limits: store.knobs?.describe() ?? [] }
  }

  async close(): Promise<void> {
    const store = this.#store
    this.#store = undefined
    this.#plans = 0
    await store?.close()
  }
}

class PlanRun {
  /** The run has left no lock and no error behind, so the store can run another plan. */
  hasEnded = false
  readonly #gateway: Gateway
  readonly #timeline: Timeline
  readonly #writer: Writer
  readonly #raw: RawKeys
  readonly #gatewayState: GatewayState
  readonly #tables: { readonly model: TableModel; readonly typed: TypedTable | undefined }[] = []
  /** The reads that overlap later steps. They never reject. */
  readonly #overlapping: Promise<void>[] = []
  #started = 0
  #failure: StepFailure | undefined

  constructor(
    readonly store: TestStore,
    readonly plan: Plan,
    readonly count: (what: string) => void,
  ) {
    const gateway = (this.#gateway = store.gateway(plan.view))
    const { commitTimes } = (this.#timeline = new Timeline(store))
    this.#writer = new Writer(gateway, this.#timeline)
    this.#raw = new RawKeys(store.client().raw, `raw-${store.newId()}`)
    this.#gatewayState = { gateway, commitTimes, responses: new Map(), count }
  }

  async run(): Promise<StepFailure | undefined> {
    await this.#createTables()
    for (const step of this.plan.steps) {
      if (this.#failure !== undefined) break
      this.#started++
      this.count(step.op === 'read' ? step.front : step.op)
      await this.#guard(`step ${this.#started}`, this.#step(step))
    }
    await this.#joinReads()
    await this.#guard('the end', this.#end())
    return this.#failure
  }

  async #createTables(): Promise<void> {
    const { store, plan } = this
    for (const shape of plan.tables) {
      const { id, typed } =
        typeof plan.view === 'number'
          ? await createTypedTable(store.client(plan.view), `table-${store.newId()}`, shape)
          : { id: store.newId(), typed: undefined }
      this.#tables.push({ model: new TableModel(new Table(id, shape, typed !== undefined)), typed })
    }
  }

  async #end(): Promise<void> {
    if (this.store.errors.length > 0) return
    await this.#writer.settleAll()
    this.hasEnded = true
  }

  /** Records the first failure. An error that a node has logged counts as one. */
  async #guard(where: string, work: Promise<void>): Promise<void> {
    const error = await work.catch((thrown: unknown) => (thrown instanceof Error ? thrown.message : String(thrown)))
    const messages = [error ?? [], this.store.errors.slice(0, 1)].flat()
    if (messages.length > 0) this.#failure ??= { steps: this.#started, message: `${where}: ${messages.join('; ')}` }
  }

  async #joinReads(): Promise<void> {
    await Promise.all(this.#overlapping.splice(0))
  }

  async #step(step: Step): Promise<void> {
    const { store } = this
    const { engineKey } = this.#gateway
    const { model } = this.#tables['table' in step ? step.table : 0]!
    const { range } = model.table
    // These steps change what a read at an earlier timestamp returns.
    if (step.op === 'gc' || step.op === 'destroy' || (step.op === 'ingest' && step.ago > 0)) await this.#joinReads()
    switch (step.op) {
      case 'read':
        return await this.#read(step)
      case 'write':
        return await this.#writer.write(model, step)
      case 'settle':
        return await this.#writer.settle(step.commits)
      case 'ingest':
        return await this.#writer.ingest(model, step)
      case 'destroy':
        return await this.#writer.destroy(model, step.rows)
      case 'split':
        return await this.#split(
          `${step.inIndex ? model.table.kindKey(step.at) : model.table.rowKey(step.at)}${step.isBehind ? '\0' : ''}`,
        )
      case 'merge':
        return await store.merge(engineKey(range.end))
      case 'gc':
        return await this.#collect(step.ago)
      case 'flush':
        return await store.flush()
      case 'compact':
        return await store.compact({ start: engineKey(range.start), end: engineKey(range.end) }, step.waits)
      default:
        return await this.#raw.run(step)
    }
  }

  async #split(key: string): Promise<void> {
    const gateway = this.#gateway
    await gateway.inRegion(key, false, async ({ context, start }) =>
      start === key ? {} : await gateway.kv.call('SplitRegion', { context, splitKeys: [gateway.wireKey(key)] }),
    )
  }

  async #collect(ago: number): Promise<void> {
    const wanted = await this.#timeline.readTs(ago)
    const { openSince } = this.#writer
    const safePoint = openSince !== undefined && openSince <= wanted ? openSince - 1n : wanted
    this.#timeline.forgetBelow(safePoint)
    await this.store.raiseSafePoint(safePoint)
  }

  async #read(read: Read): Promise<void> {
    const { model } = this.#tables[read.query.table]!
    const ts = await this.#timeline.readTs(read.ago)
    const expected = queryFronts.some(front => front === read.front) ? model.query(read, ts) : model.pairs(read, ts)
    const copies = Array.from({ length: read.copies }, () =>
      this.#guard(
        `step ${this.#started}`,
        this.#rowsOf(read, ts).then(rows => checkResult(rows, expected)),
      ),
    )
    if (read.overlaps) this.#overlapping.push(...copies)
    else await Promise.all(copies)
  }

  #rowsOf(read: Read, ts: bigint): Promise<Result> {
    const { model, typed } = this.#tables[read.query.table]!
    const { table } = model
    const throughGateway = new GatewayRead(this.#gatewayState, table, read, ts)
    const snapshot = () => this.store.client(this.plan.view as number).snapshot(ts)
    switch (read.front) {
      case 'tipb-batch':
      case 'tipb-unary':
        return throughGateway.query()
      case 'table':
        return queryTable(typed!, table, snapshot(), read)
      case 'grpc-scan':
        return throughGateway.scan()
      case 'client-scan':
        return scanSnapshot(table, snapshot(), read)
      case 'grpc-get':
        return getInBatches(table, read, keys => throughGateway.get(keys))
      case 'client-get':
        return getInBatches(table, read, keys => getFromSnapshot(snapshot(), keys))
    }
  }
}

/** Gets every row number in the ranges, whether or not the row exists. */
async function getInBatches(
  table: Table,
  read: Read,
  get: (keys: readonly string[]) => Promise<Result>,
): Promise<Result> {
  const { ranges = [[0, table.shape.rowCount]], limit } = read.query
  const keys = ranges.flatMap(numbersIn).map(number => table.rowKey(number))
  const batchKeys = read.page || keys.length
  let pairs: Result = []
  for (let at = 0; at < keys.length; at += batchKeys) pairs = pairs.concat(await get(keys.slice(at, at + batchKeys)))
  return (read.descending ? pairs.toReversed() : pairs).slice(0, limit)
}
