/** The columns of the table of requests, checked against the schemas and against each other. */
import { readdirSync, readFileSync } from 'node:fs'
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedKeys } from '../../src/common/encoding/packed-keys.js'
import { firstKeyOf } from '../../src/metrics/first-key.js'
import { rpcCodecs } from '../../src/wire/generated/codec.js'
import { FieldKind, type FieldLayout } from '../../src/wire/layout.js'
import { keyFieldsOf, keyTest } from '../../src/wire/request-keys.js'
import { requestRows, type NamedRow } from '../../src/wire/requests.js'
import { small } from '../../src/wire/response-sizes.js'
import { requests } from './samples.js'

const namesOf = (isWanted: (row: NamedRow) => boolean): string[] => requestRows.filter(isWanted).map(({ name }) => name)
const fieldsOf = ({ name }: NamedRow): readonly FieldLayout[] => rpcCodecs[name].requestLayout.fields

const hasBytes = ({ kind, table }: FieldLayout): boolean =>
  kind === FieldKind.Bytes || table?.().fields.some(hasBytes) === true

t.test('`keys` accounts for every field of the schema that holds bytes, and names no field that it lacks', async t => {
  const [unlisted, unknown]: [string[], string[]] = [[], []]
  for (const row of requestRows) {
    for (const field of fieldsOf(row)) {
      if (hasBytes(field) && !(field.path in row.keys) && field.path !== 'value' && field.path !== 'expected')
        unlisted.push(`${row.name}.${field.path}`)
    }
    for (const field of Object.keys(row.keys))
      if (!fieldsOf(row).some(({ path }) => path === field)) unknown.push(`${row.name}.${field}`)
  }
  t.same(unlisted, [])
  t.same(unknown, [])
})

t.test('a range has both of its bounds', async t => {
  const isHalf = ({ name }: NamedRow): boolean =>
    keyFieldsOf(name, 'start').length !== keyFieldsOf(name, 'end').length ||
    keyFieldsOf(name, 'engineStart').length !== keyFieldsOf(name, 'engineEnd').length
  t.same(namesOf(isHalf), [])
})

t.test('the keys of every sample request can be read by its row', async t => {
  const uses = ['data', 'lock', 'bulk', 'start', 'end', 'engineKey', 'engineStart', 'engineEnd', 'etcd'] as const
  for (const { name } of requestRows) {
    const found: unknown[] = []
    const visit = keyTest(name, uses, key => found.push(key) < 0)
    if (visit === undefined) continue
    for (const request of requests[name]) visit(request)
    t.ok(found.length > 0 && found.every(key => key instanceof Uint8Array), name)
  }
})

t.test('the slow log shows the first key of a request as an API v2 key', async t => {
  const key = Uint8Array.of(0x72, 0, 0, 0, 1)
  const other = Uint8Array.of(0x72, 0, 0, 0, 2)
  const cases = {
    RawGet: { key },
    RawBatchGet: { keys: PackedKeys.of([key, other]) },
    RawBatchPut: { pairs: [{ key }, { key: other }] },
    RawScan: { start: key, end: other },
    KvPrewrite: { mutations: [{ key }], primary: other },
    KvCheckTxnStatus: { primary: key },
    KvScan: { start: encodeBytes(key), end: emptyBytes },
    RawExport: { start: encodeBytes(key), end: emptyBytes },
  }
  for (const [name, request] of Object.entries(cases))
    t.same([...firstKeyOf(name as keyof typeof cases, request as never)], [...key], name)
  t.equal(firstKeyOf('KvResolveLock', { keys: [] } as never).length, 0)
})

t.test('a response with rows, values or routes is not `small`', async t => {
  const folder = new URL('../../../schemas/', import.meta.url)
  const text = readdirSync(folder)
    .map(file => readFileSync(new URL(file, folder), 'utf8'))
    .join('\n')
  const isLarge = ({ name }: NamedRow): boolean => {
    const [, body] = new RegExp(`^table ${rpcCodecs[name].responseLayout.name}\\b[^{]*\\{([^}]*)\\}`, 'm').exec(text)!
    return /block: "(rows|values|pairs|routes|regions)"|^ *(value|previous):\[ubyte\]/m.test(body!)
  }
  t.ok(namesOf(isLarge).length > 10)
  t.same(
    namesOf(row => isLarge(row) && row.response === small),
    [],
  )
})

t.test('a traced request has a context, and is served by a store', async t => {
  const isTraced = ({ work }: NamedRow): boolean => work === 'data' || work === 'command'
  const hasContext = (row: NamedRow): boolean => fieldsOf(row).some(({ path }) => path === 'context')
  t.same(
    namesOf(row => isTraced(row) && !(hasContext(row) && row.server.includes('store'))),
    [],
  )
})

t.test('a request that not anybody may send needs the role admin', async t => {
  t.same(
    namesOf(({ from, role }) => from !== 'anybody' && role !== 'admin'),
    [],
  )
})

t.test('a read-only client writes only to resolve locks, to get timestamps and to hold GC', async t => {
  t.same(namesOf(({ role, writes }) => role === 'read-only' && writes).sort(), [
    'KvCheckSecondaryLocks',
    'KvCheckTxnStatus',
    'KvCleanup',
    'KvPessimisticRollback',
    'KvResolveLock',
    'SetGcBarrier',
    'Tso',
  ])
  t.same(
    namesOf(({ role, work, writes }) => (role === 'read-write' || work === 'command' || work === 'change') && !writes),
    [],
  )
})
