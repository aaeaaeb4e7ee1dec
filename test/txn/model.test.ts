// Many clients, one store, a network that loses, doubles and reorders; clients die anywhere. Whatever happens, the data
// must be explained by snapshot isolation and agree with what clients were told.
//   npm test -- txn/model --seed=17        one seed
//   npm test -- txn/model --seeds=20000    a search
import t, { type Test as Tap } from 'tap'
import type { Ts } from '../../src/common/ids.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { tsMax, tsZero, readTs } from '../../src/common/keys/ts-codec.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { Cf } from '../../src/engine/api.js'
import { decodeLock, LockType, lockInfo } from '../../src/mvcc/lock.js'
import { scanLocks } from '../../src/mvcc/lock-scan.js'
import { readKeys } from '../../src/mvcc/reader.js'
import { bytesText, parseBytes } from '../../src/mvcc/text.js'
import { decodeWrite, WriteType } from '../../src/mvcc/write.js'
import { engineKeyOfVersion, userKey } from '../../src/mvcc/keys.js'
import { readAt, resolve, snapshot } from './model-client.js'
import { ModelTxn, type TxnRecord } from './model-txn.js'
import { ModelNetwork, type Client } from './model-network.js'

const accounts = ['a', 'b', 'c', 'd', 'e']
const startBalance = 100
const option = (name: string): number | undefined => {
  const text = process.argv.find(arg => arg.startsWith(`--${name}=`))?.split('=')[1]
  return text === undefined ? undefined : Number(text)
}

/** Some balances are so long that they stand in CF default. */
const balanceText = (world: ModelNetwork, balance: number): string =>
  `${balance}${world.below(4) === 0 ? `.${'0'.repeat(1_100)}` : ''}`
const balanceOf = (value: string | undefined): number => Number(value ?? 0)

function* transfer(world: ModelNetwork, records: TxnRecord[]): Client<void> {
  const isPessimistic = world.below(2) === 0
  const txn = new ModelTxn(world, isPessimistic)
  records.push(txn.record)
  const from = accounts[world.below(accounts.length)]!
  const to = accounts.filter(key => key !== from)[world.below(accounts.length - 1)]!
  const balances = new Map<string, number>()
  if (isPessimistic) {
    for (const key of [from, to]) {
      const locked = yield* txn.getForUpdate(key)
      if (locked === undefined) return
      balances.set(key, balanceOf(locked.value))
    }
  } else {
    for (const [key, value] of yield* txn.get([from, to])) balances.set(key, balanceOf(value))
  }
  const amount = world.below(10)
  txn.put(from, balanceText(world, (balances.get(from) ?? 0) - amount))
  txn.put(to, balanceText(world, (balances.get(to) ?? 0) + amount))
  const mark = `m${world.below(3)}`
  if (world.below(3) === 0) txn.put(mark, String(txn.record.startTs))
  else if (world.below(3) === 0) txn.delete(mark)
  yield* txn.commit()
}

function* audit(world: ModelNetwork, records: TxnRecord[]): Client<void> {
  const txn = new ModelTxn(world, false)
  const values = yield* txn.get(accounts)
  txn.record.fate = { kind: 'failed' }
  records.push(txn.record)
  const sum = accounts.reduce((total, key) => total + balanceOf(values.get(key)), 0)
  if (sum !== accounts.length * startBalance) throw new Error(`the bank has ${sum} at ${txn.record.startTs}`)
}

function* customer(world: ModelNetwork, records: TxnRecord[]): Client<void> {
  for (let at = 0; at < 4; at++) yield* world.below(4) === 0 ? audit(world, records) : transfer(world, records)
}

/** A pessimistic lock may be in memory alone, and gone with the leader. */
function* loseLocks(world: ModelNetwork): Client<void> {
  for (let times = 0; times < 6; times++) {
    yield answer => {
      const { engine } = world.store
      const rows = engine.scan({ cf: Cf.Lock, start: emptyBytes, end: emptyBytes, rowsMax: 99, bytesMax: 1 << 20 }).rows
      const lost = rows.find(row => decodeLock(row.value).type === LockType.Pessimistic && world.below(2) === 0)
      if (lost !== undefined) engine.write(new BatchWriter().del(Cf.Lock, lost.key).finish())
      answer(undefined)
      return true
    }
  }
}

/** After the storm: whoever finds a lock asks for its owner's fate as if it had expired. */
function* clearLocks(world: ModelNetwork): Client<void> {
  const scan = {
    start: emptyBytes,
    end: emptyBytes,
    maxTs: tsMax,
    startTs: undefined,
    forUpdateTsMax: undefined,
    locksMax: 99,
  }
  for (const { key, lock } of scanLocks(world.store.engine, scan).locks)
    yield* resolve(world, { ...lockInfo(key, lock), lockTtl: 0n }, tsZero)
}

interface Written {
  readonly key: string
  readonly startTs: Ts
  readonly commitTs: Ts
}

