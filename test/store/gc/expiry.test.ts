import t, { type Test } from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { ServerError } from '../../../src/common/errors.js'
import { regionId } from '../../../src/common/ids.js'
import type { Result } from '../../../src/common/result.js'
import { BatchOp, Cf } from '../../../src/engine/api.js'
import { BatchWriter, readBatch } from '../../../src/engine/batch-writer.js'
import { storedValue } from '../../../src/rawkv/codec.js'
import { casOperandLength, rawEvaluator, writeCasOperand } from '../../../src/rawkv/evaluator.js'
import { ApplyOp, type ApplyEvaluator, type StoreConfig } from '../../../src/store/api.js'
import { entryHeaderBytes } from '../../../src/store/replica/apply/entry.js'
import { RegionAudit } from '../../../src/sim/cluster/checks/region-audit.js'
import type { OracleFailure } from '../../../src/sim/failure.js'
import { type Machine, StoreCluster } from '../kit.js'
import { seededRandom } from '../../raft/random.js'
import { rounds } from '../../long.js'

// Rows that outlive their time to live go by deletes in the log: from every replica, and never one that lives.

const quick: Partial<StoreConfig> = { ttlCheckMs: 1_000 }
const wallMs = (machine: Machine): number => machine.env.clock.wallMs()
const seconds = (machine: Machine, ttl: number): number => (ttl === 0 ? 0 : Math.ceil(wallMs(machine) / 1_000) + ttl)

type Outcome = { result?: Result<unknown, ServerError> }

function putAll(
  cluster: StoreCluster,
  leader: Machine,
  rows: readonly (readonly [key: string, value: string, ttl: number])[],
): Outcome {
  const writer = new BatchWriter()
  for (const [key, value, ttl] of rows)
    writer.put(Cf.Default, utf8(key), storedValue(utf8(value), seconds(leader, ttl)))
  const [first] = rows
  return cluster.write(leader, first![0], writer.finish(), cluster.region(cluster.at(first![0])))
}

function mustPutAll(cluster: StoreCluster, rows: Parameters<typeof putAll>[2]): void {
  const outcome = putAll(cluster, cluster.elect(cluster.at(rows[0]![0])), rows)
  if (!cluster.world.until(() => outcome.result !== undefined) || !outcome.result!.ok)
    throw new Error(`put: ${JSON.stringify(outcome)}`)
}

const keysOf = ({ engine }: Machine): string[] =>
  engine!
    .scan({ cf: Cf.Default, start: new Uint8Array(0), end: new Uint8Array(0), rowsMax: 1e6, bytesMax: 1e9 })
    .rows.map(({ key }) => Buffer.from(key).toString())

const sum = (cluster: StoreCluster, name: string): number =>
  cluster.machines.reduce((total, { store }) => total + (store?.metrics()[name] ?? 0), 0)

const many = (prefix: string, count: number, ttl: number): [string, string, number][] =>
  Array.from({ length: count }, (_, at) => [`${prefix}${String(at).padStart(5, '0')}`, 'x'.repeat(50), ttl])

function startWith(t: Test, config = quick, seed = 1): StoreCluster {
  const cluster = new StoreCluster(3, seed, config)
  cluster.bootstrap(3)
  t.teardown(() => {
    if (cluster.fatal.length > 0) throw new Error(cluster.fatal.join('\n'))
  })
  return cluster
}

