import { writeFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import type { JsonSchema } from '@valibot/to-json-schema'
import t from 'tap'
import { apiLimits, capacities } from '../../src/api/limits.js'
import { codesByStatus, jsonSchemas, parametersOf } from '../../src/api/openapi.js'
import { routes, type Route } from '../../src/api/routes.js'
import { markdownTable, read, root } from './markdown.js'

const path = 'docs/reference/data-api.md'
const code = (text: unknown): string => `\`${String(text)}\``
const link = (name: string): string => `[${name}](#${name.toLowerCase()})`
const number = (value: number): string => value.toLocaleString('en')
const mib = (bytes: number): string => `${bytes >> 20} MiB`

function typeText(schema: JsonSchema): string {
  const choices = (schema.oneOf ?? schema.anyOf) as JsonSchema[] | undefined
  if (schema.$ref !== undefined) return link(schema.$ref.split('/').at(-1)!)
  if (choices !== undefined) return choices.map(typeText).join(' or ')
  if (schema.const !== undefined || schema.enum !== undefined)
    return (schema.enum ?? [schema.const]).map(code).join(', ')
  if (schema.type === 'array')
    return `list of ${schema.maxItems === undefined ? '' : `up to ${number(schema.maxItems)} `}${typeText(schema.items as JsonSchema)}`
  return String(schema.type ?? 'any')
}

const fieldRows = ({ properties = {}, required = [] }: JsonSchema, prefix = ''): string[][] =>
  Object.entries(properties as Record<string, JsonSchema>).flatMap(([name, field]) =>
    field.properties === undefined
      ? [
          [
            code(prefix + name) + (required.includes(name) ? '' : ', optional'),
            typeText(field),
            field.description ?? '',
          ],
        ]
      : fieldRows(field, `${name}.`),
  )

const schemas = jsonSchemas()

/** A check repeats the fields of its read, so its table has only the others. */
function fieldTable(name: string, schema: JsonSchema): string[] {
  const readName = name.replace(/Check$/, 'Read')
  const repeated = readName === name ? [] : fieldRows(schemas[readName]!)
  const own = fieldRows(schema).filter(row => !repeated.some(other => isDeepStrictEqual(row, other)))
  const table = markdownTable(['Field', 'Type', 'Meaning'], own)
  return repeated.length === 0 ? [table] : [`It has the fields of ${link(readName)}, and:`, table]
}

const schemaSection = ([name, schema]: [string, JsonSchema]): string[] => [
  `### ${name}`,
  ...(schema.description === undefined ? [] : [schema.description]),
  ...(schema.properties === undefined ? [`Type: ${typeText(schema)}.`] : fieldTable(name, schema)),
]

const all = Object.entries<Route>(routes)
const needs = {
  'read-only': 'read-only or read-write',
  'read-write': 'read-write',
  'any caller': 'any caller',
  nothing: 'anyone',
}
const sections = [
  '## Routes',
  markdownTable(
    ['Route', 'Access', 'Body', 'Response', 'Purpose'],
    all.map(([, route]) => [
      code(`${route.method} ${route.path}`),
      needs[route.needs],
      route.body === undefined ? '' : link(route.body),
      (route.response.includes('/') ? code : link)(route.response),
      route.summary,
    ]),
  ),
  markdownTable(
    ['Route', 'Optional parameter', 'In', 'Meaning'],
    all.flatMap(([name, route]) =>
      parametersOf(route).flatMap(one =>
        one.required ? [] : [[code(name), code(one.name), one.in, one.description ?? '']],
      ),
    ),
  ),
  '## Errors',
  `An error is an ${link('ErrorResponse')}. A 429 or 503 has \`Retry-After\`.\n` +
    'Only a 500 or 504 can leave the outcome of a write unknown.',
  markdownTable(
    ['Status', 'Codes'],
    codesByStatus().map(([status, codes]) => [status, codes.map(code).join(', ')]),
  ),
  '## Limits',
  'The [limits](limits.md) of keys, values and rows apply too. The schemas below have the lengths of lists.',
  markdownTable(
    ['What', 'Limit', 'Beyond it'],
    [
      [
        'a body',
        `${mib(apiLimits.bodyBytesMax)}, ${number(apiLimits.valuesMax)} values, nested ${apiLimits.depthMax} deep`,
        413,
      ],
      [
        'a page',
        `${number(apiLimits.pageRowsMax)} keys or rows. It ends early at ${mib(apiLimits.pageBytes)}`,
        'a cursor',
      ],
      ["the results of a request's reads or checks", mib(apiLimits.resultBytesMax), 413],
      [
        "what a request's queries, inserts and upserts fetch from the stores, and the rows and keys that it writes",
        mib(apiLimits.workBytesMax),
        413,
      ],
      ['the groups of a query', `${number(apiLimits.bufferRowsMax)}, of which one page can be returned`, 413],
      ['a read or a transaction, with its retries', `${apiLimits.requestMs / 1_000} s`, '503 or 504'],
      ...(['requests', 'watches', 'bytes'] as const).map(resource => [
        resource === 'bytes' ? 'bodies, fetched rows, writes and results in progress' : `${resource} in progress`,
        `${(resource === 'bytes' ? mib : number)(capacities[resource])}, and half of that for one caller`,
        '503; 429 for one caller',
      ]),
      [
        'the changes that watches buffer',
        `${mib(capacities.watchBytes)}, and half of that for one caller`,
        'the watch ends with `Unavailable`; `TooManyRequests` for one caller',
      ],
      ['connections', number(apiLimits.connectionsMax), 'closed at once'],
      [
        'the arrival of a request',
        `${apiLimits.headersMs / 1_000} s for its headers, and ${apiLimits.stallMs / 1_000} s in all`,
        408,
      ],
      ['a response or a watch that makes no progress', `about ${apiLimits.stallMs / 1_000} s`, 'closed'],
      ['an idle connection', `${apiLimits.idleConnectionMs / 1_000} s`, 'closed'],
    ],
  ),
  '## Schemas',
  ...Object.entries(schemas).flatMap(schemaSection),
]
const page = `${read(path).split(/(?<=--rewrite -->)/)[0]}\n\n${sections.join('\n\n')}\n`
if (process.argv.includes('--rewrite')) writeFileSync(root + path, page)

t.test(`${path} has the routes, schemas and limits of the server`, async t => {
  t.ok(read(path) === page, 'npm test -- docs/data-api-page --rewrite brings it up to date')
})
