/** The columns of the table of gRPC methods, checked against the .proto files, the table of requests and real servers. */
import protobuf from 'protobufjs/light.js'
import t from 'tap'
import { v1Commands } from '../../src/gateway/keys/v1-calls.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { batchedCommands, methodRows, type NamedMethod } from '../../src/gateway/methods.js'
import { definitions } from '../../src/kvproto/generated/definitions.js'
import { codecOf } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { requestRows } from '../../src/wire/requests.js'
import { grpcMethodsAt } from '../releases/surface-wire.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace)
root.resolveAll()
const methodOf = ({ service, name }: NamedMethod): protobuf.Method => root.lookupService(service).methods[name]!
const pathsOf = (isWanted: (row: NamedMethod) => boolean): string[] =>
  methodRows.filter(isWanted).map(({ path }) => path)

function hasBytes(field: protobuf.Field, outer: readonly protobuf.Type[] = []): boolean {
  const type = field.resolvedType
  if (!(type instanceof protobuf.Type)) return field.type === 'bytes'
  return !outer.includes(type) && type.fieldsArray.some(inner => hasBytes(inner, [...outer, type]))
}

t.test('`keys` accounts for every field of a request that holds bytes', async t => {
  const unlisted = methodRows.flatMap(row =>
    methodOf(row)
      .resolvedRequestType!.fieldsArray.filter(field => hasBytes(field) && !(field.name in row.keys))
      .filter(({ name }) => !['context', 'header', 'value', 'previousValue'].includes(name))
      .map(({ name }) => `${row.path} ${name}`),
  )
  t.same(unlisted, [])
})

t.test('the V1 view translates every key that a row names', async t => {
  const key = Buffer.from('key')
  const sampleOf = ({ resolvedType: type }: protobuf.Field): unknown =>
    type instanceof protobuf.Type ? ('key' in type.fields ? { key } : { startKey: key, endKey: key }) : key
  const keysIn = (value: unknown): Uint8Array[] =>
    value instanceof Uint8Array ? [value] : typeof value === 'object' ? Object.values(value ?? {}).flatMap(keysIn) : []
  let checked = 0
  for (const row of methodRows) {
    if (row.api === undefined || row.api === 'codec' || row.response === 'stream') continue
    const type = methodOf(row).resolvedRequestType!
    const fields = type.fieldsArray.filter(({ name }) => (row.keys[name] ?? 'noKey') !== 'noKey')
    const sent = Object.fromEntries(fields.map(one => [one.name, one.repeated ? [sampleOf(one)] : sampleOf(one)]))
    const codec = codecOf<object>(type.fullName)
    let received: Record<string, unknown> = {}
    const store = { [row.name]: async (request: typeof received) => ((received = request), {}) }
    const keys = new V1Keys(row.api === 'raw' ? '1ttl' : '1')
    const commands = v1Commands(store as never, keys) as unknown as typeof store
    await commands[row.name]!(codec.decode(codec.encode(sent)) as typeof received)
    const stored = Buffer.from(row.api === 'raw' ? keys.raw(key) : keys.txn(key))
    for (const { name } of fields) {
      const found = keysIn(received[name])
      t.ok(found.length > 0 && found.every(one => stored.equals(one)), `${row.name}.${name}`)
      checked++
    }
  }
  t.ok(checked > 40, `${checked} fields`)
})

t.test('a response with values or a list of data is not `small`', async t => {
  const large = /^(values?|previousValue|pairs|kvs|prevKvs?|data|locks|regions|stores|entries|items)$/
  const isLarge = (row: NamedMethod): boolean =>
    methodOf(row).resolvedResponseType!.fieldsArray.some(({ name }) => large.test(name))
  t.ok(pathsOf(isLarge).length > 20)
  t.same(
    pathsOf(row => isLarge(row) && row.response === 'small'),
    [],
  )
})

t.test('a command of a batch has the request of its unary method', async t => {
  const { fields } = root.lookupType('tikvpb.BatchedRequest')
  t.same(
    Object.keys(fields).filter(cmd => !(cmd in batchedCommands)),
    ['Empty'],
  )
  for (const [cmd, row] of Object.entries(batchedCommands))
    t.equal(fields[cmd]!.resolvedType!.fullName, methodOf(row).resolvedRequestType!.fullName, cmd)
})

t.test('a method has the role of the binary request of its name, and writes if that does', async t => {
  const pairs = methodRows.flatMap(method => {
    const request = requestRows.find(({ name }) => name.toLowerCase() === method.name.toLowerCase())
    return request === undefined ? [] : [{ method, request }]
  })
  t.ok(pairs.length > 25)
  for (const { method, request } of pairs)
    t.same([method.role, method.writes], [request.role, request.writes], method.path)
})

t.test('a read-only client writes only to resolve locks, to get timestamps and to hold GC', async t => {
  const names = methodRows.filter(({ role, writes }) => role === 'read-only' && writes).map(({ name }) => name)
  t.same(names.sort(), [
    // Each of its commands is checked on its own.
    'BatchCommands',
    'DeleteGCBarrier',
    'DeleteGlobalGCBarrier',
    'KVPessimisticRollback',
    'KvCheckSecondaryLocks',
    'KvCheckTxnStatus',
    'KvCleanup',
    'KvResolveLock',
    'SetGCBarrier',
    'SetGlobalGCBarrier',
    'Tso',
    'UpdateServiceGCSafePoint',
  ])
})

t.test('a store and PD serve the methods that `server` says, and no others', async t => {
  const grpc = '127.0.0.1:0'
  const cluster = await startCluster({
    stores: 1,
    pdConfig: { 'grpc-addr': grpc },
    storeConfig: { 'server.grpc-addr': grpc },
  })
  t.teardown(() => cluster.close())
  const addresses = { pd: cluster.pdGrpcAddresses[0]!, store: cluster.stores[0]!.grpcAddress }
  for (const [node, address] of Object.entries(addresses))
    t.same(
      (await grpcMethodsAt(address)).sort(),
      pathsOf(({ server }) => server === node || server === 'both').sort(),
      node,
    )
})