t.test('expired rows are deleted from every replica, in bounded entries of plain deletes; live rows stay', async t => {
  const cluster = startWith(t)
  mustPutAll(cluster, many('r-short', 5_000, 5))
  mustPutAll(cluster, many('r-long', 300, 5_000))
  mustPutAll(cluster, many('r-ever', 300, 0))
  const entries = new Map<number, Uint8Array>()
  cluster.onSend = ({ message }) => {
    for (const entry of message.entries) if (entry.data.length > 0) entries.set(entry.index, entry.data)
  }
  cluster.world.runFor(3_000)
  t.equal(keysOf(cluster.machines[0]!).length, 5_600, 'not early')
  entries.clear()
  cluster.world.runFor(12_000)
  const left = [...many('r-ever', 300, 0), ...many('r-long', 300, 0)].map(([key]) => key)
  for (const machine of cluster.machines) t.same(keysOf(machine), left)
  t.equal(sum(cluster, 'store_expired_rows_swept_total'), 5_000)
  t.ok(sum(cluster, 'store_expired_bytes_swept_total') > 5_000 * 50)
  t.equal(sum(cluster, 'store_expired_bytes_unswept'), 0)
  t.ok(entries.size >= 5 && entries.size < 20, `${entries.size} entries`)
  for (const data of entries.values()) {
    const ops = [...readBatch(data.subarray(entryHeaderBytes))].map(({ op }) => op)
    t.ok(
      ops.length <= 1_024 && ops.every(op => op === BatchOp.Delete),
      'a version that knows nothing of this applies it the same way',
    )
  }
})

t.test('a region without TTLs is not scanned, and its log does not grow', async t => {
  const cluster = startWith(t)
  mustPutAll(cluster, many('r', 500, 0))
  mustPutAll(cluster, many('r-few', 20, 1))
  const before = cluster.elect().store!.peers(regionId(1))[0]!.lastIndex
  let scans = 0
  for (const { engine } of cluster.machines) {
    const scan = engine!.scanLater.bind(engine)
    engine!.scanLater = (options, done) => {
      scans++
      return scan(options, done)
    }
  }
  cluster.world.runFor(20_000)
  t.equal(scans, 0, 'less than an eighth is not worth reading the rest')
  t.equal(cluster.elect().store!.peers(regionId(1))[0]!.lastIndex, before)
})

t.test('expired rows are swept when they are many of the rows, or many of the bytes', async t => {
  const large = (ttl: number): [string, string, number][] =>
    many('r-large', 10, ttl).map(([key]) => [key, 'x'.repeat(100_000), ttl])
  for (const [expiring, lasting] of [
    [many('r-small', 500, 2), large(0)],
    [large(2), many('r-small', 500, 0)],
  ] as const) {
    const cluster = startWith(t)
    mustPutAll(cluster, [...expiring, ...lasting])
    cluster.world.runFor(15_000)
    for (const machine of cluster.machines)
      t.same(
        keysOf(machine),
        lasting.map(([key]) => key),
      )
  }
})

t.test('many expired rows are compacted away, although they are few of the bytes', async t => {
  const cluster = startWith(t)
  const engine = cluster.elect().engine!
  const compactions = t.capture(engine, 'compact', () => true)
  engine.estimateExpired = () => ({
    rows: 50_100,
    bytes: 1e8,
    deletions: 50_000,
    expiredRows: 50_000,
    expiredBytes: 9e5,
    freshBytes: 0,
  })
  cluster.world.runFor(3_000)
  t.ok(compactions().length > 0)
})

t.test('a full disk refuses writes, and expiry still frees its space', async t => {
  const cluster = startWith(t, { ...quick, reserveDiskBytes: 10_000 })
  mustPutAll(cluster, many('r', 200, 3))
  cluster.availableBytes = 9_000
  cluster.world.runFor(1_500)
  const refused = putAll(cluster, cluster.elect(), many('r', 1, 3))
  t.match(refused.result, { ok: false, error: { kind: 'DiskFull' } })
  cluster.world.runFor(8_000)
  for (const machine of cluster.machines) t.same(keysOf(machine), [])
})

