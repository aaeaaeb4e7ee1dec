// Emits layouts.ts (what the verifier checks) and codec.ts (straight-line readers and writers) from parsed schemas.
const header = '// Generated from schemas/*.fbs by scripts/generate-schemas.mjs. Do not edit.\n'

const scheduleTypes = ['DecisionRecord', 'HotRegion', 'OperatorRecord', 'RegionFlow', 'Rejection', 'SchedulerStatus', 'StoreLoad', 'StoreProgress',
  'StoreStatus']
const queryTypes = ['PlanColumn', 'PlanExpression', 'PlanNode', 'PlanStep', 'QueryPlan', 'QueryResult', 'ResultChunk', 'ResultColumn']
/** Our own types for tables that are not the request or response of an RPC. A table that is not listed gets a generated type. */
const ownTypes = {
  ...Object.fromEntries([...scheduleTypes, ...queryTypes].map(name => [name, name])),
  Epoch: 'Epoch', PeerRef: 'PeerRef', RequestContext: 'RequestContext', RequestExtras: 'RequestExtras', PeerInfo: 'PeerInfo', StoreMeta: 'StoreMeta',
  StoreStats: 'StoreStats', RegionBeat: 'RegionBeat', Member: 'Member', SplitIds: 'SplitIds', Hello: 'Hello',
  StoreHealth: 'StoreHealth', HealthProblem: 'HealthProblem', LedRegions: 'LedRegions',
  LockInfo: 'LockInfo', KeyError: 'KeyError', WaitForEntry: 'WaitForEntry', ReadAt: 'ReadAt', ReadStatistics: 'ReadStatistics',
  LockKey: "Requests['KvPessimisticLock']['keys'][number]", LockedKey: 'LockedKeyAnswer', TxnFate: 'TxnFate', GcBarrier: 'GcBarrier',
  Deadlock: "Responses['ReportWaits']['deadlocks'][number]", LockQueue: 'LockQueue', LockWaiter: "LockQueue['waiters'][number]",
  ReadRegion: "NonNullable<Requests['KvPrewrite']['readRegions']>[number]",
  ReplicaRead: 'ReplicaRead', SafeTsChange: 'SafeTsChange', HoldingLock: 'HoldingLock', BlockedRead: "Responses['KvReadIndex']['blocked'][number]",
  ReplicaVerdict: "Responses['CheckRegion']['replicas'][number]", ReplicaReport: "Responses['SurveyReplicas']['replicas'][number]",
  RequestLatencies: "Responses['StoreVitals']['requests'][number]", SlowRequest: "Responses['StoreVitals']['slow'][number]",
  ProcessLoad: "NonNullable<Responses['StoreVitals']['process']>", CoprocessorLoad: "NonNullable<Responses['StoreVitals']['coprocessor']>",
  ExportTarget: "NonNullable<Requests['Export']['target']>", ExportBucket: "NonNullable<NonNullable<Requests['Export']['target']>['s3']>",
  ExportRange: "NonNullable<Requests['Export']['range']>", ExportedFile: "Responses['Export']['files'][number]",
  KeyDigest: "Responses['Export']['digests'][number]", BackupRange: "NonNullable<Requests['StageBackup']['range']>",
  StoredFile: "NonNullable<Requests['StageBackup']['range']>['files'][number]",
  FeedSubscription: "Responses['ListSubscriptions']['subscriptions'][number]",
  LogTask: "NonNullable<Responses['SyncLogBackup']['task']>", KeySpan: "NonNullable<Responses['SyncLogBackup']['task']>['ranges'][number]",
  LogPublication: "NonNullable<NonNullable<Responses['SyncLogBackup']['task']>['publication']>",
  CheckpointSpan: "Requests['SyncLogBackup']['spans'][number]",
  Waterfall: 'Waterfall', StageTime: "Waterfall['stages'][number]",
  ClusterEvent: "Responses['GetEvents']['events'][number]", FeedLoad: "NonNullable<Responses['StoreVitals']['feeds']>",
  CheckOutcome: "NonNullable<Requests['GetDigest']['outcome']>", InconsistentReplica: "NonNullable<StoreStats['inconsistentReplicas']>[number]",
  PdPosition: "NonNullable<Requests['PutStore']['position']>",
  Traffic: "NonNullable<StoreStats['traffic']>", PeerLink: "NonNullable<StoreStats['links']>[number]",
  StalledReplica: "NonNullable<StoreStats['stalledReplicas']>[number]",
  DownPeer: "RegionBeat['downPeers'][number]", Label: '{ readonly name: string; readonly value: string }',
  RaftBatch: '{ readonly envelopes: readonly RaftEnvelope[] }', ProtocolError: '{ readonly reason: string }',
  Proof: '{ readonly proof: Uint8Array }', Cancel: 'Empty', Empty: 'Empty', EmptyResponse: 'Empty', ServerError: 'ServerError', Operator: 'ReceivedOperator',
}
/** Block name -> [type, function suffix]. */
const blocks = {
  keys: 'Keys', values: 'Values', pairs: 'Pairs', rows: 'Rows', region: 'Region', regions: 'Regions',
  route: 'Route', routes: 'Routes', envelope: 'Envelope', envelopes: 'Envelopes', timestamps: 'Timestamps', mutations: 'Mutations',
}
const lowerFirst = text => text[0].toLowerCase() + text.slice(1)

