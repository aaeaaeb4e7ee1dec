import { readFileSync, writeFileSync } from 'node:fs'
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

/** PD has many of a store's keys, some without `server.`. Their rows refer to the store's description if it is the same. */
function description(schema: Schema, { key, doc }: Field): string {
  const twin = storeSchema.fields.find(field => field.doc === doc && [key, `server.${key}`].includes(field.key))
  if (schema !== pdSchema || twin === undefined) return doc.replace(/[|~]/g, '\\$&')
  return `[As for a store](#store-${twin.key.split('.')[0]}).`
}

/** One table per TOML table, in the order of the schema. */
function section(title: string, schema: Schema): string[] {
  const tableOf = ({ key }: Field): string => (key.includes('.') ? code(`[${key.split('.')[0]}]`) : 'top-level keys')
  const row = (field: Field): string =>
    `| ${[
      code(field.key),
      code(field.flag === undefined ? '' : `--${field.flag}`),
      code(valueText(field, field.default)),
      rangeText(field),
      reloadText(schema, field),
      description(schema, field),
    ].join(' | ')} |`
  return [
    `## ${title}`,
    '',
    ...[...new Set(schema.fields.map(tableOf))].flatMap(table => [
      `### ${title}: ${table}`,
      '',
      '| key | flag | default | range | reloadable | description |',
      '|---|---|---|---|---|---|',
      ...schema.fields.filter(field => tableOf(field) === table).map(row),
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
