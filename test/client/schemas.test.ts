/** What is written through a codec reads back the same, with the real Zod and Valibot. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { createRequire } from 'node:module'
import { runInNewContext } from 'node:vm'
import { transformSync } from 'esbuild'
import t from 'tap'
import type * as TypeScript from 'typescript'
import * as v from 'valibot'
import { z } from 'zod'
import { isPlainObject } from '../../src/client/values/instances.js'
import { decoderOf, encodeValue } from '../../src/client/values/typed-values.js'
import { Warnings } from '../../src/client/warnings.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { codecs, KarstError, txnKeys } from '../../src/index.js'
import type { StandardSchema, ValueCodec } from '../../src/index.js'
import { fc } from '../fast-check.js'
import { rounds } from '../long.js'

const output = { store: 'output' } as const

/** The steps that every write and read of a typed key takes. */
function storeOf(codec: ValueCodec<unknown, never>) {
  const key = txnKeys('item').withValues(codec).key()
  const texts: string[] = []
  const warnings = new Warnings((_, text) => texts.push(text))
  return {
    write: (value: unknown) => encodeValue(key, value, warnings)!.bytes,
    read: decoderOf(key, warnings)!,
    warnings: () => new Promise<string[]>(resolve => setImmediate(resolve, texts)),
  }
}

class Secret {
  readonly #text = 'hidden'
  get text(): string {
    return this.#text
  }
}
const lossy: unknown[] = [
  ...[new ArrayBuffer(2), new DataView(new ArrayBuffer(2)), Uint8Array.of(1), new Blob(['a']), /a/, new WeakMap()],
  ...[new Error('a'), Object.assign(new Error('a'), { code: 1 }), new URLSearchParams('a=1'), [1].values()],
  ...[new Secret(), new Date(NaN), [() => 1], Symbol('a'), Object.assign([1], { total: 2 })],
  runInNewContext('new Map([[1, 2]])'),
]

t.test('JSON refuses what would lose its contents, at any depth, and keeps the bytes of the rest', async t => {
  const { write } = storeOf(codecs.json())
  for (const value of lossy)
    for (const outer of [value, { a: [{ value }] }]) t.throws(() => write(outer), { message: /JSON cannot hold/ })
  class Point {
    x = 1
  }
  for (const value of [new Date(0), new Point(), new URL('file:///a'), Buffer.from('a'), { a: undefined }, {}])
    t.equal(fromUtf8(write(value)), JSON.stringify(value))
})

t.test('JSON writes what loses no data, and warns once of a getter that it leaves out', async t => {
  class Settings {
    describe(): string {
      return 'settings'
    }
  }
  class Account extends Secret {
    id = 1
  }
  const { write, warnings } = storeOf(codecs.json())
  for (const value of [{ a: 1, method: () => 1 }, [1, undefined], new Settings(), /a/.exec('a')]) {
    t.doesNotThrow(() => assert.equal(fromUtf8(write(value)), JSON.stringify(value)))
    t.throws(() => storeOf(codecs.json(z.unknown(), output)).write(value), { code: 'InvalidValue' })
  }
  t.strictSame(await warnings(), [])
  for (let round = 0; round < 2; round++) t.equal(fromUtf8(write([new Account()])), '[{"id":1}]')
  t.match(await warnings(), { length: 1, 0: /getter "text"/ })
})

/** An instance of a class with this body, after each compiler that can move private fields into WeakMaps. */
function compiled(body: string): unknown[] {
  const source = `class Item { ${body} }; globalThis.item = new Item()`
  const { transpileModule, ScriptTarget } = createRequire(import.meta.url)('typescript') as typeof TypeScript
  const fromTsc = transpileModule(source, { compilerOptions: { target: ScriptTarget.ES2020 } }).outputText
  const minified = transformSync(fromTsc, { minify: true, format: 'iife' }).code
  return [source, fromTsc, minified, transformSync(source, { target: 'es2020' }).code].map((code): unknown =>
    runInNewContext(`${code}; item`),
  )
}

t.test('JSON refuses an instance with only private fields, also compiled ones, but not one without data', async t => {
  const { write } = storeOf(codecs.json())
  const byHand: unknown = runInNewContext(
    'const own = new WeakMap(); new (class { constructor() { own.set(this, 1) } read() { return own.get(this) } })()',
  )
  for (const item of [...compiled('#text = "a"; read() { return this.#text }'), byHand])
    t.throws(() => write({ item }), { message: /JSON cannot hold a class instance/ })
  const withoutData = `static #count = 0; static next() { return this.#count + 1 }
    #format() { return "" } get #label() { return "" } describe() { return this.#format() + this.#label }
    set(name, value) { Reflect.set(this, name, value) }`
  for (const item of compiled(withoutData)) t.doesNotThrow(() => assert.equal(fromUtf8(write(item)), '{}'))
})

