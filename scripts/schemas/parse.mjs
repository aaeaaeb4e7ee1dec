// @ts-check
// Has flatc compile the schemas, and reads its binary schema. Whatever emit.mjs cannot generate code for is an error here.
import { spawnSync } from 'node:child_process'
import { mkdtempDisposableSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ByteBuffer } from 'flatbuffers'

/** The names of reflection.fbs's `BaseType`, by number. */
const baseTypes = 'none union bool byte ubyte short ushort int uint long ulong float double string vector object union array'.split(' ')
const knownAttributes = ['id', 'required', 'block', 'packed', 'optional', 'big', 'record', 'variant', 'kind', 'open']

/** A table of FlatBuffers' reflection.fbs, for which the `flatbuffers` package has no generated code. Methods take the id of a field. */
class Reflected {
  /** @param {ByteBuffer} buffer @param {number} link  the position of an offset to the table */
  constructor(buffer, link) {
    this.buffer = buffer
    this.at = buffer.__indirect(link)
  }

  /** @template T @param {number} id @param {(at: number) => T} read @param {T} absent */
  #field(id, read, absent) {
    const offset = this.buffer.__offset(this.at, 4 + 2 * id)
    return offset === 0 ? absent : read(this.at + offset)
  }

  /** @param {number} id @param {'Int8' | 'Uint16' | 'Int32' | 'Int64' | 'Float64'} type */
  number = (id, type, absent = 0) => this.#field(id, at => Number(this.buffer[`read${type}`](at)), absent)
  /** @param {number} id */
  string = id => this.#field(id, at => String(this.buffer.__string(at)), '')
  /** @param {number} id */
  table = id => new Reflected(this.buffer, this.#field(id, at => at, 0))
  /** @param {number} id @returns {Reflected[]} */
  tables = id => this.#field(id, at =>
    Array.from({ length: this.buffer.__vector_len(at) }, (_, index) => new Reflected(this.buffer, this.buffer.__vector(at) + 4 * index)), [])

  /** Without the namespace. */
  get name() {
    return this.string(0).replace(/.*\./, '')
  }

  /** @param {number} id @returns {Record<string, string | true>} flatc gives "0" to an attribute that has no value */
  attributes = id => Object.fromEntries(this.tables(id).map(pair => {
    if (!knownAttributes.includes(pair.name)) throw unsupported(this.name, `the attribute ${pair.name}`)
    return [pair.name, pair.string(1) === '0' || pair.string(1)]
  }))
}

/** @param {string} where @param {string} what */
const unsupported = (where, what) => new Error(`${where}: karst's code generator does not support ${what}`)

/** @param {string} folder @returns the `Schema` of all its files */
function compile(folder) {
  using output = mkdtempDisposableSync(join(tmpdir(), 'karst-schemas-'))
  const all = join(output.path, 'all.fbs')
  writeFileSync(all, readdirSync(folder).filter(name => name.endsWith('.fbs')).map(name => `include "${name}";\n`).join(''))
  const flags = ['--binary', '--schema', '--bfbs-builtins', '--bfbs-filenames', folder, '-I', folder, '-o', output.path]
  const { error, status, stderr } = spawnSync('flatc', [...flags, all], { encoding: 'utf8' })
  if (error !== undefined) throw new Error(`cannot run flatc (${error.message}). Install it with: npm run bootstrap -- --flatc`)
  if (status !== 0) throw new Error(`flatc rejects the schemas:\n${stderr.trim()}`)
  return new Reflected(new ByteBuffer(readFileSync(join(output.path, 'all.bfbs'))), 0)
}

