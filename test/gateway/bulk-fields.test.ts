/**
 * The fields of Backup and ImportSST requests, one at a time, against a store that only records what it is asked.
 * backup-locations.test.ts follows the fields of a location further.
 */
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { inspect } from 'node:util'
import protobuf from 'protobufjs/light.js'
import { Readable } from 'node:stream'
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { storeId, ts } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { logCodec } from '../../src/engine/log-codec.js'
import type { Exports } from '../../src/gateway/backup/api.js'
import type { DownloadOptions, ExternalStorage, ExternalStorages } from '../../src/kvproto/backup/storage.js'
import { definitions } from '../../src/kvproto/generated/definitions.js'
import { methodsOf } from '../../src/kvproto/proto-codec.js'
import type { Staging } from '../../src/gateway/import/staging.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { storeServices } from '../../src/gateway/kv/store-services.js'
import { PartWriter } from '../../src/logbackup/format/entries.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { GrpcClient } from './grpc-client.js'

/** Why no result depends on the field, and the fields for which that holds. */
const harmless: Readonly<Record<string, string>> = {
  'the store computes the totals of a file': 'SSTMeta.totalKvs SSTMeta.totalBytes',
}

type Message = Readonly<Record<string, unknown>>
type AnyService = Record<string, { readonly request: unknown; readonly response: unknown }>

const root = protobuf.Root.fromJSON(definitions as protobuf.INamespace)
root.resolveAll()
const none = new Uint8Array()
const bytes = (text: string): Buffer => Buffer.from(text)

let calls = [] as unknown[]
let nowMs = 0
/** Records each call of any method, and passes the method's result to its callback. */
const recorder = <T>(result: (name: string) => unknown, fixed: Message = {}): T =>
  new Proxy(fixed, {
    get: (_target, name: string) =>
      name in fixed
        ? fixed[name]
        : (...args: unknown[]): void => {
            const at = args.findIndex(one => typeof one === 'function')
            calls.push([name, at < 0 ? args : args.slice(0, at)])
            if (at >= 0) (args[at] as (result: unknown) => void)(ok(result(name)))
          },
  }) as T
const recording =
  <T>(name: string, count: number, result: T) =>
  (...args: unknown[]): Promise<T> => {
    calls.push([name, args.slice(0, count)])
    return Promise.resolve(result)
  }

const region = { regionId: 7, startKey: none, endKey: none, epoch: { confVer: 1, version: 2 }, peers: [{}] }
const follower = { region, peerId: 8, leaderId: 9 }
const logPart = new PartWriter()
for (const [name, at] of [
  ['a1', 4n],
  ['az', 5n],
  ['a3', 6n],
] as const)
  logPart.addLongValue({
    key: encodeBytes(bytes(name)),
    startTs: ts(at),
    commitTs: ts(9n),
    isDelete: false,
    value: bytes('v'),
  })
const storage: ExternalStorage = {
  describe: name => name,
  write: recording('write', 1, undefined),
  read: (name, bytesMax, _signal, offset) => {
    calls.push(['read', name, bytesMax, offset])
    return Promise.resolve(Buffer.from(name.endsWith('.log') ? logPart.plain : none))
  },
  download: async (name, _path, { pace, cipher }: DownloadOptions) => {
    calls.push(['download', name, cipher])
    await pace?.(100, 0)
    return 100
  },
  close: () => {},
}
const file = { part: 'write', bytes: bytes('rows'), sha256: none, crc64Xor: 0n, rows: 1, rowBytes: 1 }
const upload = recorder(name => (name === 'convert' ? { start: none, end: none } : { rows: 1, bytes: 1 }), {
  scratchPath: 'scratch',
})
const staging: Staging = {
  open: (...args) => {
    calls.push(['open', args])
    return ok(upload) as ReturnType<Staging['open']>
  },
  countOf: () => 0,
  expiryAfter: seconds => seconds,
}
const external: ExternalStorages = {
  logCiphers: recorder(() => undefined),
  open: recording('open', 1, storage),
  isTidbHost: () => Promise.resolve(false),
}
const row = PackedRows.of([{ key: new V1Keys('1').raw(bytes('a')), value: none }])
const server = storeServices({
  env: {
    clock: { monotonicMs: () => nowMs, wallMs: () => 0 },
    log: () => {},
    defer: (run: () => void) => setImmediate(run),
    // A rate limit shows as a short wait. Longer timers belong to the server.
    setTimer: (ms: number, run: () => void) => {
      if (ms < 1_000)
        setImmediate(() => {
          calls.push(['wait', ms])
          nowMs += ms
          run()
        })
      return { cancel: () => {} }
    },
  } as unknown as Env,
  handlers: recorder<RpcHandlers>(name => ({
    peers: [follower],
    rows: name === 'KvScan' ? row : PackedRows.of([]),
    commitTs: [6n],
    keysRead: 1,
  })),
  v1Keys: new V1Keys('1'),
  storeId: () => storeId(1),
  clusterId: () => 5n,
  destroyRange: () => Promise.resolve(undefined),
  external,
  imports: {
    staging: () => staging,
    external,
    txnPages: () => Readable.from([]),
    isInMemory: false,
    reservedPrefix: () => none,
  },
  exports: {
    peers: () => [follower, { ...follower, leaderId: 8 }],
    sha256: () => Promise.resolve(none),
    encrypt: (key: Uint8Array, plain: Uint8Array) => Promise.resolve({ iv: key, bytes: plain }),
    exportFiles: async ({ signal: _, ...request }: Message, save: (set: object) => Promise<unknown>) => {
      calls.push(['export', request])
      return ok({ saved: await save({ files: [file] }) })
    },
  } as unknown as Exports,
})
const listener = createServer(socket => {
  server.accept(socket)
})
await once(listener.listen(0, '127.0.0.1'), 'listening')
const clientOf = (service: string): GrpcClient<AnyService> =>
  new GrpcClient(`127.0.0.1:${(listener.address() as AddressInfo).port}`, service)
