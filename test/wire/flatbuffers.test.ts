/**
 * karst's codec and the `flatbuffers` package read what the other writes. The values are made from the schemas, so new
 * tables and fields are covered without a change here. The content of a block is karst's own, and counts as bytes.
 */
import assert from 'node:assert/strict'
import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { parseSchemas } from '#scripts/schemas/parse.mjs'
import * as blocks from '../../src/wire/blocks.js'
import { BodyReader } from '../../src/wire/body-reader.js'
import { frameHeaderBytes } from '../../src/wire/frame.js'
import { FrameWriter } from '../../src/wire/frame-writer.js'
import * as codec from '../../src/wire/generated/codec.js'
import * as layouts from '../../src/wire/generated/layouts.js'
import type { Layout } from '../../src/wire/layout.js'
import * as raftBlock from '../../src/wire/raft-block.js'
import * as txnBlocks from '../../src/wire/txn-blocks.js'
import * as txnVariants from '../../src/wire/txn-variants.js'
import * as variants from '../../src/wire/variants.js'
import { Verifier } from '../../src/wire/verifier.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import {
  capitalized,
  decodeWithFlatc,
  encodeWithFlatc,
  generated,
  schema,
  type Field,
  type Fields,
  type Table,
} from './flatc.js'
import { envelopes, errors, requests, responses } from './samples.js'

const functions: Fields = { ...blocks, ...txnBlocks, ...raftBlock, ...variants, ...txnVariants, ...codec }
const karst = (name: string, ...args: readonly unknown[]): unknown =>
  (functions[name] as (...args: readonly unknown[]) => unknown)(...args)

const tableOf = (type: string): Table | undefined => schema.tables.get(type) ?? schema.structs.get(type)
const isVariant = (table: Table): boolean => table.attributes?.variant === true
const isError = (table: Table, field: Field): boolean =>
  field === table.fields[0] && field.type === 'ServerError' && field.camel === 'error'
const blockOf = ({ attributes: { block, packed } }: Field): string | undefined =>
  typeof block === 'string' ? `${packed === true ? 'Packed' : ''}${capitalized(block)}` : undefined

/** The values that the codec's samples have for each kind of block. */
const blockSamples = new Map<string, unknown[]>([['Envelopes', [envelopes]]])
function collectBlocks(type: string, value: unknown): void {
  if (value === undefined) return
  for (const field of schema.tables.get(type)?.fields ?? []) {
    const block = blockOf(field)
    const member = (value as Fields)[field.camel]
    if (block === undefined) for (const item of [member].flat()) collectBlocks(field.type, item)
    else if (member !== undefined) blockSamples.set(block, [...(blockSamples.get(block) ?? []), member])
  }
}
for (const { name, request, response } of schema.rpcs) {
  for (const sample of (requests as Fields)[name] as unknown[]) collectBlocks(request, sample)
  for (const sample of (responses as Fields)[name] as unknown[]) collectBlocks(response, sample)
}

// ---- values in karst's types

/** full: every field is present, and differs from its default. minimal: all that may be is absent, empty or zero. */
type Fill = 'full' | 'minimal' | 'mixed'
const random = seededRandom(1)
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
const isFilled = (fill: Fill): boolean => fill === 'full' || (fill === 'mixed' && random.below(2) === 0)
const uint64 = (): bigint => Buffer.from(random.bytes(8)).readBigUInt64LE() | 1n
/** Vectors and optional tables below this depth are empty, because some tables contain themselves. */
const depthMax = 3

function makeItem({ type, attributes }: Field, fill: Fill, depth: number): unknown {
  const table = tableOf(type)
  if (table !== undefined) return make(table, fill, depth + 1)
  const names = schema.enums
    .get(type)
    ?.values.map(({ name }) => name)
    .filter(name => name !== 'none')
  const isSet = isFilled(fill)
  if (names !== undefined) return isSet ? pick(names.slice(names.length > 1 ? 1 : 0)) : names[0]
  const bits = isSet ? uint64() : 0n
  if (type === 'ulong') return attributes.big === true ? bits : Number(BigInt.asUintN(53, bits))
  if (type === 'uint') return Number(BigInt.asUintN(32, bits))
  if (type === 'double') return Number(bits) / 3
  if (type === 'string') return isSet ? `é€😀${bits}`.slice(0, 4 + random.below(8)) : ''
  assert.equal(type, 'bool')
  return isSet
}

function makeField(field: Field, fill: Fill, depth: number): unknown {
  const block = blockOf(field)
  if (block !== undefined) return pick(blockSamples.get(block) ?? assert.fail(`samples.ts has no ${block} block`))
  if (!field.isVector) return makeItem(field, fill, depth)
  const length = depth < depthMax && isFilled(fill) ? 1 + random.below(3) : 0
  if (field.type === 'ubyte') return random.bytes(3 * length)
  if (field.attributes.record === true)
    return Object.fromEntries(Array.from({ length }, (_, at) => [`k${at}`, `${uint64()}`]))
  return Array.from({ length }, () => makeItem(field, fill, depth))
}

