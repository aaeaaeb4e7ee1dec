/** The generated parts of docs/reference/wire-protocol.md: from the schemas, the limits and the real encoders. */
import { readdirSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { limits } from '../../src/common/flow/limits.js'
import { logicalMax } from '../../src/pd/core/tso.js'
import { defaultPdConfig } from '../../src/pd/config.js'
import { ttlSecondsMax } from '../../src/rawkv/limits.js'
import { splitKeysMax } from '../../src/server/store/store-handlers.js'
import { rpcCodecs } from '../../src/wire/generated/codec.js'
import type { Sender, Server } from '../../src/wire/request-row.js'
import { requestRows } from '../../src/wire/requests.js'
import { examples } from './examples.js'
import { markdownTable } from './markdown.js'

/** From dist/test/docs/. */
const root = fileURLToPath(new URL('../../../', import.meta.url))
export const pagePath = `${root}docs/reference/wire-protocol.md`
/** The order of the schemas on the page. Those that are not listed follow. */
const schemaOrder = [
  'common',
  'kv',
  'txn',
  'pd',
  'pd_members',
  'schedule',
  'raft',
  'snapshot',
  'survey',
  'upkeep',
  'vitals',
  'feed',
  'bulk',
  'log_backup',
  'events',
  'ingest',
  'query',
]
const schemaNames = readdirSync(`${root}schemas`).flatMap(file => /^(.+)\.fbs$/.exec(file)?.[1] ?? [])
const schemaText = [...new Set([...schemaOrder, ...schemaNames.sort()])].map(name => ({
  name,
  text: readFileSync(`${root}schemas/${name}.fbs`, 'utf8'),
}))

const servers: Readonly<Record<Server, string>> = { store: 'store', storeProcess: 'store', pd: 'PD', pdPeer: 'PD' }
const senders: Readonly<Record<Sender, string>> = {
  anybody: 'any',
  admins: 'admins',
  stores: '`store`',
  anyStore: '`store`',
  pd: '`pd`',
}
const snakeCase = (name: string): string => name.replace(/[A-Z]/g, letter => `_${letter.toLowerCase()}`)

function kinds(): string {
  const rows = requestRows
    .toSorted((left, right) => left.kind - right.kind)
    .map(({ kind, name, server, from, role, writes, response, keys }) => [
      kind,
      `\`${name}\``,
      [...new Set(server.map(one => servers[one]))].join(', '),
      senders[from],
      role,
      writes ? 'yes' : 'no',
      response.label,
      Object.entries(keys)
        .flatMap(([field, use]) => (use === 'noKey' ? [] : [`\`${snakeCase(field)}\``]))
        .join(', '),
      `\`${rpcCodecs[name].requestLayout.name}\``,
      `\`${rpcCodecs[name].responseLayout.name}\``,
    ])
  return markdownTable(
    [
      'kind',
      'name',
      'served by',
      'allowed roles',
      'TLS role',
      'writes',
      'response',
      'keys in',
      'request table',
      'response table',
    ],
    rows,
  )
}

function limitRows(): string {
  const source = readFileSync(`${root}src/common/flow/limits.ts`, 'utf8')
  const rows = [...source.matchAll(/\/\*\* (.+?) \*\/\n {2}(\w+):/g)].map(
    ([, doc, name = '']) => `| \`${name}\` | ${limits[name as keyof typeof limits].toLocaleString('en')} | ${doc} |`,
  )
  const more: readonly (readonly [string, number, string])[] = [
    ['ttlSecondsMax', ttlSecondsMax, 'Time to live, in seconds.'],
    ['tsoCountMax', logicalMax, 'Timestamps in one Tso request.'],
    ['idsPerRequestMax', 1 << 16, 'Ids in one AllocId request.'],
    ['splitKeysMax', splitKeysMax, 'Keys in one SplitRegion request.'],
    ['splitCountMax', defaultPdConfig.splitCountMax, 'New regions in one AskSplit request.'],
  ]
  return [
    '| name | maximum | applies to |',
    '|---|---|---|',
    ...rows,
    ...more.map(([name, max, doc]) => `| \`${name}\` | ${max.toLocaleString('en')} | ${doc} |`),
  ].join('\n')
}

/** `name:type = null (id: 3, optional, block: "keys");` → `3 name: type = null optional block "keys"` */
function fieldText(line: string): string | undefined {
  const match = /^\s*(\w+):(\S+?)( = null)?(?: \(([^)]*)\))?;$/.exec(line)
  if (match === null) return undefined
  const [, name, type, nullable = '', attributes = ''] = match
  const words = attributes.split(',').map(word => word.trim())
  const id = words.find(word => word.startsWith('id:'))?.replace('id: ', '')
  if (id === undefined) return undefined
  const rest = words
    .filter(word => word !== '' && !word.startsWith('id:') && word !== 'record')
    .map(word => word.replace('block: ', 'block '))
  return [`${id.padStart(2)} ${name}: ${type}${nullable}`, ...rest].join('  ')
}

function tables(): string {
  const lines: string[] = ['```']
  for (const { name, text } of schemaText) {
    lines.push(`—— ${name}.fbs`)
    for (const [, what, title, attributes = '', body = ''] of text.matchAll(
      /^(enum|table) (\w+)([^{]*)\{([^}]*)\}/gm,
    )) {
      if (what === 'enum') lines.push(...enumLines(title ?? '', body), ...openLine(attributes))
      else {
        const fields = body.split('\n').flatMap(line => fieldText(line) ?? [])
        lines.push(fields.length === 0 ? `${title}  (no fields)` : `${title}`, ...fields.map(field => `  ${field}`))
      }
    }
    lines.push('')
  }
  lines.pop()
  return [...lines, '```'].join('\n')
}

function enumLines(title: string, body: string): string[] {
  let next = 0
  const values = body
    .split(',')
    .map(item => item.trim())
    .filter(item => item !== '')
    .map(item => {
      const [name = '', number] = item.split('=').map(part => part.trim())
      if (number !== undefined) next = Number(number)
      return `${next++} ${name}`
    })
  const lines = [`enum ${title}`]
  for (let at = 0; at < values.length; at += 5) lines.push(`  ${values.slice(at, at + 5).join(', ')}`)
  return lines
}

const openLine = (attributes: string): string[] => {
  const open = /open: "([^"]*)"/.exec(attributes)?.[1]
  return open === undefined
    ? []
    : [
        `  any other: ${open
          .split('; ')
          .map(one => one.replace(/^(\d+) (\w+)$/, '$1 and above as $2'))
          .join(', ')}`,
      ]
}

export const sections: Readonly<Record<string, () => string>> = { kinds, limits: limitRows, examples, tables }

/** @returns the page with every generated part as it should be */
export function renewed(page: string): string {
  return page.replace(/<!-- generated: (\w+) -->\n[^]*?<!-- end -->/g, (whole, name: string) => {
    const write = sections[name]
    if (write === undefined)
      throw new Error(`docs/reference/wire-protocol.md has a generated part "${name}" without a generator`)
    return `<!-- generated: ${name} -->\n${write()}\n<!-- end -->`
  })
}
