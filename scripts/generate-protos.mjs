#!/usr/bin/env node
// src/kvproto/protos/*.proto → src/kvproto/generated/: a type for each message, the definitions that the codec works by, and
// the field numbers that the fast path reads and writes.
//   node scripts/generate-protos.mjs            writes them
//   node scripts/generate-protos.mjs --check    fails when they are not what the texts give
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import protobuf from 'protobufjs'

const home = join(dirname(fileURLToPath(import.meta.url)), '..', 'src', 'kvproto')
const target = join(home, 'generated')

const root = new protobuf.Root()
for (const name of readdirSync(join(home, 'protos')).sort()) protobuf.parse(readFileSync(join(home, 'protos', name), 'utf8'), root)
root.resolveAll()

const scalars = {
  bool: 'boolean', string: 'string', bytes: 'Uint8Array', int32: 'number', uint32: 'number', int64: 'bigint', uint64: 'bigint',
  double: 'number', float: 'number', sint32: 'number', fixed32: 'number', sfixed32: 'number',
  sint64: 'bigint', fixed64: 'bigint', sfixed64: 'bigint',
}

const withNested = item => [item, ...item instanceof protobuf.Type ? item.nestedArray.flatMap(withNested) : []]
/** A nested type is named `Outer_Inner`. */
const flatNameOf = item => item.parent instanceof protobuf.Type ? `${flatNameOf(item.parent)}_${item.name}` : item.name
const kindOf = ({ requestStream, responseStream }) =>
  requestStream ? responseStream ? 'bidiStream' : 'clientStream' : responseStream ? 'serverStream' : 'unary'

const packages = []
const visit = (namespace, path) => {
  const own = namespace.nestedArray.filter(item => !(item instanceof protobuf.Namespace) || item instanceof protobuf.Type || item instanceof protobuf.Service)
  if (own.length > 0) packages.push({ name: path.join('.'), file: path[0], items: own.flatMap(withNested) })
  for (const item of namespace.nestedArray) if (item.constructor === protobuf.Namespace) visit(item, [...path, item.name])
}
visit(root, [])
const packageOf = item => packages.find(one => one.items.includes(item))

function emitPackage(one) {
  const imports = new Set()
  const nameOf = item => {
    const from = packageOf(item)
    if (from === one) return flatNameOf(item)
    imports.add(from.file)
    return `${from.file}.${flatNameOf(item)}`
  }
  const typeOf = field => {
    const single = scalars[field.type] ?? (field.resolvedType instanceof protobuf.Enum ? 'number' : nameOf(field.resolvedType))
    if (field.map) return `Readonly<Record<string, ${single}>>`
    if (field.repeated) return `readonly ${single}[]`
    return field.resolvedType instanceof protobuf.Type ? `${single} | undefined` : single
  }
  const blocks = one.items.map(item => {
    if (item instanceof protobuf.Enum) {
      return `export const ${flatNameOf(item)} = { ${Object.entries(item.values).map(([name, value]) => `${name}: ${value}`).join(', ')} } as const`
    }
    if (item instanceof protobuf.Service) {
      const calls = item.methodsArray.map(method => `  ${method.name}: { readonly request: ${nameOf(method.resolvedRequestType)}; `
        + `readonly response: ${nameOf(method.resolvedResponseType)}; readonly kind: '${kindOf(method)}' }`)
      return `export interface ${item.name}Service {\n${calls.join('\n')}\n}`
    }
    const choices = item.oneofsArray.map(choice => `  readonly ${choice.name}: ${choice.oneof.map(name => `'${name}'`).join(' | ')} | undefined`)
    return `export interface ${flatNameOf(item)} {\n${[...choices, ...item.fieldsArray.map(field => `  readonly ${field.name}: ${typeOf(field)}`)].join('\n')}\n}`
  })
  const lines = [...imports].sort().map(file => `import type * as ${file} from './${file}.js'`)
  return `${[`// Written by scripts/generate-protos.mjs.`, ...lines].join('\n')}\n\n${blocks.join('\n\n')}\n`
}

const files = new Map(packages.map(one => [`${one.file}.ts`, emitPackage(one)]))
const services = packages.flatMap(one => one.items.filter(item => item instanceof protobuf.Service).map(item => ({ ...one, item })))
files.set('services.ts', ['// Written by scripts/generate-protos.mjs: every service, by its full name.',
  ...new Set(services.map(({ file }) => `import type * as ${file} from './${file}.js'`)), '', 'export interface Services {',
  ...services.map(({ name, file, item }) => `  '${name}.${item.name}': ${file}.${item.name}Service`), '}', ''].join('\n'))
/** A line for each message: what changes is seen. */
const lined = ({ nested }, depth = 1) => Object.entries(nested).map(([name, item]) => {
  const isPackage = Object.keys(item).join() === 'nested'
  return `${' '.repeat(depth)}${JSON.stringify(name)}: ${isPackage ? `{ "nested": {\n${lined(item, depth + 1)}\n${' '.repeat(depth)}} }` : JSON.stringify(item)}`
}).join(',\n')
files.set('definitions.ts', `// Written by scripts/generate-protos.mjs.\nexport const definitions: object = { "nested": {\n${lined(root.toJSON())}\n} }\n`)

const tsoMessages = ['RequestHeader', 'ResponseHeader', 'Timestamp', 'TsoRequest', 'TsoResponse'].map(name => root.lookupType(`pdpb.${name}`))
const numbered = [...packages.filter(one => ['kvrpcpb', 'metapb', 'tikvpb'].includes(one.name)).flatMap(one => one.items), ...tsoMessages]
  .filter(item => item instanceof protobuf.Type && item.fieldsArray.length > 0)
  .map(type => `export const ${flatNameOf(type)} = { ${type.fieldsArray.map(({ name, id }) => `${name}: ${id}`).join(', ')} } as const\n`)
files.set('field-numbers.ts', `// Written by scripts/generate-protos.mjs: the field numbers of kvrpcpb, metapb, tikvpb and pdpb's Tso stream.\n${numbered.join('')}`)

if (process.argv.includes('--check')) {
  const wrong = [...files].filter(([name, text]) => !existsSync(join(target, name)) || readFileSync(join(target, name), 'utf8') !== text)
  const extra = readdirSync(target).filter(name => !files.has(name))
  if (wrong.length + extra.length > 0) {
    console.error(`src/kvproto/generated is not what protos/ gives: ${[...wrong.map(([name]) => name), ...extra].join(', ')}. `
      + 'Run: node scripts/generate-protos.mjs')
    process.exit(1)
  }
  console.log(`protos: ${files.size} generated files are up to date`)
} else {
  rmSync(target, { recursive: true, force: true })
  mkdirSync(target, { recursive: true })
  for (const [name, text] of files) writeFileSync(join(target, name), text)
  console.log(`protos: wrote ${files.size} files to src/kvproto/generated`)
}