/** A union is made from a table with all fields, of which its kind keeps some. */
function make(table: Table, fill: Fill, depth = 0, kind?: string): unknown {
  const value: Record<string, unknown> = {}
  for (const field of table.fields) {
    const isOptional = !isVariant(table) && (field.nullable || field.attributes.optional === true)
    if (isError(table, field) || (isOptional && (depth >= depthMax || !isFilled(fill)))) continue
    value[field.camel] = makeField(field, fill, depth)
  }
  return isVariant(table) ? karst(`restore${table.name}`, { ...value, kind: kind ?? value.kind }) : value
}

// ---- the same values as FlatBuffers has them

const writer = new FrameWriter()

function blockBytes(block: string, value: unknown): Uint8Array {
  writer.reset()
  karst(`write${block}`, writer, writer.reserve(4), value)
  const bytes = Buffer.from(writer.view())
  const vector = bytes.readUInt32LE(0)
  return bytes.subarray(vector + 4, vector + 4 + bytes.readUInt32LE(vector))
}

/** What an absent field becomes. */
type Absent = (field: Field) => unknown
const asNull: Absent = () => null
/** flatc's accessors read an absent vector as an empty one, unless it holds bytes. */
const asFlatcReads: Absent = ({ isVector, type }) => (isVector && type !== 'ubyte' ? [] : null)
/** For these types karst does not tell an absent optional field from one that is false, zero or empty. */
const asKarstReads: Absent = ({ isVector, type, attributes }) => {
  if (attributes.block === 'timestamps') return [...blockBytes('Timestamps', [])]
  if (isVector) return type === 'ubyte' || type === 'ulong' ? null : []
  return type === 'bool' ? false : type === 'double' ? 0 : null
}

function itemOf({ type, attributes }: Field, value: unknown, absent: Absent): unknown {
  const table = tableOf(type)
  if (table !== undefined) return fieldsOf(table, value, absent)
  if (type !== 'ulong') return value
  assert.equal(typeof value, attributes.big === true ? 'bigint' : 'number')
  return BigInt(value as number)
}

function fieldsOf(table: Table, union: unknown, absent = asNull): Fields {
  const value = (isVariant(table) ? karst(`flatten${table.name}`, union) : union) as Fields
  const memberOf = (field: Field): unknown => {
    const block = blockOf(field)
    const member = value[field.camel]
    if (member === undefined) return absent(field)
    if (block !== undefined) return [...blockBytes(block, member)]
    if (field.attributes.record === true)
      return Object.entries(member as Fields).map(([name, text]) => ({ name, value: text }))
    if (!field.isVector) return itemOf(field, member, absent)
    return Array.from(member as unknown[], item => itemOf(field, item, absent))
  }
  return Object.fromEntries(table.fields.map(field => [field.camel, memberOf(field)]))
}

// ---- karst's codec

function encodeWithKarst(write: string, value: unknown): Uint8Array {
  writer.reset()
  writer.beginFrame(1, 1)
  assert.equal(writer.endFrame(karst(write, writer, value) as number), undefined)
  return writer.view(frameHeaderBytes).slice()
}

function verified({ name }: Table, bytes: Uint8Array): readonly [BodyReader, number] {
  // A body follows a frame header, so no table is at position 0, which means absent.
  const frame = new Uint8Array(frameHeaderBytes + bytes.length)
  frame.set(bytes, frameHeaderBytes)
  const view = new DataView(frame.buffer)
  const layout = (layouts as Fields)[`${name[0]!.toLowerCase()}${name.slice(1)}Layout`] as Layout
  const root = new Verifier().verify(view, frameHeaderBytes, frame.length, layout)
  if (typeof root === 'string') assert.fail(`the verifier refused ${root}`)
  const reader = new BodyReader()
  reader.reset(frame, view)
  return [reader, root]
}

/** Returns the message of the first failure, because an assertion of tap for each value would take seconds. */
function failureOf(check: () => void): string | undefined {
  try {
    check()
    return undefined
  } catch (error) {
    return String(error)
  }
}

function valuesOf(table: Table): readonly unknown[] {
  const fills: Fill[] = ['full', 'minimal', ...new Array<Fill>(rounds(2, 200)).fill('mixed')]
  if (!isVariant(table)) return fills.map(fill => make(table, fill))
  const kinds = schema.enums.get(table.fields.find(({ camel }) => camel === 'kind')!.type)!.values
  return kinds.flatMap(({ name }) => (name === 'none' ? [] : fills.map(fill => make(table, fill, 0, name))))
}