function typeOf(schema, name) {
  if (ownTypes[name]) return ownTypes[name]
  const request = schema.rpcs.find(rpc => rpc.request === name)
  if (request) return `Requests['${request.name}']`
  const response = schema.rpcs.find(rpc => rpc.response === name)
  if (response) return `Responses['${response.name}']`
  return `plain.${name}`
}

const isResponse = table => table.fields[0]?.type === 'ServerError' && table.fields[0].camel === 'error'

function kindOf(schema, field) {
  const { type, isVector } = field
  if (isVector) {
    if (type === 'ubyte') return 'Bytes'
    if (type === 'string') return 'Strings'
    if (type === 'ulong') return 'U64s'
    return schema.structs.has(type) ? 'Structs' : 'Tables'
  }
  if (type === 'string') return 'String'
  if (schema.tables.has(type)) return 'Table'
  if (schema.structs.has(type)) return 'Struct'
  if (schema.enums.has(type)) return 'Name'
  if (type === 'ulong') return field.attributes.big ? 'U64Big' : 'U64'
  return { bool: 'Bool', uint: 'U32', double: 'F64' }[type]
}

const scalarBytes = { bool: 1, ubyte: 1, uint: 4, ulong: 8, double: 8 }

/**
 * One fixed place for every field of a table: 8-byte fields first, then 4, then 1. The writer starts a table at 4 mod 8,
 * so that the first field, 4 bytes in, is aligned.
 */
function layOutTable(schema, table) {
  const sizeOf = field => {
    if (field.isVector || field.type === 'string' || schema.tables.has(field.type)) return 4
    if (schema.structs.has(field.type)) return schema.structs.get(field.type).bytes
    return schema.enums.has(field.type) ? 1 : scalarBytes[field.type]
  }
  const alignOf = field => schema.structs.has(field.type) && !field.isVector ? schema.structs.get(field.type).align : sizeOf(field)
  let at = 4
  const offsets = new Array(table.fields.length)
  for (const align of [8, 4, 1]) {
    for (const field of table.fields) {
      if (alignOf(field) !== align) continue
      offsets[field.id] = at
      at += sizeOf(field)
    }
  }
  return { offsets, sizes: table.fields.map(sizeOf), tableBytes: Math.ceil(at / 4) * 4 }
}