t.test('an instance that the schema builds again must not have lost a private field', async t => {
  class Price {
    readonly #currency: string
    constructor(
      readonly cents: number,
      currency = 'EUR',
    ) {
      this.#currency = currency
    }
    get currency(): string {
      return this.#currency
    }
    get doubled(): Price {
      return new Price(2 * this.cents, this.#currency)
    }
  }
  const stored = z.object({ cents: z.number() }).transform(({ cents }) => new Price(cents))
  const { write } = storeOf(codecs.json(z.union([z.instanceof(Price), stored]), output))
  t.equal(fromUtf8(write(new Price(5))), '{"cents":5}')
  t.throws(() => write(new Price(5, 'USD')), { message: /currency: it would read back as another value/ })
})

t.test('a schema that reads the clock runs with the real Date, and a default from it is stored', async t => {
  const clocks = new Set<unknown>()
  const schema = z.object({ at: z.number().default(() => Date.now()) }).refine(() => clocks.add(Date))
  t.match(fromUtf8(storeOf(codecs.json(schema, output)).write({})), /^\{"at":\d+\}$/)
  t.ok(clocks.size === 1 && clocks.has(Date))
})

const cents = (price: number): number => price * 100
const libraries = {
  Zod: {
    generated: z.object({ id: z.string().default(() => randomUUID()) }),
    stripping: z.object({ users: z.array(z.object({ name: z.string() })) }),
    scaling: z.object({ price: z.number().transform(cents) }),
    harmless: z.object({ name: z.string().trim(), price: z.number().default(0) }),
    dated: z.object({ at: z.coerce.date() }),
    retyping: z.object({ name: z.string().transform(name => name.length) }),
    any: z.unknown(),
  },
  Valibot: {
    generated: v.object({ id: v.optional(v.string(), () => randomUUID()) }),
    stripping: v.object({ users: v.array(v.object({ name: v.string() })) }),
    scaling: v.object({ price: v.pipe(v.number(), v.transform(cents)) }),
    harmless: v.object({ name: v.pipe(v.string(), v.trim()), price: v.optional(v.number(), 0) }),
    dated: v.object({ at: v.pipe(v.union([v.string(), v.date()]), v.toDate()) }),
    retyping: v.object({
      name: v.pipe(
        v.string(),
        v.transform(name => name.length),
      ),
    }),
    any: v.unknown(),
  },
} satisfies Record<string, Record<string, StandardSchema>>
const withPassword = { users: [{ name: 'ada', password: 'hunter2' }] }

for (const [library, schemas] of Object.entries(libraries)) {
  t.test(`${library}: the output is stored, or refused if it would change`, async t => {
    const of = (schema: StandardSchema) => storeOf(codecs.json(schema, output))
    const { write, read } = of(schemas.generated)
    const bytes = write({})
    t.strictSame(read(bytes), read(bytes))
    t.equal(fromUtf8(of(schemas.stripping).write(withPassword)), '{"users":[{"name":"ada"}]}')
    t.throws(() => of(schemas.scaling).write({ price: 500 }), { message: /price: it would read back as another value/ })
    t.throws(() => of(schemas.retyping).write({ name: 'a' }), { message: /name: the schema would reject its stored/ })
    t.throws(() => of(schemas.any).write({ at: new Date(0) }), { code: 'InvalidValue', issues: [{ path: ['at'] }] })
    const dated = of(schemas.dated)
    t.strictSame(dated.read(dated.write({ at: new Date(5) })), { at: new Date(5) })
    t.strictSame(await dated.warnings(), [])
  })

  t.test(`${library}: without the option the input is stored, with one warning for each hazard`, async t => {
    const cases: [StandardSchema, object, RegExp[]][] = [
      [schemas.generated, {}, [/^the schema of item\(\) returns another value at each read/]],
      [schemas.stripping, withPassword, [/strips a field/]],
      [schemas.scaling, { price: 500 }, [/changes a value again/]],
      [schemas.harmless, { name: ' a ' }, []],
      [schemas.dated, { at: new Date(0) }, []],
      [schemas.retyping, { name: 'a' }, []],
    ]
    for (const [schema, value, expected] of cases) {
      const { write, read, warnings } = storeOf(codecs.json(schema))
      t.equal(fromUtf8(write(value)), JSON.stringify(value))
      read(write(value))
      t.match(await warnings(), expected)
    }
  })
}

t.test('a reader is warned of a default that the stored value lacks, also of one from the clock', async t => {
  for (const options of [undefined, output]) {
    let nowMs = 0
    const { read, warnings } = storeOf(codecs.json(z.object({ at: z.number().default(() => nowMs) }), options))
    read(utf8('{}'))
    t.strictSame(await warnings(), [])
    nowMs++
    read(utf8('{}'))
    t.match(await warnings(), [/another value at each read/])
  }
})

t.test('a codec that stores the output gets advice that applies to it', async t => {
  let nowMs = 0
  const stamping = z.object({}).transform(() => ({ at: nowMs }))
  const { write, read, warnings } = storeOf(codecs.json(stamping, output))
  const bytes = write({})
  for (nowMs = 1; nowMs < 3; nowMs++) {
    read(bytes)
    await warnings()
  }
  t.match(await warnings(), { length: 1, 0: /reads the clock/ })
})

t.test('only a sample of the writes runs the schema again, but each is checked for a stripped field', async t => {
  let runs = 0
  const { write, warnings } = storeOf(codecs.json(libraries.Zod.harmless.refine(() => ++runs > 0)))
  for (let round = 0; round < 100; round++) write({ name: ' a' })
  await warnings()
  runs = 0
  write({ name: ' a', password: 'b' })
  t.match(await warnings(), { length: 1, 0: /strips a field/ })
  t.equal(runs, 1)
})

t.test('bad options and asynchronous schemas are refused', async t => {
  for (const options of [{ store: 'outputs' }, { stores: 'output' }, 'output', true, null])
    t.throws(() => codecs.json(z.string(), options as never), { code: 'InvalidArgument' })
  t.throws(() => codecs.json(undefined as never, output), { code: 'InvalidArgument' })
  const slow = z.string().refine(() => Promise.resolve(false))
  t.throws(() => storeOf(codecs.json(slow, output)).write('a'), { message: /needs a synchronous schema/ })
})

/** Removes the differences that the manual allows: -0, undefined properties and a null prototype. */
function normal(value: unknown): unknown {
  if (Array.isArray(value)) return Array.from(value, normal)
  if (typeof value !== 'object' || value === null) return value === 0 ? 0 : value
  if (![null, Object.prototype].includes(Object.getPrototypeOf(value) as object)) return value
  return Object.fromEntries(
    Object.entries(value).flatMap(([name, field]) => (field === undefined ? [] : [[name, normal(field)]])),
  )
}

/** Without a schema, JSON stores undefined in an array as null. */
function withNulls(value: unknown): unknown {
  if (Array.isArray(value)) return value.map((item: unknown) => withNulls(item ?? null))
  if (!isPlainObject(value)) return value
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, withNulls(field)]))
}

