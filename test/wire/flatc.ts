/** Encodes and decodes tables with the `flatbuffers` package, through the code that flatc generates from schemas/. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { build } from 'esbuild'
import { Builder, ByteBuffer } from 'flatbuffers'
import { parseSchemas } from '#scripts/schemas/parse.mjs'

export interface Field {
  readonly camel: string
  readonly type: string
  readonly isVector: boolean
  readonly nullable: boolean
  readonly attributes: Readonly<Record<string, string | true>>
}

export interface Table {
  readonly name: string
  readonly fields: readonly Field[]
  readonly attributes?: Readonly<Record<string, string | true>>
}

interface Schema {
  readonly enums: ReadonlyMap<string, { readonly values: readonly { readonly name: string }[] }>
  readonly structs: ReadonlyMap<string, Table & { readonly bytes: number }>
  readonly tables: ReadonlyMap<string, Table>
  readonly rpcs: readonly { readonly name: string; readonly request: string; readonly response: string }[]
}

/** A table as FlatBuffers has it: a ulong is a bigint, an enum is its name, and an absent field is null. */
export type Fields = Readonly<Record<string, unknown>>

const root = fileURLToPath(new URL('../../..', import.meta.url))
const paths = readdirSync(join(root, 'schemas'))
  .filter(name => name.endsWith('.fbs'))
  .map(name => join(root, 'schemas', name))

/** Supplies the names and types to visit. Field ids, offsets, sizes and enum numbers come from flatc alone. */
export const schema: Schema = parseSchemas(join(root, 'schemas'))

async function generate(): Promise<Readonly<Record<string, Fields>>> {
  const folder = mkdtempSync(join(tmpdir(), 'karst-flatc-'))
  try {
    execFileSync('flatc', ['--ts', '-o', folder, ...paths])
    const contents = readdirSync(join(folder, 'karst'))
      .map(name => `export * from './karst/${name}'`)
      .join('\n')
    const outfile = join(folder, 'all.mjs')
    await build({
      stdin: { contents, resolveDir: folder },
      nodePaths: [join(root, 'node_modules')],
      bundle: true,
      format: 'esm',
      outfile,
    })
    return (await import(pathToFileURL(outfile).href)) as Record<string, Fields>
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/** flatc's classes and enums, by their names in the schemas. */
export const generated = await generate()

export const capitalized = (name: string): string => name[0]!.toUpperCase() + name.slice(1)

/** flatc appends an underscore to a name that is a keyword. */
function call(target: unknown, name: string, ...args: readonly unknown[]): unknown {
  const methods = target as Record<string, ((...args: readonly unknown[]) => unknown) | undefined>
  const method = methods[name] ?? methods[`${name}_`]
  if (method === undefined) throw new Error(`flatc generated no method ${name}`)
  return method.apply(target, [...args])
}

const scalarOf = (type: string, value: unknown): unknown =>
  schema.enums.has(type) ? generated[type]![value as string] : value

function buildValue(builder: Builder, type: string, value: unknown): unknown {
  if (type === 'string') return builder.createString(value as string)
  if (schema.tables.has(type)) return buildTable(builder, schema.tables.get(type)!, value as Fields)
  const members = schema.structs.get(type)?.fields.map(field => scalarOf(field.type, (value as Fields)[field.camel]))
  return members === undefined ? scalarOf(type, value) : call(generated[type], `create${type}`, builder, ...members)
}

function buildVector(builder: Builder, owner: unknown, { camel, type }: Field, items: readonly unknown[]): unknown {
  if (!schema.structs.has(type)) {
    return call(
      owner,
      `create${capitalized(camel)}Vector`,
      builder,
      items.map(item => buildValue(builder, type, item)),
    )
  }
  call(owner, `start${capitalized(camel)}Vector`, builder, items.length)
  for (const item of items.toReversed()) buildValue(builder, type, item)
  return builder.endVector()
}

function buildTable(builder: Builder, { name, fields }: Table, value: Fields): unknown {
  const owner = generated[name]
  const present = fields.filter(({ camel }) => value[camel] !== null)
  // Children are built before their table. A struct is built in place.
  const children = present.map(field => {
    if (field.isVector) return buildVector(builder, owner, field, value[field.camel] as unknown[])
    return schema.structs.has(field.type) ? undefined : buildValue(builder, field.type, value[field.camel])
  })
  call(owner, `start${name}`, builder)
  present.forEach(({ camel, type, nullable }, at) => {
    // The code of flatc 2.0.8 omits a zero even from a field whose default is null, where zero is a value.
    builder.forceDefaults(nullable)
    call(owner, `add${capitalized(camel)}`, builder, children[at] ?? buildValue(builder, type, value[camel]))
  })
  return call(owner, `end${name}`, builder)
}

/** Omits each scalar that has its default value, as FlatBuffers does. */
export function encodeWithFlatc(table: Table, value: Fields): Uint8Array {
  const builder = new Builder()
  builder.finish(buildTable(builder, table, value) as number)
  return builder.asUint8Array().slice()
}

function readValue(type: string, value: unknown): unknown {
  if (value === null) return null
  if (schema.enums.has(type)) return generated[type]![value as number]
  const table = schema.tables.get(type) ?? schema.structs.get(type)
  return table === undefined ? value : readTable(table, value)
}

function readVector(accessor: unknown, { camel, type }: Field): unknown {
  // Only for bytes do the accessors tell an absent vector from an empty one.
  if (type === 'ubyte' && call(accessor, `${camel}Array`) === null) return null
  const length = call(accessor, `${camel}Length`) as number
  return Array.from({ length }, (_, at) => readValue(type, call(accessor, camel, at)))
}

const readTable = ({ fields }: Table, accessor: unknown): Fields =>
  Object.fromEntries(
    fields.map(field => [
      field.camel,
      field.isVector ? readVector(accessor, field) : readValue(field.type, call(accessor, field.camel)),
    ]),
  )

export const decodeWithFlatc = (table: Table, bytes: Uint8Array): Fields =>
  readTable(table, call(generated[table.name], `getRootAs${table.name}`, new ByteBuffer(bytes)))
