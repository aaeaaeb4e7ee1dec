import t from 'tap'
import { compareBytes, emptyBytes, fromHex, toHex } from '../../src/common/encoding/bytes.js'
import { ts, type Ts } from '../../src/common/ids.js'
import { decodeBytes, encodeBytes } from '../../src/common/encoding/memcomparable.js'
import {
  readTs,
  readU64,
  tsMax,
  tsNext,
  tsPrevious,
  tsZero,
  writeTs,
  writeU64,
} from '../../src/common/keys/ts-codec.js'
import { afterVersions, engineKeyOfVersion, versionKey } from '../../src/mvcc/keys.js'
import { noChange, unknownChange } from '../../src/mvcc/last-change.js'
import { decodeLock, encodeLock, LockType, type Lock } from '../../src/mvcc/lock.js'
import { bytesText, describeLock, describeWrite, parseBytes } from '../../src/mvcc/text.js'
import { decodeWrite, encodeWrite, WriteType, type Write } from '../../src/mvcc/write.js'
import { fc } from '../fast-check.js'

const u64 = fc.bigInt({ min: 0n, max: (1n << 64n) - 1n })
const anyTs = u64.map(ts)
const short = fc.oneof(fc.uint8Array({ maxLength: 40 }), fc.uint8Array({ minLength: 250, maxLength: 1_024 }))
const key = fc.uint8Array({ maxLength: 40 })
const lastChange = fc.oneof(
  fc.constant(unknownChange),
  fc.constant(noChange),
  fc.record({ ts: anyTs, versions: fc.integer({ min: 1, max: 0xffff_ffff }) }),
)

const anyLock: fc.Arbitrary<Lock> = fc
  .record({
    type: fc.constantFrom(...Object.values(LockType)),
    primary: key,
    startTs: anyTs,
    ttl: u64,
    shortValue: fc.option(short, { nil: undefined }),
    forUpdateTs: anyTs,
    txnSize: u64,
    minCommitTs: anyTs,
    useAsyncCommit: fc.boolean(),
    useOnePc: fc.constant(false),
    secondaries: fc.array(key, { maxLength: 4 }),
    rollbackTs: fc.array(
      anyTs.filter(ts => ts !== 0n),
      { maxLength: 4 },
    ),
    floorTs: fc.option(anyTs, { nil: undefined }),
    lastChange,
    txnSource: u64,
    isLockedWithConflict: fc.boolean(),
    generation: u64,
  })
  .map(({ floorTs, ...lock }) => (floorTs === undefined ? lock : { ...lock, floorTs }))
  .map(lock => (lock.useAsyncCommit ? lock : { ...lock, secondaries: [] }))

const anyWrite: fc.Arbitrary<Write> = fc.record({
  type: fc.constantFrom(...Object.values(WriteType)),
  startTs: anyTs,
  shortValue: fc.option(short, { nil: undefined }),
  isProtected: fc.boolean(),
  hasOverlappedRollback: fc.boolean(),
  gcFence: fc.option(anyTs, { nil: undefined }),
  lastChange,
  txnSource: u64,
})

t.test('keys use the standard memcomparable encoding', async t => {
  const vectors = [
    ['', '0000000000000000f7'],
    ['abc', '6162630000000000fa'],
    ['abcdefgh', '6162636465666768ff0000000000000000f7'],
  ] as const
  for (const [plain, encoded] of vectors) {
    t.equal(toHex(encodeBytes(Buffer.from(plain))), encoded)
    t.equal(Buffer.from(decodeBytes(fromHex(encoded)!)!.plain).toString(), plain)
  }
  // Table 104's split key, and the bounds of keyspace 1.
  t.equal(toHex(encodeBytes(fromHex('748000000000000068')!)), '7480000000000000ff6800000000000000f8')
  t.equal(toHex(encodeBytes(fromHex('78000001')!)), '7800000100000000fb')
  t.equal(
    toHex(versionKey(emptyBytes, ts(445644800000000005n))),
    'f9d0c06a5ffffffa',
    'a timestamp stands behind it, descending',
  )
})

t.test('timestamps and numbers round-trip, and newer timestamps sort first', async () => {
  await fc.assert(
    fc.property(anyTs, anyTs, fc.integer({ min: 0, max: 9 }), (left, right, at) => {
      const bytes = new Uint8Array(20)
      writeTs(bytes, at, left)
      if (readTs(bytes, at) !== left) return false
      writeU64(bytes, at, left)
      const order = compareBytes(versionKey(emptyBytes, left), versionKey(emptyBytes, right))
      return readU64(bytes, at) === left && Math.sign(order) === (left > right ? -1 : left < right ? 1 : 0)
    }),
  )
})

