/**
 * Indexes are added and dropped while writers of every kind run, pause and crash. Two processes change the same indexes at once, and
 * crash too. A finished index must equal its table, both at once and at the end, and a dropped one must leave no key.
 */
import assert from 'node:assert/strict'
import type { KarstClient } from '../../client/client.js'
import { InvalidArgumentError, KarstError } from '../../client/errors.js'
import {
  DuplicateRowError,
  IndexBuildError,
  openTable,
  TableChangedError,
  type RowOf,
  type Table,
} from '../../client/table/index.js'
import { tablePrefix } from '../../client/table/keys.js'
import { readTable } from '../../client/table/stored-table.js'
import { bytesOf } from '../../client/table/values.js'
import type { Transaction } from '../../client/txn/transaction.js'
import type { Act, Dice, Stage } from '../program/scenario.js'
import type { BuiltInScenario, ScenarioTools } from './api.js'

const definition = {
  name: 'items',
  columns: { id: 'integer', shelf: 'integer', code: 'integer?' },
  primaryKey: ['id'],
  alterable: true,
} as const
const wanted = { byShelf: { columns: ['shelf'] }, byCode: { columns: ['code'], unique: true } } as const
type IndexName = keyof typeof wanted
const names = Object.keys(wanted) as IndexName[]
type Items = Table<RowOf<typeof definition.columns>, 'id'>

const ids = 8
/** Few enough that some builds of the unique index meet duplicates. */
const codes = 16
const changesEach = 2
const writesEachMax = 6

interface State {
  /** The processes that still have changes to make, and the calls of `addIndex` that are running. */
  changers: number
  builds: number
}

/** Runs `work`. Faults may make it fail, but not with a complaint about its arguments. */
async function tolerant(work: () => Promise<unknown>): Promise<void> {
  try {
    await work()
  } catch (error) {
    if (!(error instanceof KarstError) || error instanceof InvalidArgumentError) throw error
  }
}

/** Runs `act` in one process after another, and pauses or kills some of them. */
async function supervise(
  stage: Stage<State>,
  tools: ScenarioTools,
  act: Act<State>,
  isDone: () => boolean,
): Promise<void> {
  const { random, sleep, spawn } = stage
  while (!isDone()) {
    const process = spawn(act)
    const ended = process.done.then(() => true)
    while (!(await Promise.race([ended, sleep(random() * 400).then(() => false)]))) {
      if (random.chance(0.1)) {
        tools.count('crashed processes')
        process.kill()
      } else if (random.chance(0.3)) {
        tools.count('paused processes')
        process.pause(random() * 300)
      }
    }
  }
}

const rowOf = (random: Dice, id: number): RowOf<typeof definition.columns> => ({
  id,
  shelf: random.below(4),
  code: random.chance(0.2) ? null : random.below(codes),
})

async function write(items: Items, txn: Transaction, random: Dice): Promise<void> {
  const { id, ...values } = rowOf(random, random.below(ids))
  const kind = random.below(4)
  if (kind === 0) await items.delete(txn, { id })
  else if (kind === 1) await items.update(txn, { id }, values)
  else await items.upsert(txn, { id, ...values })
}

function writer(tools: ScenarioTools): Act<State> {
  return async function writer(outer) {
    const { state } = outer
    let left = writesEachMax
    const isDone = (): boolean => left === 0 || state.changers === 0
    const act: Act<State> = ({ client, random, sleep }) =>
      tolerant(async () => {
        const items = await openTable(client, definition)
        while (!isDone()) {
          left--
          await sleep(random() * 40)
          const isolation = random.chance(0.2) ? 'committed' : 'snapshot'
          const txn = client.begin({
            pessimistic: random.chance(0.4),
            causal: random.chance(0.2),
            isolation,
            lockTtlMs: 1_000,
          })
          try {
            await write(items, txn, random)
            // Some transactions outlast a whole build.
            if (random.chance(0.3)) await sleep(random() * 300)
            const isBuilding = state.builds > 0
            await txn.commit()
            tools.count(isBuilding && state.builds > 0 ? 'commits during addIndex' : 'other commits')
          } catch (error) {
            await txn.rollback()
            if (error instanceof TableChangedError) tools.count('commits refused for outdated indexes')
            else if (error instanceof DuplicateRowError) tools.count('writes refused as duplicates')
            else if (!(error instanceof KarstError) || error instanceof InvalidArgumentError) throw error
          }
        }
      })
    await supervise(outer, tools, act, isDone)
  }
}