const [backup, imports] = ['backup.Backup', 'import_sstpb.ImportSST'] as const
const clients = { [backup]: clientOf(backup), [imports]: clientOf(imports) }
t.teardown(() => {
  for (const client of Object.values(clients)) client.close()
  server.close()
  listener.close()
})

const regionEpoch = { confVer: 1, version: 2 }
const context = { regionId: 7, regionEpoch, peer: { id: 8, storeId: 1 }, clusterId: 5 }
const range = { startKey: bytes('a'), endKey: bytes('y') }
const sst = {
  uuid: bytes('sixteen bytes id'),
  range: { start: bytes('a'), end: bytes('y') },
  length: 100,
  cfName: 'default',
  regionId: 7,
  regionEpoch,
}
const pairs = [{ key: bytes('a'), value: bytes('one') }]
const s3 = { endpoint: 'e', region: 'r', bucket: 'b', prefix: 'p' }
const common = { context, cipherInfo: { cipherType: 1 }, storageBackend: { s3 } }
const usualBackup = {
  ...common,
  ...range,
  clusterId: 5,
  startVersion: 2,
  endVersion: 4,
  compressionType: 3,
  compressionLevel: 1,
  rateLimit: 40,
}
const rewriteRule = { oldKeyPrefix: bytes('a'), newKeyPrefix: bytes('b'), newTimestamp: 3 }
const meta = {
  name: 'v1/1.log',
  cf: 'default',
  length: logPart.length,
  rangeLength: logPart.length,
  sha256: logCodec.sha256(logPart.plain),
  startTs: 4,
  restoreTs: 5,
}
const prefixRule = { oldKeyPrefix: bytes('a'), newKeyPrefix: bytes('a') }

/** Valid calls. The messages of a stream are sent in turn. */
const usual: readonly (readonly [method: string, ...messages: Message[]])[] = [
  ['backup', usualBackup],
  [
    'backup',
    { ...usualBackup, isRawKv: true, cf: 'default', subRanges: [range], storageBackend: { local: { path: '/' } } },
  ],
  ['Download', { ...common, sst, name: '1_default.sst', rewriteRule, requestType: 1 }],
  [
    'Download',
    {
      ...common,
      cipherInfo: { cipherType: 2, cipherKey: bytes('sixteen byte key') },
      sst: { ...sst, cipherIv: bytes('sixteen bytes iv') },
      name: '1_default.sst',
    },
  ],
  ['Write', { meta: sst }, { batch: { commitTs: 3, pairs } }],
  ['RawWrite', { meta: sst }, { batch: { pairs } }],
  ['Ingest', { context, sst }],
  ['MultiIngest', { context, ssts: [sst] }],
  ['DuplicateDetect', { context, ...range, minCommitTs: 5 }],
  ['SetDownloadSpeedLimit', { speedLimit: 200 }],
  ['Apply', { context, storageBackend: { s3 }, meta, rewriteRule: prefixRule }],
  ['Apply', { context, storageBackend: { s3 }, metas: [meta], rewriteRules: [prefixRule] }],
  ['ClearFiles', {}],
  ['SwitchMode', {}],
  ['GetMode', {}],
  ['Compact', {}],
]

const serviceOf = (method: string): keyof typeof clients => (method === 'backup' ? backup : imports)
const typeOf = (method: string): protobuf.Type =>
  method === 'Write'
    ? root.lookupType('import_sstpb.WriteRequest')
    : root.lookupService(serviceOf(method)).methods[method]!.resolvedRequestType!

/** Encodes with protobufjs, which unlike the gateway's encoder also writes a field that is set to its default. */
async function send(method: string, messages: readonly Message[]): Promise<unknown[]> {
  const { response } = methodsOf(serviceOf(method)).find(({ name }) => name === method)!
  const stream = clients[serviceOf(method)].stream(method)
  for (const message of messages) stream.write(Buffer.from(typeOf(method).encode(message).finish()))
  return ((await stream.end().toArray()) as Buffer[]).map(one => response.decode(one))
}

