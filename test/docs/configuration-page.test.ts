import { readFileSync, writeFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import t from 'tap'
import type { Field, Schema, Value } from '../../src/config/fields.js'
import { written } from '../../src/config/load.js'
import { nodeFields, nodeSchema } from '../../src/config/node-schema.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { runtimeFields } from '../../src/config/runtime-keys.js'
import { storeSchema } from '../../src/config/store-schema.js'

const pagePath = new URL('../../../docs/reference/configuration.md', import.meta.url)
const rewriteCommand = 'npm test -- docs/configuration-page --rewrite'
const marker = `<!-- Generated from here on, from src/config: ${rewriteCommand} -->`

const code = (text: string): string => (text === '' ? '' : `\`${text}\``)

function valueText(field: Field, value: Value): string {
  const shown = written(field, value)
  if (Array.isArray(shown)) return shown.join(',')
  return typeof shown === 'object'
    ? Object.entries(shown)
        .map(pair => pair.join('='))
        .join(',')
    : String(shown)
}

function rangeText(field: Field): string {
  const { kind, choices, min, max, mayBeZero } = field
  if (choices !== undefined) return choices.join(', ')
  if (min === undefined) return { boolean: 'true, false', text: 'string' }[kind as string] ?? kind
  return `${mayBeZero ? '0, or ' : ''}${valueText(field, min)} ${max === undefined ? 'or more' : `to ${valueText(field, max)}`}`
}

function reloadText(schema: Schema, { key, isLive }: Field): string {
  const isOnline = schema === pdSchema ? runtimeFields.some(field => field.key === key) : isLive === true
  return [...(isOnline ? ['online'] : []), ...(isLive ? ['SIGHUP'] : [])].join(', ')
}

const cellsOf = (schema: Schema, field: Field): string[] => [
  code(field.flag === undefined ? '' : `--${field.flag}`),
  code(valueText(field, field.default)),
  rangeText(field),
  reloadText(schema, field),
]

/** PD has many of a store's keys, some without `server.`. @returns the store's key, if its description is the same */
const twinOf = (schema: Schema, { key, doc }: Field): Field | undefined =>
  schema === pdSchema
    ? storeSchema.fields.find(field => field.doc === doc && [key, `server.${key}`].includes(field.key))
    : undefined

const storeLink = ({ key }: Field): string => `[As for a store](#store-${key.split('.')[0]})`

/** A key whose row would only repeat the store's is named below the table. */
function table(schema: Schema, fields: readonly Field[]): string[] {
  const repeats = fields.filter(field => {
    const twin = twinOf(schema, field)
    return twin !== undefined && isDeepStrictEqual(cellsOf(schema, field), cellsOf(storeSchema, twin))
  })
  const row = (field: Field): string => {
    const twin = twinOf(schema, field)
    const description = twin === undefined ? field.doc.replace(/[|~]/g, '\\$&') : `${storeLink(twin)}.`
    return `| ${[code(field.key), ...cellsOf(schema, field), description].join(' | ')} |`
  }
  const lines = [
    '| key | flag | default | range | reloadable | description |',
    '|---|---|---|---|---|---|',
    ...fields.filter(field => !repeats.includes(field)).map(row),
  ]
  const [first] = repeats
  if (first === undefined) return lines
  return [...lines, '', `${storeLink(twinOf(schema, first)!)}: ${repeats.map(({ key }) => code(key)).join(', ')}.`]
}

/** One table per TOML table, in the order of the schema. */
function section(title: string, schema: Schema): string[] {
  const tableOf = ({ key }: Field): string => (key.includes('.') ? code(`[${key.split('.')[0]}]`) : 'top-level keys')
  return [
    `## ${title}`,
    '',
    ...[...Map.groupBy(schema.fields, tableOf)].flatMap(([name, fields]) => [
      `### ${title}: ${name}`,
      '',
      ...table(schema, fields),
      '',
    ]),
  ]
}

const regenerated = (page: string): string =>
  [
    page.split(marker)[0] + marker,
    '',
    ...section('Node', { ...nodeSchema, fields: nodeFields }),
    ...section('Store', storeSchema),
    ...section('PD', pdSchema),
  ].join('\n')

if (process.argv.includes('--rewrite')) writeFileSync(pagePath, regenerated(readFileSync(pagePath, 'utf8')))

t.test('docs/reference/configuration.md matches the schemas', async t => {
  const page = readFileSync(pagePath, 'utf8')
  t.ok(page === regenerated(page), `if it is stale, run: ${rewriteCommand}`)
})