export function emitLayouts(schema) {
  const lines = [header, "import { FieldKind, namesOf } from '../layout.js'", "import type { Layout, NameList, StructLayout } from '../layout.js'", '']
  for (const { name, values, others } of schema.enums.values()) {
    const used = values.filter(value => value.name !== 'none')
    lines.push(`export type ${name}Name = ${used.map(value => `'${value.name}'`).join(' | ')}`)
    lines.push(`export const ${lowerFirst(name)}Numbers: Readonly<Record<${name}Name, number>> = {`,
      ...used.map(value => `  ${value.name}: ${value.number},`), '}')
    const open = others.map(other => `{ from: ${other.from}, name: '${other.name}' }`)
    lines.push(`export const ${lowerFirst(name)}Names: NameList<${name}Name> = namesOf(${lowerFirst(name)}Numbers, [${open.join(', ')}])`, '')
  }
  for (const struct of schema.structs.values()) {
    lines.push(`export const ${lowerFirst(struct.name)}Struct: StructLayout = {`, `  bytes: ${struct.bytes},`, '  fields: [')
    for (const field of struct.fields) {
      const names = schema.enums.has(field.type) ? `${lowerFirst(field.type)}Names` : 'undefined'
      lines.push(`    { path: '${field.camel}', offset: ${field.offset}, kind: FieldKind.${kindOf(schema, field)}, names: ${names} },`)
    }
    lines.push('  ],', '}', '')
  }
  for (const table of schema.tables.values()) lines.push(...layoutLines(schema, table), '')
  return lines.join('\n').replace(/\n*$/, '\n')
}

function layoutLines(schema, table) {
  const { offsets, sizes, tableBytes } = layOutTable(schema, table)
  const vtable = [4 + 2 * offsets.length, tableBytes, ...offsets]
  const lines = [`export const ${lowerFirst(table.name)}Layout: Layout = {`,
    `  name: '${table.name}', isResponse: ${isResponse(table)}, tableBytes: ${tableBytes}, vtable: [${vtable.join(', ')}],`, '  fields: [']
  for (const field of table.fields) {
    const kind = kindOf(schema, field)
    const parts = [`path: '${field.camel}'`, `slot: ${4 + 2 * field.id}`, `bytes: ${sizes[field.id]}`, `kind: FieldKind.${kind}`,
      `required: ${field.attributes.required === true || (kind === 'Struct' && !table.attributes.variant)}`,
      `names: ${kind === 'Name' ? `${lowerFirst(field.type)}Names` : 'undefined'}`,
      `struct: ${schema.structs.has(field.type) ? `${lowerFirst(field.type)}Struct` : 'undefined'}`,
      `table: ${schema.tables.has(field.type) ? `() => ${lowerFirst(field.type)}Layout` : 'undefined'}`]
    lines.push(`    { ${parts.join(', ')} },`)
  }
  lines.push('  ],', '}')
  return lines
}

// ---- messages.ts

/** The names of our own types, by the file that declares them. */
const types = { errors: ['ServerError'], region: ['Epoch', 'PeerRef', 'Region'], keyErrors: ['KeyError', 'LockInfo', 'WaitForEntry'],
  reads: ['ReadAt', 'ReadStatistics'], txnMessages: ['LockedKeyAnswer', 'LockQueue', 'ReplicaRead', 'SafeTsChange', 'TxnFate'], messages: [
  'Empty', 'Hello', 'Member', 'ReceivedOperator', 'PeerInfo', 'RaftEnvelope', 'RegionBeat', 'RequestContext', 'RequestExtras', 'Requests', 'Responses', 'RpcName',
  'SplitIds', 'StoreMeta', 'StoreStats', 'StoreHealth', 'HealthProblem',
  'LedRegions', 'GcBarrier', 'HoldingLock'] }
const blockTypes = {
  Keys: 'readonly Uint8Array[]', PackedKeys: 'PackedKeys', Values: 'readonly (Uint8Array | undefined)[]', Pairs: 'readonly RawPair[]',
  Rows: 'PackedRows', Region: 'Region', Regions: 'readonly Region[]', Route: 'RegionRoute', Routes: 'readonly RegionRoute[]',
  Envelope: 'RaftEnvelope', Envelopes: 'readonly RaftEnvelope[]', Timestamps: 'readonly Ts[]', Mutations: 'readonly Mutation[]',
}