/** The responses, and what the store was asked. */
async function outcomeOf(method: string, messages: readonly Message[]): Promise<string> {
  calls = []
  nowMs += 1_000_000
  const responses = await send(method, messages).catch((error: Error) => `status ${error.message}`)
  if (method === 'SetDownloadSpeedLimit') {
    await send('Download', usual[2]!.slice(1) as Message[])
    await send(method, [{}])
  }
  // A Write stream's batches reach the store undecoded.
  const recorded = inspect([responses, calls], { depth: null, maxArrayLength: null })
  return recorded.replace(/<Buffer ?>|Uint8Array\(0\) \[\]/g, 'empty').replace(/\s+/g, ' ')
}

interface Place {
  readonly field: protobuf.Field
  readonly value: unknown
  /** The whole message, with another value of the field. */
  readonly put: (value: unknown) => Message
}

/** Each field at any depth, apart from those inside an absent message. Of a repeated field it is the first element. */
function* placesIn(type: protobuf.Type, message: Message): Generator<Place> {
  for (const field of type.fieldsArray) {
    const value = field.repeated ? (message[field.name] as unknown[] | undefined)?.[0] : message[field.name]
    const put = (one: unknown): Message => ({
      ...message,
      [field.name]: field.repeated && one !== undefined ? [one] : one,
    })
    yield { field, value, put }
    if (!(field.resolvedType instanceof protobuf.Type) || value === undefined) continue
    for (const inner of placesIn(field.resolvedType, value as Message))
      yield { ...inner, put: one => put(inner.put(one)) }
  }
}

function* trials(): Generator<
  Place & { readonly name: string; readonly method: string; readonly run: (value: unknown) => Promise<string> }
> {
  for (const [method, ...messages] of usual) {
    for (const [at, message] of messages.entries()) {
      for (const place of placesIn(typeOf(method), message)) {
        const run = (value: unknown): Promise<string> => outcomeOf(method, messages.with(at, place.put(value)))
        yield { ...place, name: `${place.field.parent!.name}.${place.field.name}`, method, run }
      }
    }
  }
}

await t.test('the usual calls succeed, and cover both services', async t => {
  for (const [method, ...messages] of usual) t.notMatch(await outcomeOf(method, messages), /status |error: /i, method)
  t.same(
    new Set(usual.map(([method]) => method)),
    new Set([backup, imports].flatMap(methodsOf).map(({ name }) => name)),
  )
})

await t.test('an omitted field reads as its default, and never breaks a call', async t => {
  const faults: string[] = []
  for (const { field, name, method, value, run } of trials()) {
    // request-fields.test.ts covers the rest of the context.
    if (value === undefined && field.parent!.name === 'Context') continue
    const omitted = await run(undefined)
    if (/status (2|13) /.test(omitted)) faults.push(`${method} without ${name}: ${omitted}`)
    if (field.repeated || field.resolvedType instanceof protobuf.Type) continue
    const explicit = await run({ string: '', bytes: none, bool: false }[field.type] ?? 0)
    // The batches of a Write stream reach the store as they were encoded.
    const comparable = (outcome: string): string => outcome.replace(/batches: \[.*?\]/g, '')
    if (comparable(omitted) !== comparable(explicit))
      faults.push(`${method} without ${name}: ${omitted}, not ${explicit}`)
  }
  t.same(faults, [])
})

function otherValue({ field, value }: Place): unknown {
  if (field.resolvedType instanceof protobuf.Type) return value === undefined ? {} : undefined
  return (
    { bool: value !== true, string: 'other', bytes: bytes('another 16 bytes') }[field.type] ?? Number(value ?? 0) + 1
  )
}

await t.test('a field has an effect, is refused, or is listed as harmless', async t => {
  const all = new Set<string>()
  const effective = new Set<string>()
  for (const trial of trials()) {
    const { field, name, value, run } = trial
    // Other tests cover these messages. A nested message has an effect through its fields.
    if (['Context', 'Peer', 'StorageBackend'].includes(field.parent!.name) || effective.has(name)) continue
    if (field.resolvedType instanceof protobuf.Type && field.resolvedType.fieldsArray.length > 0) continue
    all.add(name)
    // The response to a stream repeats its meta, which is not an effect.
    const [before, after] = [await run(value), await run(otherValue(trial))].map(one =>
      one.replace(/metas: \[.*?\] \}/, ''),
    )
    if (before !== after) effective.add(name)
  }
  t.ok(all.size > 55, `${all.size} fields were tried`)
  t.same(
    [...all].filter(name => !effective.has(name)).sort(),
    Object.values(harmless)
      .flatMap(list => list.split(/\s+/))
      .sort(),
  )
})

await t.test('what a download cannot honour is refused before anything is read', async t => {
  const download = usual[2]![1]!
  for (const [change, reason] of [
    [{ ssts: [{}] }, /does not merge/],
    [{ resolvedTs: 1 }, /does not merge/],
    [{ requestType: 2 }, /request type 2/],
    [{ context: { clusterId: 6 } }, /this is cluster 5, not 6/],
  ] as const) {
    t.match(await outcomeOf('Download', [{ ...download, ...change }]), reason)
    t.same(calls, [])
  }
})