/** @param {Reflected} field @param {Reflected} owner @param {Reflected[]} objects @param {Reflected[]} enums */
function readField(field, owner, objects, enums) {
  const where = `${owner.name}.${field.name}`
  const reflected = field.table(1)
  const isVector = baseTypes[reflected.number(0, 'Int8')] === 'vector'
  const base = baseTypes[reflected.number(isVector ? 1 : 0, 'Int8')] ?? 'unknown'
  const named = (base === 'object' ? objects : enums)[reflected.number(2, 'Int32', -1)]
  const type = named?.name ?? base
  const kind = base === 'ubyte' && named !== undefined ? 'enum' : base
  const kinds = isStruct(owner) ? ['ulong', 'enum'] : ['ulong', 'string', 'object', ...(isVector ? ['ubyte'] : ['enum', 'bool', 'uint', 'double'])]
  if (!kinds.includes(kind)) throw unsupported(where, `the type ${isVector ? `[${type}]` : type}${isStruct(owner) ? ' in a struct' : ''}`)
  if (field.number(4, 'Int64') !== 0 || field.number(5, 'Float64') !== 0) throw unsupported(where, 'a default other than 0 or null')
  const attributes = field.attributes(9)
  if (!isStruct(owner) && attributes['id'] === undefined) throw unsupported(where, 'a field without an id')
  const nullable = !isVector && kind !== 'string' && kind !== 'object' && field.number(11, 'Int8') === 1
  const camel = field.name.replace(/_([a-z0-9])/g, (_, letter) => letter.toUpperCase())
  return { name: field.name, camel, type, isVector, nullable, id: field.number(2, 'Uint16'), offset: field.number(3, 'Uint16'), attributes }
}

/** @param {Reflected} object */
const isStruct = object => object.number(2, 'Int8') === 1

/** @param {Reflected} object @param {Reflected[]} objects @param {Reflected[]} enums */
const readObject = (object, objects, enums) => ({
  name: object.name,
  fields: object.tables(1).map(field => readField(field, object, objects, enums)).sort((left, right) => left.id - right.id),
  align: object.number(3, 'Int32'),
  bytes: object.number(4, 'Int32'),
  attributes: object.attributes(5),
})

/** `others` says from which number on a reader takes unknown ones for which name, in descending order. @param {Reflected} reflected */
function readEnum(reflected) {
  const { name } = reflected
  if (reflected.number(2, 'Int8') === 1) throw unsupported(name, 'a union. Use a table with the attribute `variant`')
  if (baseTypes[reflected.table(3).number(0, 'Int8')] !== 'ubyte') throw unsupported(name, 'an enum of another type than ubyte')
  const others = (reflected.attributes(4)['open']?.toString().split(';') ?? []).map(item => {
    const [, from, other] = /^(\d+) (\w+)$/.exec(item.trim()) ?? []
    if (other === undefined) throw new Error(`${name}: the attribute open needs a number and a name, but has "${item}"`)
    return { from: Number(from), name: other }
  }).sort((left, right) => right.from - left.from)
  return { name, values: reflected.tables(1).map(value => ({ name: value.name, number: value.number(1, 'Int64') })), others }
}

/** @param {Reflected} call */
function readRpc(call) {
  const kind = Number(call.attributes(3)['kind'])
  if (!(kind >= 16 && kind <= 126) && !(kind >= 256 && kind <= 65_535)) {
    throw new Error(`${call.name} has kind ${kind}: use a free kind from 256 to 65535 (16 to 126 are taken)`)
  }
  return { name: call.name, request: call.table(1).name, response: call.table(2).name, kind }
}

/** @template {{ name: string }} T @param {T[]} list */
const byName = list => new Map(list.map(item => [item.name, item]))

/** @param {string} folder  with the .fbs files */
export function parseSchemas(folder) {
  const root = compile(folder)
  const objects = root.tables(0)
  const enums = root.tables(1)
  /** flatc sorts by name. The generated code has the order of the files and their lines. @param {Reflected[]} list @param {number} fileId */
  const inSourceOrder = (list, fileId) => list.map(item => {
    const file = item.string(fileId).slice('//'.length)
    return { item, file, at: readFileSync(join(folder, file), 'utf8').search(new RegExp(`^\\w+ ${item.name}\\b`, 'm')) }
  }).sort((left, right) => (left.file === right.file ? left.at - right.at : left.file < right.file ? -1 : 1)).map(({ item }) => item)
  const ordered = inSourceOrder(objects, 7)
  const rpcs = inSourceOrder(root.tables(5), 4).flatMap(service => service.tables(1).map(readRpc))
  const twice = rpcs.filter(rpc => rpcs.some(other => other !== rpc && other.kind === rpc.kind))
  if (twice.length > 0) throw new Error(`each rpc needs a kind of its own: ${twice.map(rpc => `${rpc.name} has ${rpc.kind}`).join(', ')}`)
  return {
    enums: byName(inSourceOrder(enums, 6).map(readEnum)),
    structs: byName(ordered.filter(isStruct).map(object => readObject(object, objects, enums))),
    tables: byName(ordered.filter(object => !isStruct(object)).map(object => readObject(object, objects, enums))),
    rpcs,
  }
}