function plainType(schema, field) {
  if (field.attributes.block) return blockTypes[suffixOf(field)]
  if (field.attributes.record) return 'Readonly<Record<string, string>>'
  const item = ownTypes[field.type] ?? field.type
  return {
    Bool: 'boolean', U32: 'number', U64: 'number', F64: 'number', U64Big: 'bigint', Name: `layouts.${field.type}Name`, Bytes: 'Uint8Array',
    String: 'string', Strings: 'readonly string[]', U64s: 'readonly number[]', Table: item, Struct: item,
    Tables: `readonly (${item})[]`, Structs: `readonly ${item}[]`,
  }[kindOf(schema, field)]
}

export function emitMessages(schema) {
  const byRpc = (name, doc, valueOf) => [`/** ${doc} */`, `export interface ${name} {`, ...schema.rpcs.map(rpc => `  ${rpc.name}: ${valueOf(rpc)}`), '}', '']
  const fieldLine = field => mayBeAbsent(schema, field)
    ? `  readonly ${field.camel}?: ${plainType(schema, field)} | undefined` : `  readonly ${field.camel}: ${plainType(schema, field)}`
  const text = [
    ...byRpc('SchemaKinds', 'The frame kind of each rpc.', rpc => rpc.kind),
    ...byRpc('SchemaRequests', 'The type of each request, unless ../messages.ts narrows it.', rpc => ownTypes[rpc.request] ?? rpc.request),
    ...byRpc('SchemaResponses', 'The type of each response, unless ../messages.ts narrows it.', rpc => ownTypes[rpc.response] ?? rpc.response),
    ...[...schema.tables.values()].filter(table => !ownTypes[table.name]).flatMap(table =>
      [`export interface ${table.name} {`, ...table.fields.slice(isResponse(table) ? 1 : 0).map(fieldLine), '}']),
  ].join('\n')
  const imports = Object.entries({
    '../../common/cluster/region': types.region, '../../common/encoding/packed-keys': ['PackedKeys'], '../../common/encoding/rows': ['PackedRows'],
    '../../common/errors': types.errors, '../../common/ids': ['Ts'], '../../common/keys/key-error': types.keyErrors,
    '../../common/metrics/request-trace': ['Waterfall'], '../../mvcc/commands': ['Mutation'], '../../mvcc/read': types.reads,
    '../messages': [...types.messages, 'RawPair', 'RegionRoute'], '../query-messages': queryTypes, '../schedule-messages': scheduleTypes,
    '../txn-messages': types.txnMessages,
  }).flatMap(([path, names]) => {
    const used = names.filter(name => new RegExp(`: .*\\b${name}\\b`).test(text))
    return used.length === 0 ? [] : [`import type { ${used.join(', ')} } from '${path}.js'`]
  })
  return [header, ...imports, "import type * as layouts from './layouts.js'", '', text, ''].join('\n')
}

// ---- codec.ts

