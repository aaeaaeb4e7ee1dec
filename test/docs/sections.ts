/** The generated parts of docs/reference/wire-protocol.md: from the table of requests and the limits. */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { limits } from '../../src/common/flow/limits.js'
import { logicalMax } from '../../src/pd/core/tso.js'
import { defaultPdConfig } from '../../src/pd/config.js'
import { ttlSecondsMax } from '../../src/rawkv/limits.js'
import { splitKeysMax } from '../../src/server/store/store-handlers.js'
import type { Sender, Server } from '../../src/wire/request-row.js'
import { requestRows } from '../../src/wire/requests.js'
import { markdownTable } from './markdown.js'

/** From dist/test/docs/. */
const root = fileURLToPath(new URL('../../../', import.meta.url))
export const pagePath = `${root}docs/reference/wire-protocol.md`

const servers: Readonly<Record<Server, string>> = { store: 'store', storeProcess: 'store', pd: 'PD', pdPeer: 'PD' }
const senders: Readonly<Record<Sender, string>> = {
  anybody: 'any',
  admins: 'admins',
  stores: '`store`',
  nodes: '`store`, `pd`',
  anyStore: '`store`',
  pd: '`pd`',
}

function kinds(): string {
  const rows = requestRows
    .toSorted((left, right) => left.kind - right.kind)
    .map(({ kind, name, server, from, role, writes, response }) => [
      kind,
      `\`${name}\``,
      [...new Set(server.map(one => servers[one]))].join(', '),
      senders[from],
      role,
      writes ? 'yes' : 'no',
      response.label,
    ])
  return markdownTable(['kind', 'name', 'served by', 'allowed roles', 'TLS role', 'writes', 'response'], rows)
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

export const sections: Readonly<Record<string, () => string>> = { kinds, limits: limitRows }

/** @returns the page with every generated part as it should be */
export function renewed(page: string): string {
  return page.replace(/<!-- generated: (\w+) -->\n[^]*?<!-- end -->/g, (whole, name: string) => {
    const write = sections[name]
    if (write === undefined)
      throw new Error(`docs/reference/wire-protocol.md has a generated part "${name}" without a generator`)
    return `<!-- generated: ${name} -->\n${write()}\n<!-- end -->`
  })
}
