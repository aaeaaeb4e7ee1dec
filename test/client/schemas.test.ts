/** What is written through a codec reads back the same, with the real Zod and Valibot. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { runInNewContext } from 'node:vm'
import t from 'tap'
import * as v from 'valibot'
import { z } from 'zod'
import { decoderOf, encodeValue } from '../../src/client/typed/typed-values.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { codecs, KarstError, txnKeys, type StandardSchema, type ValueCodec } from '../../src/index.js'
import { fc } from '../fast-check.js'
import { rounds } from '../long.js'

const input = { store: 'input' } as const

/** The steps that every write and read of a typed key takes. */
function storeOf(codec: ValueCodec<unknown, never>) {
  const key = txnKeys('item').withValues(codec).key()
  return { write: (value: unknown) => encodeValue(key, value)!.bytes, read: decoderOf(key)! }
}

class Point {
  x = 1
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
  ...[new Point(), Object.assign(new Secret(), { id: 1 }), { method: () => 1 }, [1, undefined], Object(1) as object],
  runInNewContext('new Map([[1, 2]])'),
]

t.test('JSON refuses what would lose its contents, at any depth, and keeps the bytes of the rest', async t => {
  const { write } = storeOf(codecs.json())
  for (const value of lossy)
    for (const outer of [value, { a: [{ value }] }]) t.throws(() => write(outer), { message: /JSON cannot hold/ })
  const convertible = Object.assign(new Point(), { toJSON: () => [1] })
  for (const value of [new Date(0), convertible, new URL('file:///a'), Buffer.from('a'), { a: undefined }, {}])
    t.equal(fromUtf8(write(value)), JSON.stringify(value))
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
    toJSON(): object {
      return { cents: this.cents, currency: this.#currency }
    }
  }
  const stored = z.object({ cents: z.number() }).transform(({ cents }) => new Price(cents))
  const { write } = storeOf(codecs.json(z.union([z.instanceof(Price), stored])))
  t.equal(fromUtf8(write(new Price(5))), '{"cents":5,"currency":"EUR"}')
  t.throws(() => write(new Price(5, 'USD')), { message: /it would read back as another value/ })
})

t.test('a schema that reads the clock runs with the real Date, and a default from it is stored', async t => {
  const clocks = new Set<unknown>()
  const schema = z.object({ at: z.number().default(() => Date.now()) }).refine(() => clocks.add(Date))
  t.match(fromUtf8(storeOf(codecs.json(schema)).write({})), /^\{"at":\d+\}$/)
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
    const of = (schema: StandardSchema) => storeOf(codecs.json(schema))
    const { write, read } = of(schemas.generated)
    const bytes = write({})
    t.strictSame(read(bytes), read(bytes))
    t.equal(fromUtf8(of(schemas.stripping).write(withPassword)), '{"users":[{"name":"ada"}]}')
    t.throws(() => of(schemas.scaling).write({ price: 500 }), { message: /price: it would read back as another value/ })
    t.throws(() => of(schemas.retyping).write({ name: 'a' }), { message: /name: the schema would reject its stored/ })
    t.throws(() => of(schemas.any).write({ at: new Date(0) }), { code: 'InvalidValue', issues: [{ path: ['at'] }] })
    const dated = of(schemas.dated)
    t.strictSame(dated.read(dated.write({ at: new Date(5) })), { at: new Date(5) })
  })

  t.test(`${library}: store: 'input' stores the value as it was given, and the default reads it`, async t => {
    const cases: [StandardSchema, object, object][] = [
      [schemas.stripping, withPassword, { users: [{ name: 'ada' }] }],
      [schemas.scaling, { price: 5 }, { price: 500 }],
      [schemas.harmless, { name: ' a ' }, { name: 'a', price: 0 }],
      [schemas.dated, { at: new Date(0) }, { at: new Date(0) }],
      [schemas.retyping, { name: 'a' }, { name: 1 }],
    ]
    for (const [schema, value, expected] of cases) {
      const bytes = storeOf(codecs.json(schema, input)).write(value)
      t.equal(fromUtf8(bytes), JSON.stringify(value))
      for (const options of [input, undefined])
        t.strictSame(storeOf(codecs.json(schema, options)).read(bytes), expected)
    }
  })
}

t.test('bad options and asynchronous schemas are refused', async t => {
  for (const options of [{ store: 'outputs' }, { stores: 'output' }, 'output', true, null])
    t.throws(() => codecs.json(z.string(), options as never), { code: 'InvalidArgument' })
  t.throws(() => codecs.json(undefined as never, input), { code: 'InvalidArgument' })
  const slow = z.string().refine(() => Promise.resolve(false))
  t.throws(() => storeOf(codecs.json(slow)).write('a'), { message: /needs a synchronous schema/ })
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
async function checkRoundTrips(
  codec: ValueCodec<unknown, never>,
  withDate: boolean,
  expected: (value: unknown) => unknown,
): Promise<number> {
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
  await fc.assert(property, { numRuns: rounds(200, 2_000) })
  return accepted
}

t.test('each drawn value is refused, or reads back the same every time', async t => {
  const { text, integer, bigInteger } = codecs
  // Without a schema, JSON stores a Date as its text.
  for (const codec of [text, integer, bigInteger, codecs.json()])
    t.ok((await checkRoundTrips(codec, false, value => value)) > 0)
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
    const recording = codecs.validated(codec as ValueCodec<unknown>, { '~standard': { version: 1, validate } })
    t.equal((await checkRoundTrips(recording, true, value => outputs.get(value))) > 0, name !== 'retyping', name)
  }
})