export function emitCodec(schema) {
  const body = []
  const used = new Set()
  for (const struct of schema.structs.values()) body.push(...structLines(schema, struct), '')
  for (const table of schema.tables.values()) {
    if (table.attributes.variant) body.push(...flatInterface(schema, table), '')
    body.push(...writerLines(schema, table, used), '', ...readerLines(schema, table, used), '')
  }
  body.push(...rpcLines(schema))
  const text = body.join('\n')
  const usedNames = [...used, ...Object.values(types).flat()]
  const only = list => list.filter(name => usedNames.includes(name) && new RegExp(`\\b${name}\\b`).test(text)).join(', ')
  const layouts = [...text.matchAll(/\blayouts\.\w+/g)].length > 0
  return [header,
    `import type { ${only(types.errors)} } from '../../common/errors.js'`,
    `import type { ${only(types.keyErrors)} } from '../../common/keys/key-error.js'`,
    `import type { ${only(types.region)} } from '../../common/cluster/region.js'`,
    "import type { Waterfall } from '../../common/metrics/request-trace.js'",
    `import type { ${only(types.reads)} } from '../../mvcc/read.js'`,
    "import type { BodyReader } from '../body-reader.js'",
    "import * as blocks from '../blocks.js'",
    "import * as raftBlock from '../raft-block.js'",
    "import type { Layout } from '../layout.js'",
    `import type { ${only(types.messages)} } from '../messages.js'`,
    `import type { ${queryTypes.join(', ')} } from '../query-messages.js'`,
    `import type { ${scheduleTypes.join(', ')} } from '../schedule-messages.js'`,
    "import * as txnBlocks from '../txn-blocks.js'",
    `import type { ${only(types.txnMessages)} } from '../txn-messages.js'`,
    "import { flattenKeyError, restoreKeyError } from '../txn-variants.js'",
    "import { flattenOperator, flattenServerError, restoreOperator, restoreServerError } from '../variants.js'",
    "import type { FrameWriter } from '../frame-writer.js'",
    layouts ? "import * as layouts from './layouts.js'" : '',
    ...(/\bplain\./.test(text) ? ["import type * as plain from './messages.js'"] : []), '', text].join('\n').replace(/\n*$/, '\n')
}

function structLines(schema, struct) {
  const { name } = struct
  const lines = [`function write${name}(w: FrameWriter, at: number, v: ${ownTypes[name]}): void {`]
  for (const field of struct.fields) {
    const value = `v.${field.camel}`
    if (schema.enums.has(field.type)) lines.push(`  w.setU8(at + ${field.offset}, layouts.${lowerFirst(field.type)}Numbers[${value}])`)
    else lines.push(`  w.setU64(at + ${field.offset}, ${value})`)
  }
  lines.push('}', `function read${name}(r: BodyReader, at: number): ${ownTypes[name]} {`, '  return {')
  for (const field of struct.fields) {
    if (schema.enums.has(field.type)) lines.push(`    ${field.camel}: layouts.${lowerFirst(field.type)}Names[r.u8(at + ${field.offset})]!,`)
    else lines.push(`    ${field.camel}: r.u64(at + ${field.offset}) as never,`)
  }
  lines.push('  }', '}')
  return lines
}

function flatType(schema, field) {
  const kind = kindOf(schema, field)
  if (kind === 'Name') return `layouts.${field.type}Name`
  if (kind === 'Bytes') {
    const block = { keys: 'readonly Uint8Array[]', regions: 'readonly Region[]' }[field.attributes.block] ?? 'Uint8Array'
    return `${block} | undefined`
  }
  if (kind === 'Bool') return 'boolean'
  if (kind === 'Tables' || kind === 'Structs') return `readonly ${ownTypes[field.type]}[]`
  const type = { U64: 'number', U64Big: 'bigint', String: 'string', Struct: ownTypes[field.type], Table: ownTypes[field.type], U64s: 'readonly number[]' }[kind]
  return `${type} | undefined`
}

/** All fields of a union in one shape; wire/variants.ts turns it into the union and back. */
function flatInterface(schema, table) {
  return [`export interface Flat${table.name} {`,
    ...table.fields.map(field => `  readonly ${field.camel}: ${flatType(schema, field)}`), '}']
}

/** `packed`: the same bytes, and no object an item on our side. */
const suffixOf = ({ attributes }) => `${attributes.packed ? 'Packed' : ''}${blocks[attributes.block]}`

const blockRoom = block => block.startsWith('envelope') ? 'raftBlock' : ['timestamps', 'mutations'].includes(block) ? 'txnBlocks' : 'blocks'