function commitRecords(world: ModelNetwork): Written[] {
  const rows = world.store.engine.scan({
    cf: Cf.Write,
    start: emptyBytes,
    end: emptyBytes,
    rowsMax: 1e6,
    bytesMax: 1 << 30,
  }).rows
  return rows.flatMap(row => {
    const write = decodeWrite(row.value)
    const isChange = write.type === WriteType.Put || write.type === WriteType.Delete
    return isChange
      ? [
          {
            key: bytesText(userKey(engineKeyOfVersion(row.key))),
            startTs: write.startTs,
            commitTs: readTs(row.key, row.key.length - 8),
          },
        ]
      : []
  })
}

function check(world: ModelNetwork, records: readonly TxnRecord[]): string[] {
  const written = commitRecords(world)
  const findings: string[] = []
  for (const { startTs, mode, reads, writes, fate, acknowledgedTs } of records) {
    const say = (text: string): unknown => findings.push(`${mode} ${startTs}: ${text}`)
    const own = written.filter(each => each.startTs === startTs)
    const commitTs = own[0]?.commitTs
    if (own.some(each => each.commitTs !== commitTs)) say('committed at two timestamps')
    if (own.length !== 0 && own.length !== writes.size) say(`wrote ${own.length} of ${writes.size} keys`)
    if (fate.kind === 'committed' && commitTs !== fate.commitTs) say(`was told ${fate.commitTs}, found ${commitTs}`)
    if (fate.kind === 'failed' && own.length > 0) say('was told that it failed, but it is committed')
    if (fate.kind === 'committed' && fate.commitTs > acknowledgedTs) say('committed in the future')
    for (const { key, ts, value, isLocked } of reads) {
      const row = readKeys(world.store.engine, { ...readAt(ts), kind: 'get', keys: [parseBytes(key)], bytesMax: 1 })
        .rows[0]
      const now = row && bytesText(row.value)
      if (now !== value) say(`read ${key} at ${ts} as ${value?.slice(0, 9)}, it is ${now?.slice(0, 9)}`)
      // What was read is still so when it is overwritten: nobody's update is lost.
      const between = written.find(
        each => each.key === key && each.commitTs > ts && commitTs !== undefined && each.commitTs < commitTs,
      )
      if (between !== undefined && (isLocked || writes.has(key)))
        say(`overwrote ${between.startTs} on ${key} without having seen it`)
    }
  }
  return findings
}

function play(seed: number): { findings: string[]; records: TxnRecord[]; world: ModelNetwork } {
  const world = new ModelNetwork(seed)
  const records: TxnRecord[] = []
  const first = new ModelTxn(world, false)
  for (const key of accounts) first.put(key, String(startBalance))
  world.calm()
  world.start(first.commit())
  world.run()
  world.storm()
  for (let at = 0; at < 5; at++) world.start(customer(world, records))
  world.start(loseLocks(world))
  world.run()
  world.calm()
  world.start(clearLocks(world))
  world.run()
  const findings = check(world, records)
  if (world.store.concurrency.memoryLocks !== 0) findings.push('locks are left in memory')
  world.start(
    (function* (): Client<void> {
      const values = yield* snapshot(world, accounts, world.now())
      const sum = accounts.reduce((total, key) => total + balanceOf(values.get(key)), 0)
      if (sum !== accounts.length * startBalance) findings.push(`in the end the bank has ${sum}`)
    })(),
  )
  world.run()
  return { findings, records, world }
}

t.test('whatever is lost, doubled, late or dead: snapshot isolation, all or nothing, and no lost update', async t => {
  const only = option('seed')
  const seeds = option('seeds') ?? 300
  const fates = new Map<string, number>()
  let deaths = 0
  let fetchedAgain = 0
  for (let seed = only ?? 1; seed <= (only ?? seeds); seed++) {
    try {
      const { findings, records, world } = play(seed)
      for (const text of findings) t.fail(`${text}\n  replay: npm test -- txn/model --seed=${seed}`)
      for (const { mode, fate } of records)
        fates.set(`${mode} ${fate.kind}`, (fates.get(`${mode} ${fate.kind}`) ?? 0) + 1)
      deaths += world.deaths
      fetchedAgain += world.store.fetchedAgain
    } catch (error) {
      t.fail(`${(error as Error).stack}\n  replay: npm test -- txn/model --seed=${seed}`)
    }
  }
  if (only === undefined && seeds >= 300) hadWeather(t, { fates, deaths, fetchedAgain })
  t.pass('the seeds are clean, or told above')
})

/** A model in which nothing goes wrong proves nothing. */
function hadWeather(
  t: Tap,
  { fates, deaths, fetchedAgain }: { fates: ReadonlyMap<string, number>; deaths: number; fetchedAgain: number },
): void {
  for (const mode of ['2pc', 'async', '1pc', 'pessimistic 2pc', 'pessimistic async', 'pessimistic 1pc']) {
    for (const fate of ['committed', 'failed'])
      t.ok(fates.get(`${mode} ${fate}`)! > 20, `${mode} ${fate}: ${fates.get(`${mode} ${fate}`)}`)
  }
  t.ok(deaths > 50, `${deaths} clients died`)
  t.ok(fetchedAgain > 50, `${fetchedAgain} decisions needed more than was fetched at first`)
}