const anything = (withDate: boolean) =>
  fc.oneof(
    fc.anything({
      withDate,
      withBigInt: true,
      withMap: true,
      withSet: true,
      withTypedArray: true,
      withNullPrototype: true,
      maxDepth: 2,
    }),
    fc.constantFrom(...lossy, '\ud800', '\ufeff', 2 ** 53, -0, 10n ** 100n),
    fc.oneof(fc.string({ unit: 'binary' }), fc.maxSafeInteger(), fc.bigInt()),
  )
const records = fc.record(
  {
    id: fc.string(),
    name: fc.string(),
    price: fc.oneof(fc.constant(0), fc.double()),
    at: fc.date(),
    users: fc.array(fc.record({ name: fc.string(), password: anything(true) }), { maxLength: 2 }),
  },
  { requiredKeys: [] },
)

/** @param expected  gives the value that reads must return @returns how many of the drawn values were accepted */
function checkRoundTrips(
  codec: ValueCodec<unknown, never>,
  withDate: boolean,
  expected: (value: unknown) => unknown,
): number {
  const { write, read } = storeOf(codec)
  let accepted = 0
  const property = fc.property(withDate ? fc.oneof(anything(true), records) : anything(false), value => {
    let bytes: Uint8Array
    try {
      bytes = write(value)
    } catch (error) {
      if (error instanceof KarstError) return
      throw error
    }
    accepted++
    const wanted = normal(expected(value))
    for (const found of [read(bytes), read(bytes), read(write(read(bytes)))]) assert.deepEqual(normal(found), wanted)
  })
  fc.assert(property, { numRuns: rounds(200, 2_000) })
  return accepted
}

t.test('each drawn value is refused, or reads back the same every time', async t => {
  const { text, integer, bigInteger } = codecs
  // Without a schema, JSON stores a Date as its text.
  for (const codec of [text, integer, bigInteger, codecs.json()]) t.ok(checkRoundTrips(codec, false, withNulls) > 0)
  const withSchemas: [string, ValueCodec<unknown, never>, StandardSchema][] = [
    ['text', text, z.string().toLowerCase()],
    ['integer', integer, z.number().transform(Math.abs)],
    ['bigInteger', bigInteger, v.bigint()],
  ]
  for (const [name, schema] of Object.values(libraries).flatMap(schemas => Object.entries(schemas)))
    withSchemas.push([name, codecs.json(), schema])
  for (const [name, codec, schema] of withSchemas) {
    // A generated default is known only from the schema's own result for the written value.
    const outputs = new Map<unknown, unknown>()
    const validate: StandardSchema['~standard']['validate'] = value => {
      const result = schema['~standard'].validate(value)
      if ('value' in result) outputs.set(value, result.value)
      return result
    }
    const recording = codecs.validated(codec as ValueCodec<unknown>, { '~standard': { version: 1, validate } }, output)
    t.equal(checkRoundTrips(recording, true, value => outputs.get(value)) > 0, name !== 'retyping', name)
  }
})