function writerLines(schema, table, used) {
  const { offsets } = layOutTable(schema, table)
  const type = typeOf(schema, table.name)
  used.add(type)
  const variant = table.attributes.variant === true
  const lines = [`export function write${table.name}(w: FrameWriter, ${variant ? 'union' : 'v'}: ${type}): number {`]
  if (variant) lines.push(`  const v: Flat${table.name} = flatten${table.name}(union)`)
  lines.push(`  const t = w.table(layouts.${lowerFirst(table.name)}Layout)`)
  let usesValue = variant
  for (const field of table.fields) {
    if (field.id === 0 && isResponse(table)) {
      lines.push('  w.absent(t, 4)')
      continue
    }
    usesValue = true
    lines.push(...writeField(schema, field, `v.${field.camel}`, offsets[field.id], 4 + 2 * field.id))
  }
  if (!usesValue) lines[0] = lines[0].replace('v:', '_v:')
  lines.push('  return t', '}')
  return lines
}

function writeField(schema, field, value, offset, slot) {
  const kind = kindOf(schema, field)
  const at = `t + ${offset}`
  const block = field.attributes.block
  const write = {
    Bool: () => `w.setU8(${at}, ${value} ? 1 : 0)`, U32: () => `w.setU32(${at}, ${value})`, U64: () => `w.setU64(${at}, ${value})`,
    U64Big: () => `w.setBig(${at}, ${value})`, F64: () => `w.setF64(${at}, ${value})`,
    Name: () => `w.setU8(${at}, layouts.${lowerFirst(field.type)}Numbers[${value}])`,
    Struct: () => `write${field.type}(w, ${at}, ${value})`,
    Bytes: () => block ? `${blockRoom(block)}.write${suffixOf(field)}(w, ${at}, ${value})` : `w.bytes(${at}, ${value})`,
    String: () => `w.string(${at}, ${value})`, U64s: () => `w.u64s(${at}, ${value})`,
    Strings: () => `w.strings(${at}, ${value})`,
    Table: () => `w.link(${at}, write${field.type}(w, ${value}))`,
    Structs: () => `{\n    const list = w.inlineVector(${at}, ${value}.length, ${schema.structs.get(field.type)?.bytes})\n` +
      `    for (let i = 0; i < ${value}.length; i++) write${field.type}(w, list + i * ${schema.structs.get(field.type)?.bytes}, ${value}[i]!)\n  }`,
    Tables: () => field.attributes.record
      ? `{\n    const names = Object.keys(${value})\n    const list = w.offsetVector(${at}, names.length)\n` +
        `    for (let i = 0; i < names.length; i++) ` +
        `w.link(list + i * 4, write${field.type}(w, { name: names[i]!, value: ${value}[names[i]!]! }))\n  }`
      : `{\n    const list = w.offsetVector(${at}, ${value}.length)\n` +
        `    for (let i = 0; i < ${value}.length; i++) w.link(list + i * 4, write${field.type}(w, ${value}[i]!))\n  }`,
  }[kind]()
  if (!mayBeAbsent(schema, field)) return [`  ${write}`]
  return [`  if (${value} === undefined) w.absent(t, ${slot})`, `  else ${write}`]
}

/** Structs of ordinary tables are always there; only a variant's may be absent. */
const mayBeAbsent = (schema, field) => field.nullable || field.attributes.optional === true ||
  (schema.structs.has(field.type) && !field.isVector && tableOf(schema, field).attributes.variant === true)
const tableOf = (schema, field) => [...schema.tables.values()].find(table => table.fields.includes(field))

function readerLines(schema, table, used) {
  const type = typeOf(schema, table.name)
  used.add(type)
  const fields = table.fields.filter(field => !(field.id === 0 && isResponse(table)))
  if (fields.length === 0) {
    return [`export function read${table.name}(_r: BodyReader, _t: number): ${type} {`, '  return {}', '}']
  }
  const variant = table.attributes.variant === true
  const lines = [`export function read${table.name}(r: BodyReader, t: number): ${type} {`, '  const vt = r.vtable(t)',
    variant ? `  const flat: Flat${table.name} = {` : '  return {']
  for (const field of fields) lines.push(`    ${field.camel}: ${readField(schema, field)},`)
  lines.push('  }')
  if (variant) lines.push(`  return restore${table.name}(flat)`)
  lines.push('}')
  return lines
}