const cases = [...schema.tables.values()].map(table => ({ table, values: valuesOf(table) }))
const failuresOf = (check: (table: Table, value: unknown) => void): readonly string[] =>
  cases.flatMap(({ table, values }) => {
    const failure = failureOf(() => {
      for (const value of values) check(table, value)
    })
    return failure === undefined ? [] : `${table.name}: ${failure}`
  })

t.test('flatc finds the same types, fields and enum values in the schemas', async t => {
  t.same(
    Object.keys(generated).sort(),
    [...schema.tables.keys(), ...schema.structs.keys(), ...schema.enums.keys()].sort(),
  )
  const addersOf = (name: string): number =>
    Object.getOwnPropertyNames(generated[name]).filter(one => /^add[A-Z]/.test(one)).length
  t.same(
    [...schema.tables.values()].filter(({ name, fields }) => addersOf(name) !== fields.length),
    [],
  )
  for (const name of schema.enums.keys()) {
    const numbers = Object.entries(generated[name]!).filter(
      ([value, number]) => typeof number === 'number' && value !== 'none',
    )
    t.same((layouts as Fields)[`${name[0]!.toLowerCase()}${name.slice(1)}Numbers`], Object.fromEntries(numbers), name)
  }
})

t.test('the flatbuffers package reads every table that karst writes', async t => {
  const failures = failuresOf((table, value) => {
    assert.deepEqual(
      decodeWithFlatc(table, encodeWithKarst(`write${table.name}`, value)),
      fieldsOf(table, value, asFlatcReads),
    )
  })
  t.same(failures, [])
})

t.test('karst verifies and reads every table that the flatbuffers package writes', async t => {
  const failures = failuresOf((table, value) => {
    const read = karst(`read${table.name}`, ...verified(table, encodeWithFlatc(table, fieldsOf(table, value))))
    assert.deepEqual(fieldsOf(table, read, asKarstReads), fieldsOf(table, value, asKarstReads))
  })
  t.same(failures, [])
})

t.test('an error is the response to any RPC, in both directions', async t => {
  const empty = tableOf('EmptyResponse')!
  const serverError = tableOf('ServerError')!
  const failures = schema.rpcs.map(({ response }, at) =>
    failureOf(() => {
      const table = tableOf(response)!
      const error = errors[at % errors.length]
      assert.deepEqual(
        decodeWithFlatc(table, encodeWithKarst('writeErrorResponse', error)).error,
        fieldsOf(serverError, error, asFlatcReads),
      )
      const [reader, root] = verified(table, encodeWithFlatc(empty, { error: fieldsOf(serverError, error) }))
      const read = codec.readServerError(reader, reader.target(root, reader.vtable(root), 4))
      assert.deepEqual(fieldsOf(serverError, read), fieldsOf(serverError, error))
    }),
  )
  t.same(
    failures.filter(failure => failure !== undefined),
    [],
  )
})

function parse(text: string) {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'karst-schema-'))
  writeFileSync(join(folder.path, 'a.fbs'), `attribute "kind";\nnamespace karst;\n${text}\n`)
  return parseSchemas(folder.path)
}

t.test('the generator reads no table from a comment', async t => {
  const { tables } = parse('/*\ntable Hidden { a:uint (id: 0); }\n*/\ntable Z {}\n// table Gone {}\ntable A {}')
  t.strictSame([...tables.keys()], ['Z', 'A'])
})

t.test('the generator refuses a schema for which it has no code', async t => {
  const refusals = {
    'table A {}\nunion U { A }': /^U: .* does not support a union/,
    'table A { b:short (id: 0); }': /^A\.b: .* the type short$/,
    'table A { b:[uint] (id: 0); }': /^A\.b: .* the type \[uint\]$/,
    'struct A { b:uint; }': /^A\.b: .* the type uint in a struct$/,
    'table A { b:uint = 5 (id: 0); }': /^A\.b: .* a default other than 0 or null$/,
    'table A { b:uint; }': /^A\.b: .* a field without an id$/,
    'table A { b:uint (id: 0, deprecated); }': /^b: .* the attribute deprecated$/,
    'enum E : short { a }': /^E: .* an enum of another type than ubyte$/,
    'table A { b:Missing (id: 0); }': /^flatc rejects the schemas:[^]*Missing/,
    'table A {}\nrpc_service S { B(A):A (kind: "200"); }': /^B has kind 200: use a free kind/,
    'table A {}\nrpc_service S { B(A):A (kind: "300"); C(A):A (kind: "300"); }': /B has 300, C has 300$/,
  }
  for (const [text, message] of Object.entries(refusals)) t.throws(() => parse(text), { message }, text)
})