t.test('the neighbours of a timestamp stop at both ends', async t => {
  t.equal(tsNext(tsMax), tsMax)
  t.equal(tsPrevious(tsZero), tsZero)
  t.equal(tsNext(ts(7n)), 8n)
  t.equal(tsPrevious(ts(7n)), 6n)
})

t.test('versions of a key stand together, newest first, before the next key', async () => {
  await fc.assert(
    fc.property(key, key, anyTs, anyTs, (left, right, one, two) => {
      const order = Buffer.compare(left, right)
      const a = encodeBytes(left)
      const b = encodeBytes(right)
      if (compareBytes(engineKeyOfVersion(versionKey(a, one)), a) !== 0) return false
      if (order === 0) return compareBytes(versionKey(a, one), afterVersions(a)) < 0
      return (
        Math.sign(compareBytes(versionKey(a, one), versionKey(b, two))) === order &&
        Math.sign(compareBytes(afterVersions(a), versionKey(b, two))) === order &&
        Math.sign(compareBytes(afterVersions(a), b)) === order
      )
    }),
  )
})

t.test('locks round-trip through their encoding', async t => {
  await fc.assert(
    fc.property(anyLock, lock => {
      t.same(describeLock(decodeLock(encodeLock(lock))), describeLock(lock))
    }),
    { numRuns: 500 },
  )
})

t.test('writes round-trip through their encoding', async t => {
  await fc.assert(
    fc.property(anyWrite, write => {
      t.same(describeWrite(decodeWrite(encodeWrite(write))), describeWrite(write))
    }),
    { numRuns: 500 },
  )
})

t.test('bytes that are not a record are reported as a bad record', async t => {
  await fc.assert(
    fc.property(anyLock, anyWrite, fc.nat(), fc.nat(255), (lock, write, at, byte) => {
      for (const [encoded, decode] of [
        [encodeLock(lock), decodeLock],
        [encodeWrite(write), decodeWrite],
      ] as const) {
        t.throws(() => decode(encoded.subarray(0, at % encoded.length)), { code: 'badRecord' }, 'cut')
        t.throws(() => decode(Buffer.concat([encoded, new Uint8Array(1)])), { code: 'badRecord' }, 'too long')
        const changed = Uint8Array.from(encoded)
        changed[at % encoded.length] = byte
        try {
          decode(changed)
        } catch (error) {
          t.match(error, { code: 'badRecord' })
        }
      }
    }),
    { numRuns: 200 },
  )
})

t.test('the text form of bytes is readable where possible, and always round-trips', async t => {
  t.equal(bytesText(Buffer.from('row/1')), 'row/1')
  t.equal(bytesText(Buffer.from('0x')), '0x3078')
  t.equal(bytesText(emptyBytes), '0x')
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 5 }), bytes => compareBytes(parseBytes(bytesText(bytes)), bytes) === 0),
  )
  await fc.assert(
    fc.property(
      fc.string({ maxLength: 5 }),
      text => toHex(parseBytes(bytesText(Buffer.from(text)))) === Buffer.from(text).toString('hex'),
    ),
  )
})

t.test('field offsets are those that the native code expects', async t => {
  const startTs = 0x0102030405060708n as Ts
  const lock = encodeLock({
    type: LockType.Put,
    primary: Buffer.from('pk'),
    startTs,
    ttl: 3000n,
    shortValue: Buffer.from('v'),
    forUpdateTs: tsZero,
    txnSize: 2n,
    minCommitTs: tsZero,
    useAsyncCommit: false,
    useOnePc: false,
    secondaries: [],
    rollbackTs: [],
    lastChange: unknownChange,
    txnSource: 0n,
    isLockedWithConflict: false,
    generation: 0n,
  })
  t.equal(
    toHex(lock),
    '011101' +
      'fefdfcfbfaf9f8f7' +
      'ffffffffffffffff' +
      '76' +
      '00000002706b' +
      '0000000000000bb8' +
      '0000000000000002',
  )
  const write = encodeWrite({
    type: WriteType.Put,
    startTs,
    shortValue: Buffer.from('v'),
    isProtected: false,
    hasOverlappedRollback: true,
    gcFence: ts(9n),
    lastChange: unknownChange,
    txnSource: 0n,
  })
  t.equal(toHex(write), '010b01' + 'fefdfcfbfaf9f8f7' + '76' + 'fffffffffffffff6')
})