t.test('a row that is written anew while a sweep looks at it stays, by whichever operation', async t => {
  const cluster = startWith(t, { ...quick, ttlCheckMs: 500 })
  mustPutAll(cluster, many('r', 200, 2))
  const leader = cluster.elect()
  const operand = { expected: undefined, value: utf8('swapped'), ttlSeconds: 0 }
  const cas = new Uint8Array(casOperandLength(operand))
  writeCasOperand(cas, 0, operand)
  const writes: Outcome[] = []
  const { engine } = leader
  const scan = engine!.scanLater.bind(engine)
  engine!.scanLater = (options, done) =>
    scan(options, page => {
      // The page is read; what follows is proposed in a turn before the deletes, or in the same one.
      if (writes.length === 0) {
        writes.push(putAll(cluster, leader, [['r00007', 'anew', 0]]))
        writes.push(
          cluster.write(
            leader,
            'r00008',
            new BatchWriter().add(ApplyOp.CompareAndSwap, Cf.Default, utf8('r00008'), cas).finish(),
            cluster.region(),
          ),
        )
        cluster.world.at(cluster.world.nowMs + 0.5, () => {
          done(page)
        })
      } else done(page)
    })
  cluster.world.runFor(6_000)
  t.equal(writes.length, 2)
  for (const write of writes) t.ok(write.result?.ok)
  for (const machine of cluster.machines) t.same(keysOf(machine), ['r00007', 'r00008'])
})

t.test('a sweep that another leader interrupts deletes nothing that this one wrote', async t => {
  const cluster = startWith(t, { ...quick, ttlCheckMs: 500 })
  mustPutAll(cluster, many('r', 50, 2))
  const old = cluster.elect()
  let held: (() => void) | undefined
  const scan = old.engine!.scanLater.bind(old.engine)
  old.engine!.scanLater = (options, done) =>
    scan(options, page => {
      held ??= () => {
        done(page)
      }
    })
  t.ok(
    cluster.world.until(() => held !== undefined, 10_000),
    'a page is read',
  )
  const transfer = async (from: Machine, to: Machine): Promise<void> => {
    let isDone = false
    from.store!.transferLeader(cluster.context(cluster.region()), to.id, () => {
      isDone = true
    })
    t.ok(cluster.world.until(() => isDone && cluster.leader() === to, 10_000))
  }
  const other = cluster.machines.find(machine => machine !== old)!
  await transfer(old, other)
  mustPutAll(cluster, [['r00007', 'anew', 0]])
  cluster.world.runFor(300)
  await transfer(other, old)
  cluster.elect()
  held!()
  cluster.world.runFor(5_000)
  for (const machine of cluster.machines) t.ok(keysOf(machine).includes('r00007'))
})

t.test(
  'a clock that steps ahead deletes nothing before there was time to set it right; one that steps back, neither',
  async t => {
    const cluster = startWith(t)
    mustPutAll(cluster, many('r', 200, 180))
    const offsets = cluster.machines.map(({ env }) => env.clockState.wallOffsetMs)
    const step = (byMs: number): void => {
      cluster.machines.forEach(({ env }, at) => {
        env.clockState.wallOffsetMs = offsets[at]! + byMs
      })
    }
    cluster.world.runFor(3_000)
    step(3_600_000)
    cluster.world.runFor(60_000)
    t.equal(keysOf(cluster.machines[1]!).length, 200, 'a minute an hour ahead')
    step(-300_000)
    cluster.world.runFor(10_000)
    step(0)
    cluster.world.runFor(60_000)
    t.equal(keysOf(cluster.machines[1]!).length, 200)
    cluster.world.runFor(400_000)
    for (const machine of cluster.machines) t.same(keysOf(machine), [], 'and in the end they go')
  },
)