/** Compares an index with the table through queries, independently of `table.check`. @returns false if the index is gone */
async function compare(client: KarstClient, items: Items, name: IndexName): Promise<boolean> {
  const query = items.query(client.snapshot()).select('id', wanted[name].columns[0]).orderBy('id')
  const rows = await query.useIndex('primary').toArray()
  let entries: typeof rows
  try {
    entries = await query.useIndex(name).toArray()
  } catch (error) {
    if (error instanceof InvalidArgumentError && error.message.includes('there is no index')) return false
    throw error
  }
  assert.deepEqual(entries, rows, `index ${name} differs from its table`)
  const values = name === 'byCode' ? rows.map(({ code }) => code).filter(code => code !== null) : []
  assert.equal(new Set(values).size, values.length, `the unique index has duplicates: ${values.join()}`)
  return true
}

function changer(tools: ScenarioTools): Act<State> {
  return async function changer(outer) {
    const { state } = outer
    let left = changesEach
    let isBuilding = false
    const setBuilding = (is: boolean): void => {
      state.builds += Number(is) - Number(isBuilding)
      isBuilding = is
    }
    const act: Act<State> = ({ client, random, sleep, log }) =>
      tolerant(async () => {
        setBuilding(false)
        const items = await openTable(client, definition)
        while (left > 0) {
          left--
          await sleep(random() * 100)
          const name = random.pick(names)
          const options = { batchRows: 2 + random.below(4) }
          const known = (await items.indexes()).find(index => index.name === name)
          if (known?.isReady === true || (known !== undefined && random.chance(0.2))) {
            log(`drops ${name}`)
            if (await items.dropIndex(name, options)) tools.count('indexes dropped')
            continue
          }
          log(`adds ${name}`)
          if (known !== undefined) tools.count('builds resumed or joined')
          setBuilding(true)
          try {
            await items.addIndex(name, wanted[name], options)
          } catch (error) {
            if (!(error instanceof IndexBuildError)) throw error
            tools.count(error.duplicates.length > 0 ? 'builds that met duplicates' : 'builds ended by another process')
            continue
          } finally {
            setBuilding(false)
          }
          if (await compare(client, items, name)) tools.count('indexes built and compared')
        }
      })
    await supervise(outer, tools, act, () => left === 0)
    setBuilding(false)
    state.changers--
  }
}

async function check({ client }: Stage<State>): Promise<void> {
  const items = await openTable(client, definition)
  // This finishes an interrupted drop, and the loop an interrupted build.
  await items.dropIndex('none')
  for (const { name, isReady } of await items.indexes()) {
    if (isReady) continue
    await items.addIndex(name, wanted[name as IndexName]).catch((error: unknown) => {
      if (!(error instanceof IndexBuildError && error.duplicates.length > 0)) throw error
    })
  }
  const { problems, rows, indexes: complete } = await items.check()
  assert.deepEqual(problems, [])
  for (const name of complete) assert.ok(await compare(client, items, name as IndexName))
  const withCode = items.query().where(row => row.code.isNotNull())
  const claims = complete.includes('byCode') ? await withCode.count() : 0
  const { id } = (await client.transact(txn => readTable(txn, items.name)))!
  const keys = await client
    .snapshot()
    .scan({ prefix: bytesOf(tablePrefix(id)) })
    .toArray()
  // Each index also has the key of its build's progress.
  assert.equal(keys.length, rows + complete.length * (rows + 1) + claims, 'a dropped index has left keys')
}

export const indexes: BuiltInScenario<State> = {
  options: { stores: 3, pd: 1, faultsMs: 800 },
  create: tools => ({
    setup: async ({ client, random }) => {
      const items = await openTable(client, definition)
      const rows = Array.from({ length: ids / 2 }, (_, at) => rowOf(random, 2 * at))
      await client.transact(txn => items.insert(txn, rows))
      return { changers: 2, builds: 0 }
    },
    actors: [writer(tools), writer(tools), changer(tools), changer(tools)],
    check,
  }),
}
