/** Reads the entries of topology.toml: the rules for single values, and the list of mistakes. */
import { isIP } from 'node:net'
import { posix } from 'node:path'
import { nearest } from '../common/did-you-mean.js'
import { show } from '../config/fields.js'
import { nodeSchema, storesKey } from '../config/node-schema.js'
import { pdSchema } from '../config/pd-schema.js'
import type { TomlEntry } from '../config/toml.js'
import { addons, services, type Service } from './layout.js'

export type Settings = Readonly<Record<string, unknown>>

export const schemas = { pd: pdSchema, node: nodeSchema }
/** Keys that follow from the topology, and so may not be set. */
export const derivedKey = new RegExp(
  '^(name|data-dir|join|initial-cluster|(advertise-)?(client|peer)-urls|status-addr|storage\\.data-dir|pd\\.endpoints|' +
    'server\\.((advertise-)?(status-|standard-grpc-)?addr|labels(\\..*)?)|' +
    'security\\.((ca|cacert|cert|key)-path|[\\w-]+-cn|cluster-secret-file|tidb-hosts))$',
)
const dnsName = /^(?![\d.]+$)[a-z\d]([a-z\d.-]{0,198}[a-z\d])?$/
/** The units' sandbox hides or replaces the first of these folders, and the package or PD uses the others. */
const hiddenFolder =
  /^\/(home|root|tmp|var\/tmp|run|dev|proc|sys|(etc|opt|var\/log)\/karst|opt\/karst-staging)(\/|$)|^\/var\/lib\/karst($|\/pd-)/

export const isHostAddress = (text: string): boolean =>
  isIP(text) === 0 ? dnsName.test(text) : !/^(0\.0\.0\.0|::)$|%/.test(text)

/** A rule for one value: what is expected, and a test. */
export type Expected<T> = readonly [string, (value: unknown) => value is T]
export const text = (about: string, test: (value: string) => boolean): Expected<string> => [
  about,
  (value): value is string => typeof value === 'string' && test(value),
]
export const listOf = <T>([about, test]: Expected<T>): Expected<T[]> => [
  `a list without repeats, each entry ${about}`,
  (value): value is T[] => Array.isArray(value) && value.every(test) && new Set(value).size === value.length,
]

export const expected = {
  boolean: ['true or false', value => typeof value === 'boolean'] as Expected<boolean>,
  port: [
    'a port',
    (value): value is number => Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536,
  ] as Expected<number>,
  address: text('an IP address or a DNS name in lower case, without a port', isHostAddress),
  sshWord: text('a name of letters, digits and _ . : @ -', value => /^\w[\w.:@-]*$/.test(value)),
  file: text('a path', value => /^\P{Cc}+$/u.test(value)),
  label: text('a string', () => true),
  service: text('"pd", "node", "tidb", "api" or "monitor"', value =>
    [...services, ...addons].some(name => name === value),
  ),
  client: text(
    'a name of up to 64 lower-case letters, digits and - that is not "ca", does not start with "node" or end in "-key"',
    value => /^(?!ca$|node|.*-key$)[a-z\d][a-z\d-]{0,63}$/.test(value),
  ),
  disk: text(
    "an absolute path without a final slash, outside /home, /root, /tmp, /var/tmp, /run and the package's own folders",
    value => /^\/\P{Cc}*[^/\p{Cc}]$/u.test(value) && posix.normalize(value) === value && !hiddenFolder.test(value),
  ),
}

/** Splits inline tables and quoted dotted keys, so that every spelling of a key has the same path. */
function flatten({ path, value, place }: TomlEntry): TomlEntry[] {
  if (typeof value !== 'object' || value === null || Array.isArray(value) || value instanceof Date)
    return [{ path: path.flatMap(part => part.split('.')), value, place }]
  return Object.entries(value).flatMap(([name, one]) => flatten({ path: [...path, name], value: one, place }))
}

/** Hands out a file's entries by key, and collects all mistakes with their lines. */
export class Reader {
  readonly mistakes = new Set<string>()
  readonly #left: Map<string, TomlEntry>
  readonly #known = new Set<string>()

  constructor(
    readonly file: string,
    entries: readonly TomlEntry[],
  ) {
    this.#left = new Map(entries.flatMap(flatten).map(entry => [entry.path.join('.'), entry]))
  }

  report(message: string, place?: TomlEntry['place']): void {
    this.mistakes.add(`${this.file}${place ? `:${place.line}:${place.column}` : ''}: ${message}`)
  }

  take<T>(key: string, [about, test]: Expected<T>): T | undefined {
    const entry = this.#left.get(key)
    this.#known.add(key)
    this.#left.delete(key)
    if (entry === undefined) return undefined
    if (test(entry.value)) return entry.value
    this.report(`${entry.path.at(-1)} must be ${about}, not ${show(entry.value)}`, entry.place)
    return undefined
  }

  keysUnder(table: string): string[] {
    return [...this.#left.keys()].filter(key => key.startsWith(`${table}.`)).map(key => key.substring(table.length + 1))
  }

  /** The settings of a service below `table`, with the paths that they have in the service's own file. */
  settings(table: string, service: Service): TomlEntry[] {
    return this.keysUnder(table).flatMap(name => {
      const entry = this.#left.get(`${table}.${name}`)!
      this.#left.delete(`${table}.${name}`)
      const { aliases } = schemas[service].upstream
      const key =
        service === 'node' && name === 'stores' ? storesKey : Object.hasOwn(aliases, name) ? aliases[name]! : name
      if (!derivedKey.test(key)) return [{ ...entry, path: key.split('.') }]
      this.report(`${name} follows from the hosts, labels, disks and certificates of this file: remove it`, entry.place)
      return []
    })
  }

  reportUnknown(): void {
    const withoutIndex = (key: string): string => key.replace(/^host\.\d+\./, 'host.')
    for (const [key, { place }] of this.#left) {
      const meant = nearest(withoutIndex(key), [...this.#known].map(withoutIndex))
      this.report(`unknown key ${withoutIndex(key)}${meant === undefined ? '' : `; did you mean ${meant}?`}`, place)
    }
  }
}
