import t from 'tap'
import { ConfigValues } from '../../src/config/load.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { describeChanges } from '../../src/config/setting-changes.js'
import { storeSchema } from '../../src/config/store-schema.js'

t.test('the event history gets the value of no setting that holds text', async t => {
  const secret = 's3://key:hunter2@bucket'
  for (const schema of [storeSchema, pdSchema]) {
    const before = new ConfigValues(schema, new Map(), [], [])
    const texts = schema.fields.filter(
      ({ kind, default: value }) => kind !== 'choice' && /string|object/.test(typeof value),
    )
    const valueOf = ({ default: value }: (typeof texts)[number]) =>
      typeof value === 'string' ? secret : Array.isArray(value) ? [secret] : { name: secret }
    const after = before.withAll(Object.fromEntries(texts.map(field => [field.key, valueOf(field)])))
    t.ok(texts.length > 10)
    t.same(
      describeChanges(before, after),
      texts.map(({ key }) => `a new value of ${key}`),
    )
    t.same(describeChanges(before, before.withAll({ 'log.level': 'warn' })), ['log.level = "warn" (was "info")'])
  }
})
