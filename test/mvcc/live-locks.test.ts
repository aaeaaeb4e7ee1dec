// Scans know where locks may be, and do not walk over those that went: they find what is there, whatever was written and how.
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import type { Random } from '../../src/common/env.js'
import { ts } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { Cf, type EngineReader, type EngineSnapshot } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { encodeLock, LockType, newLock } from '../../src/mvcc/lock.js'
import { packedRows, type PackedRead, type RowsResult } from '../../src/mvcc/packed-read.js'
import { describeKeyError } from '../../src/mvcc/text.js'
import { ingested, submitted, temporaryFolder } from '../engine/helpers.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'

const keyCount = 300
const keyOf = (at: number, more = ''): Uint8Array => encodeBytes(utf8(`row${String(at).padStart(4, '0')}${more}`))
const lock = encodeLock(newLock({ type: LockType.Put, primary: utf8('row'), startTs: ts(50n), ttl: 1n }))

function scan(from: number, to: number, isReverse = false): PackedRead<RowsResult> {
  return packedRows({
    kind: 'scan',
    ts: ts(1_000n),
    isolation: 'SI',
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    needCommitTs: false,
    start: keyOf(from),
    end: keyOf(to),
    isReverse,
    rowsMax: 1_000,
    bytesMax: 1 << 20,
    keysMax: 1_000,
    keysOnly: false,
    sampleStep: 0,
  })
}

const describe = ({ errors, resume }: RowsResult): string =>
  [...errors.map(describeKeyError), resume === undefined ? 'done' : 'more'].join('\n')

function isSame(t: Test, reader: EngineReader, random: Random, what: string): void {
  const from = random.below(keyCount)
  const isReverse = random.below(2) === 0
  const read = scan(from, from + 1 + random.below(keyCount), isReverse)
  t.equal(describe(read.decode(reader.records!.read(read.request()))), describe(read.reference(reader)), what)
}

type Write = (batch: BatchWriter, random: Random) => void
const anyKey = (random: Random): Uint8Array => keyOf(random.below(keyCount))
const writes: Readonly<Record<string, Write>> = {
  'locks come': (batch, random) => {
    for (let i = random.below(20); i >= 0; i--) batch.put(Cf.Lock, anyKey(random), lock)
  },
  'locks go': (batch, random) => {
    for (let i = random.below(40); i >= 0; i--) batch.del(Cf.Lock, anyKey(random))
  },
  'a lock comes and goes': (batch, random) => {
    const key = anyKey(random)
    batch.put(Cf.Lock, key, lock).del(Cf.Lock, key)
  },
  'a lock goes and comes': (batch, random) => {
    const key = anyKey(random)
    batch.del(Cf.Lock, key).put(Cf.Lock, key, lock)
  },
  'a range goes': (batch, random) => {
    const from = random.below(keyCount)
    batch.deleteRange(Cf.Lock, keyOf(from), keyOf(from + random.below(100)))
  },
  'all behind a key go': (batch, random) => {
    batch.deleteRange(Cf.Lock, keyOf(keyCount - random.below(50)), emptyBytes)
  },
}

t.test('whatever is written is seen, in this state and in those before', async t => {
  const folder = temporaryFolder()
  const path = join(folder.path, 'db')
  const random = seededRandom(7)
  let engine: RocksEngine = openRocksEngine({ path })
  for (let round = 0; round < rounds(2, 5); round++) {
    const snapshots: EngineSnapshot[] = []
    for (let turn = 0; turn < 200; turn++) {
      const names = Object.keys(writes)
      const name = names[random.below(names.length)]!
      const batch = new BatchWriter()
      writes[name]!(batch, random)
      if (random.below(5) === 0) await submitted(engine, batch.finish())
      else engine.write(batch.finish())
      isSame(t, engine, random, name)
      if (random.below(30) === 0) snapshots.push(engine.snapshot())
      if (snapshots.length > 0) isSame(t, snapshots[random.below(snapshots.length)]!, random, `before ${name}`)
    }
    const file = new BatchWriter().put(Cf.Default, keyOf(0), new Uint8Array(200_000))
    for (let at = round; at < keyCount; at += 5) file.put(Cf.Lock, keyOf(at), lock)
    await ingested(engine, [file.finish()])
    for (const reader of [engine, ...snapshots]) isSame(t, reader, random, 'locks come in a file')
    for (const snapshot of snapshots) snapshot.release()
    await engine.close()
    engine = openRocksEngine({ path })
    isSame(t, engine, random, 'opened again')
  }
  await engine.close()
  folder.remove()
})

/** @returns how it ends on the event loop, where only so much is done */
function onLoop(engine: RocksEngine): string {
  const read = scan(0, keyCount)
  const answer = engine.records.tryRead(read.request())
  return answer === 'cold' ? 'cold' : describe(read.decode(answer))
}

async function offLoop(engine: RocksEngine): Promise<string> {
  const read = scan(0, keyCount)
  return await new Promise((resolve, reject) => {
    engine.records.readLater(read.request(), result => {
      if (result.ok) resolve(describe(read.decode(result.value)))
      else reject(result.error)
    })
  })
}

t.test('released locks block no read, also after the index has overflowed', async t => {
  const folder = temporaryFolder()
  const engine = openRocksEngine({ path: join(folder.path, 'db') })
  const many = (write: (batch: BatchWriter, key: Uint8Array) => void, perKey: number): void => {
    for (let at = 0; at < keyCount; at++) {
      const batch = new BatchWriter()
      for (let i = 0; i < perKey; i++) write(batch, keyOf(at, `/${i}`))
      engine.write(batch.finish())
    }
  }
  for (let turn = 0; turn < 4; turn++) {
    many((batch, key) => {
      batch.put(Cf.Lock, key, lock)
    }, 100)
    many((batch, key) => {
      batch.del(Cf.Lock, key)
    }, 100)
  }
  t.equal(onLoop(engine), 'done', '120,000 came and went')
  engine.write(new BatchWriter().put(Cf.Lock, keyOf(7), lock).finish())
  t.match(onLoop(engine), /row0007.*\ndone/)
  engine.write(new BatchWriter().del(Cf.Lock, keyOf(7)).finish())

  many((batch, key) => {
    batch.put(Cf.Lock, key, lock)
  }, 400)
  t.match(
    describe(scan(0, 1).decode(engine.records.read(scan(0, 1).request()))),
    /row0000\/0/,
    'one by one, they are found by walking',
  )
  many((batch, key) => {
    batch.del(Cf.Lock, key)
  }, 400)
  t.equal(onLoop(engine), 'cold', 'nobody knows them all')
  await offLoop(engine)
  t.equal(onLoop(engine), 'done', 'who had to walk has seen to it that nobody has to again')
  await engine.close()
  folder.remove()
})