function readField(schema, field) {
  const slot = 4 + 2 * field.id
  const kind = kindOf(schema, field)
  const optional = mayBeAbsent(schema, field)
  const block = field.attributes.block
  if (kind === 'Bytes') {
    if (block) return `${blockRoom(block)}.read${suffixOf(field)}(r, r.target(t, vt, ${slot}))${optional ? '' : '!'}`
    return `r.${optional ? 'bytesOrNone' : 'bytes'}(t, vt, ${slot})`
  }
  if (kind === 'String') return `r.${optional ? 'stringOrNone' : 'string'}(t, vt, ${slot})`
  if (kind === 'U64s') return `r.${optional ? 'u64sOrNone' : 'u64s'}(t, vt, ${slot}) as never`
  if (kind === 'Strings') return `r.strings(t, vt, ${slot})`
  if (kind === 'U64') return `r.${optional ? 'fieldU64OrNone' : 'fieldU64'}(t, vt, ${slot}) as never`
  if (kind === 'U64Big') return `r.fieldBig${optional ? 'OrNone' : ''}(t, vt, ${slot}) as never`
  if (kind === 'U32') return `r.fieldU32${optional ? 'OrNone' : ''}(t, vt, ${slot})`
  if (kind === 'F64') return `r.fieldF64(t, vt, ${slot})`
  if (kind === 'Bool') return `r.fieldU8(t, vt, ${slot}) !== 0`
  if (kind === 'Name') return `layouts.${lowerFirst(field.type)}Names[r.fieldU8(t, vt, ${slot})]!`
  if (kind === 'Table') return optional ? `r.tableOrNone(t, vt, ${slot}, read${field.type})` : `read${field.type}(r, r.target(t, vt, ${slot}))`
  if (kind === 'Struct') return optional ? `r.structOrNone(t, vt, ${slot}, read${field.type})` : `read${field.type}(r, r.struct(t, vt, ${slot}))`
  if (kind === 'Structs') return `r.structs(t, vt, ${slot}, ${schema.structs.get(field.type).bytes}, read${field.type})`
  if (field.attributes.record) return `r.record(t, vt, ${slot}, read${field.type})`
  return `r.tables(t, vt, ${slot}, read${field.type})`
}

function rpcLines(schema) {
  const lines = ['/** How one RPC is written, verified and read. */',
    'export interface RpcCodec<N extends RpcName> {', '  readonly name: N', '  readonly kind: number', '  readonly requestLayout: Layout',
    '  readonly responseLayout: Layout',
    '  writeRequest(w: FrameWriter, v: Requests[N]): number', '  readRequest(r: BodyReader, t: number): Requests[N]',
    '  writeResponse(w: FrameWriter, v: Responses[N]): number', '  readResponse(r: BodyReader, t: number): Responses[N]', '}', '',
    'export const rpcCodecs: { readonly [N in RpcName]: RpcCodec<N> } = {']
  for (const rpc of [...schema.rpcs].sort((left, right) => left.kind - right.kind)) {
    lines.push(`  ${rpc.name}: {`, `    name: '${rpc.name}', kind: ${rpc.kind},`,
      `    requestLayout: layouts.${lowerFirst(rpc.request)}Layout, responseLayout: layouts.${lowerFirst(rpc.response)}Layout,`,
      `    writeRequest: write${rpc.request}, readRequest: read${rpc.request},`,
      `    writeResponse: write${rpc.response}, readResponse: read${rpc.response},`, '  },')
  }
  lines.push('}', '', '/** An error answers any RPC. */',
    'export function writeErrorResponse(w: FrameWriter, error: ServerError): number {',
    '  const t = w.table(layouts.emptyResponseLayout)', '  w.link(t + 4, writeServerError(w, error))', '  return t', '}')
  return lines
}