t.test(
  'replicas with different clocks stay equal, and the test would detect a local clock read during apply',
  async t => {
    const run = (evaluatorOf: StoreCluster['evaluatorOf']): string => {
      const cluster = new StoreCluster(3, 1, { ...quick, ttlCheckMs: 300 })
      cluster.evaluatorOf = evaluatorOf
      cluster.bootstrap(3)
      cluster.machines.forEach(({ env }, at) => {
        env.clockState.wallOffsetMs += [0, 1_700, -3_600_000][at]!
      })
      const audit = new RegionAudit()
      for (let i = 0; i < 40; i++) {
        const key = `r${i % 7}`
        const operand = { expected: undefined, value: utf8(`${i}`), ttlSeconds: 1 + (i % 2) }
        const bytes = new Uint8Array(casOperandLength(operand))
        writeCasOperand(bytes, 0, operand)
        const write = cluster.write(
          cluster.elect(),
          key,
          new BatchWriter().add(ApplyOp.CompareAndSwap, Cf.Default, utf8(key), bytes).finish(),
          cluster.region(),
        )
        if (!cluster.world.until(() => write.result !== undefined)) return 'no answer'
        cluster.world.runFor(150)
        try {
          for (const machine of cluster.machines) audit.check(`store-${machine.id}`, machine.engine!)
        } catch (error) {
          return (error as OracleFailure).rule
        }
      }
      return sum(cluster, 'store_expired_rows_swept_total') > 0 ? 'equal' : 'nothing was swept'
    }
    t.equal(
      run(() => rawEvaluator),
      'equal',
    )
    const ownClock = (machine: Machine): ApplyEvaluator => ({
      ...rawEvaluator,
      evaluate: (op, key, operand, current) => rawEvaluator.evaluate(op, key, operand, current, wallMs(machine)),
    })
    t.equal(run(ownClock), 'replicas are equal at every applied index')
  },
)

t.test(
  'after any mix of writes, splits, transfers, crashes and sweeps, live rows exist and replicas are equal',
  async t => {
    let swept = 0
    for (let seed = 1; seed <= rounds(2, 6); seed++) {
      const { below } = seededRandom(seed)
      const cluster = startWith(t, { ...quick, ttlCheckMs: 300, idleFlushMs: 500 }, seed)
      const edges = new Set<string>()
      const lives = new Map<string, { readonly value: string; readonly untilMs: number }>()
      cluster.elect()
      for (let round = 0; round < 30; round++) {
        const leader = cluster.elect()
        const rows = Array.from(
          { length: 1 + below(30) },
          () =>
            [`r${String(below(60)).padStart(3, '0')}`, `${seed}-${round}`, [0, 1, 2, 6][below(4)]!] as [
              string,
              string,
              number,
            ],
        )
        for (const row of rows) {
          const atMs = wallMs(cluster.elect(cluster.at(row[0])))
          mustPutAll(cluster, [row])
          lives.set(row[0], { value: row[1], untilMs: row[2] === 0 ? Infinity : atMs + row[2] * 1_000 })
        }
        const draw = below(10)
        const edge = `r${String(1 + below(58)).padStart(3, '0')}5`
        if (draw === 0 && !edges.has(edge)) {
          edges.add(edge)
          cluster.mustSplit(edge)
        }
        if (draw === 1)
          leader.store!.transferLeader(cluster.context(cluster.region()), cluster.machines[below(3)]!.id, () => {})
        if (draw === 2) {
          swept += leader.store!.metrics()['store_expired_rows_swept_total']!
          cluster.kill(leader, below(2))
          cluster.world.runFor(below(2_000))
          cluster.start(leader)
        }
        cluster.world.runFor(below(700))
        const now = Math.max(...cluster.machines.map(wallMs))
        for (const [key, { value, untilMs }] of lives) {
          if (untilMs <= now + 100) continue
          const row = cluster.mustGet(key)
          if (row?.startsWith(value) !== true) t.fail(`seed ${seed} round ${round}: ${key} is ${row}, not ${value}`)
        }
      }
      cluster.world.runFor(15_000)
      swept += sum(cluster, 'store_expired_rows_swept_total')
      const rowsOf = ({ engine }: Machine): string =>
        JSON.stringify(
          engine!
            .scan({ cf: Cf.Default, start: new Uint8Array(0), end: new Uint8Array(0), rowsMax: 1e6, bytesMax: 1e9 })
            .rows.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value).toString('hex')]),
        )
      for (const machine of cluster.machines) t.equal(rowsOf(machine), rowsOf(cluster.machines[0]!), `seed ${seed}`)
    }
    t.ok(swept > rounds(67, 200), `${swept} rows were swept`)
  },
)
