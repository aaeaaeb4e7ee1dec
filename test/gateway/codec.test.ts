import protobuf from 'protobufjs/light.js'
import t from 'tap'
import { crc64 } from '../../src/common/encoding/crc64.js'
import { definitions } from '../../src/kvproto/generated/definitions.js'
import type * as kvrpcpb from '../../src/kvproto/generated/kvrpcpb.js'
import type { Timestamp } from '../../src/kvproto/generated/pdpb.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'

const scans = codecOf<kvrpcpb.ScanRequest>('kvrpcpb.ScanRequest')
const times = codecOf<Timestamp>('pdpb.Timestamp')

t.test('signed and unsigned 64-bit values round-trip', async t => {
  const version = 0xffff_ffff_ffff_ffffn
  t.equal(scans.decode(scans.encode({ version })).version, version)
  t.equal(scans.decode(scans.encode({ version: (1n << 59n) + 1n })).version, (1n << 59n) + 1n)
  t.same(scans.decode(scans.encode({ context: { resolvedLocks: [1n, version] } })).context?.resolvedLocks, [
    1n,
    version,
  ])
  t.equal(times.decode(times.encode({ physical: -5n })).physical, -5n)
  t.equal(times.decode(times.encode({ physical: (1n << 62n) + 3n })).physical, (1n << 62n) + 3n)
})

t.test('the bytes are those of protobuf', async t => {
  t.equal(
    scans.encode({ startKey: Uint8Array.of(1, 2), limit: 300, version: 300n }).toString('hex'),
    '120201021' + '8ac0220ac02',
  )
})

t.test('defaults are not written, at any depth, unless the field has presence', async t => {
  const hexOf = (type: string, message: object): string => codecOf<object>(type).encode(message).toString('hex')
  const none = new Uint8Array()
  const region = Object.freeze({ id: 0n, startKey: none, endKey: none, peers: [{ role: 0, isWitness: false }] })
  t.equal(hexOf('pdpb.GetRegionResponse', { region }), '12022a00', 'an empty message stays')
  t.equal(hexOf('kvrpcpb.RawGetResponse', { error: '', value: none, notFound: false }), '')
  t.equal(
    hexOf('kvrpcpb.PessimisticLockResponse', { values: [none], notFounds: [false] }),
    '2a00320100',
    'items of lists stay',
  )
  t.equal(hexOf('keyspacepb.KeyspaceMeta', { id: 0, state: 0 }), '0800')
  t.equal(hexOf('resource_manager.ResourceGroup', { backgroundSettings: none }), '3a00')
})

t.test('every message type encodes to the same bytes as with protobufjs', async t => {
  const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace).resolveAll() as protobuf.Root
  const typesOf = ({ nestedArray }: protobuf.NamespaceBase): protobuf.Type[] =>
    nestedArray.flatMap(item =>
      item instanceof protobuf.Type
        ? [item, ...typesOf(item)]
        : item instanceof protobuf.Namespace
          ? typesOf(item)
          : [],
    )
  // No sample is a default, which protobufjs would write.
  const samples: Record<string, readonly unknown[]> = {
    bool: [true],
    int32: [1, -1, 128, 2 ** 31 - 1, -(2 ** 31)],
    uint32: [127, 16_384, 2 ** 28, 2 ** 32 - 1],
    double: [0.5, -1e300, NaN],
    int64: [1n, -1n, -(1n << 63n), 1n << 40n],
    uint64: [1n, 1n << 32n, (1n << 64n) - 1n],
    string: ['a', 'é€😀'.repeat(20)],
    bytes: [1, 127, 128, 16_384].map(length => new Uint8Array(length).fill(length + 1)),
  }
  let drawn = 0
  const valueOf = ({ type, resolvedType }: protobuf.Field, depth: number): unknown => {
    if (resolvedType instanceof protobuf.Type) return depth === 2 ? {} : messageOf(resolvedType, depth + 1)
    const choices = samples[resolvedType === null ? type : 'int32']!
    return choices[drawn++ % choices.length]
  }
  const messageOf = (type: protobuf.Type, depth: number): object =>
    Object.fromEntries(
      type.fieldsArray.map(field => [
        field.name,
        field.repeated ? [valueOf(field, depth), valueOf(field, depth)] : valueOf(field, depth),
      ]),
    )
  const withLongs = (value: unknown): unknown =>
    typeof value === 'bigint'
      ? { low: Number(BigInt.asUintN(32, value)), high: Number(BigInt.asUintN(32, value >> 32n)) }
      : Array.isArray(value)
        ? value.map(withLongs)
        : typeof value !== 'object' || value instanceof Uint8Array
          ? value
          : Object.fromEntries(Object.entries(value!).map(([name, inner]) => [name, withLongs(inner)]))
  const types = typesOf(root)
  t.ok(types.length > 200)
  t.same(
    types
      .filter(type => {
        const message = messageOf(type, 0)
        return !codecOf<object>(type.fullName)
          .encode(message)
          .equals(type.encode(withLongs(message) as object).finish())
      })
      .map(type => type.fullName),
    [],
  )
})

t.test('a decoded message encodes without the optional fields that it lacked', async t => {
  const groups = codecOf<object>('resource_manager.ResourceGroup')
  t.equal(groups.encode(groups.decode(groups.encode({ name: 'a' }))).toString('hex'), '0a0161')
})

t.test('what a message leaves out has its default', async t => {
  const { context, startKey, limit, version, reverse } = scans.decode(new Uint8Array())
  t.same([context, startKey, limit, version, reverse], [undefined, new Uint8Array(), 0, 0n, false])
  t.throws(() => scans.decode(Uint8Array.of(0x12, 0xff)), 'bytes that end too early are no message')
})

t.test('the checksum is the standard CRC-64', async t => {
  t.equal(crc64(Buffer.from('123456789')), 0x995d_c9bb_df19_39fan)
  t.equal(crc64(Buffer.from('12345'), Buffer.from('6789')), 0x995d_c9bb_df19_39fan, 'parts are one text')
})

t.test('a 64-bit number of every length is read exactly, and a cut or overlong one is refused', async t => {
  const versions = Array.from({ length: 64 }, (_, bit) => [1n << BigInt(bit), (2n << BigInt(bit)) - 1n]).flat()
  t.same(
    versions.map(version => scans.decode(scans.encode({ version })).version),
    versions,
  )
  const longest = scans.encode({ version: 1n << 63n })
  for (let length = 1; length < longest.length; length++) t.throws(() => scans.decode(longest.subarray(0, length)))
  t.throws(() => scans.decode(Buffer.concat([longest.subarray(0, -1), Buffer.of(0x80, 0x01)])))
})
