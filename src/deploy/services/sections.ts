/** The sections `[tidb]`, `[api]`, `[monitor]` and `[backup]` of the topology. */
import { parseDurationMs } from '../../config/units.js'
import { apiPort, ports, tidbPorts } from '../layout.js'
import { keyspaceText } from '../topology-grants.js'
import { expected, listOf, text, type Expected, type Reader, type Settings } from '../topology-reader.js'

export interface MonitorSection {
  readonly port: number
  readonly exporterPort: number
  /** In Prometheus's notation. */
  readonly retention: string
  readonly alertmanagers: readonly string[]
}

export interface BackupSection {
  /** `s3://BUCKET/PREFIX`, or a directory. */
  readonly location: string
  /** As for `karst backup prune --keep`. */
  readonly keep: string
  /** The time of the daily base, as HH:MM in UTC. */
  readonly at: string
  readonly s3Endpoint: string | undefined
  readonly s3Region: string | undefined
  /** Undefined: each host has its own credentials. */
  readonly s3Keys: { readonly id: string; readonly secret: string } | undefined
}

const dayMs = 86_400_000

/** TiDB ignores the case of a key. Any of these would open a port, skip a login or point TiDB at another cluster. */
const derivedTidbKey = new RegExp(
  '^(host|port|advertise-address|socket|store|path|initialize-sql-file|status\\.(status-host|status-port|report-status)|' +
    'security\\.(cluster-.*|ssl-cert|ssl-key|auto-tls|skip-grant-table|enable-sem))$',
  'i',
)
const isScalar = (value: unknown): boolean =>
  typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value)
const tidbValue: Expected<unknown> = [
  'a string, a number, a boolean or a list of them',
  (value): value is unknown => (Array.isArray(value) ? value.every(isScalar) : isScalar(value)),
]

/** TiDB itself checks the keys, on the host and before the file is replaced. */
export function readTidbSettings(reader: Reader, table: string): Settings {
  const refusal: Expected<never> = ['left out, because `karst cluster` sets it', (_value): _value is never => false]
  return Object.fromEntries(
    reader.keysUnder(table).flatMap(key => {
      const value = reader.take<unknown>(`${table}.${key}`, derivedTidbKey.test(key) ? refusal : tidbValue)
      return value === undefined ? [] : [[key, value] as const]
    }),
  )
}

/** The tables of the access file of `karst api`, by the caller's name. */
export type ApiCallers = Readonly<Record<string, Readonly<Record<string, readonly (string | number)[]>>>>

/** It refuses all that the server would refuse, because a server keeps its earlier callers after a failed reload. */
export function readApiCallers(reader: Reader): ApiCallers {
  const names = [...new Set(reader.keysUnder('api').map(key => key.replace(/\..*/, '')))]
  const [about, isName] = expected.client
  const [, isDigests] = listOf(text('', value => /^[0-9a-f]{64}$/.test(value)))
  const allDigests = new Set<string>()
  const callerOf = (name: string): ApiCallers[string] => {
    if (!isName(name)) reader.report(`[api]: ${String(name)} must be ${about}`)
    // The reader's message would show the value, which may be the token itself.
    const given = reader.take(`api.${name}.token-sha256`, ['', (_value): _value is unknown => true])
    const digests = isDigests(given) ? given : []
    if (digests.length === 0)
      reader.report(`[api]: ${name} needs token-sha256, a list of digests from \`karst api --new-token\``)
    if (digests.some(digest => allDigests.has(digest))) reader.report(`[api]: ${name} has the token of another caller`)
    for (const digest of digests) allDigests.add(digest)
    const [written = [], read = []] = ['read-write', 'read-only'].map(right =>
      reader.take(`api.${name}.${right}`, listOf(keyspaceText)),
    )
    const keyspaces = [...written, ...read].map(String)
    if (new Set(keyspaces).size < keyspaces.length) reader.report(`[api]: ${name} lists a keyspace twice`)
    if (keyspaces.some(one => one.length > 64))
      reader.report(`[api]: ${name}: a keyspace's name has at most 64 characters`)
    return { 'token-sha256': digests, 'read-write': written, 'read-only': read }
  }
  return Object.fromEntries(names.map(name => [name, callerOf(name)]))
}

const httpUrl = text(
  'a URL that starts with http:// or https://, without a user or a query',
  value => /^https?:\/\/[^\s@?#]+$/.test(value) && URL.canParse(value),
)

export function readMonitor(reader: Reader): MonitorSection {
  const port = reader.take('monitor.port', expected.port) ?? 9090
  const exporterPort = reader.take('monitor.exporter-port', expected.port) ?? 9100
  const taken: number[] = [ports.pd, ports.node, tidbPorts, { apiPort }].flatMap(group => Object.values(group))
  if (port === exporterPort || [port, exporterPort].some(one => one < 1_024 || taken.includes(one)))
    reader.report('monitor.port and monitor.exporter-port must be two ports from 1024 on that no other service uses')
  const period = text('a number of hours, days, weeks or years, such as "30d"', value =>
    /^[1-9]\d{0,3}[hdw]$|^[1-9]\d?y$/.test(value),
  )
  return {
    port,
    exporterPort,
    retention: reader.take('monitor.retention', period) ?? '15d',
    alertmanagers: reader.take('monitor.alertmanagers', listOf(httpUrl)) ?? [],
  }
}

export function readBackup(reader: Reader): BackupSection | undefined {
  const given = reader.keysUnder('backup')
  const [aboutDirectory, isDirectory] = expected.disk
  const place = text(
    `s3://BUCKET/PREFIX, or ${aboutDirectory}`,
    value => /^s3:\/\/[a-z\d][\w.-]*(\/\P{Cc}*)?$/u.test(value) || isDirectory(value),
  )
  // Nobody confirms the daily prune, so a period that may be a slip, such as 6m for six months, is refused here.
  const period = text(
    'a period of at least a day, such as "14d", "26w", "6mo" or "1y"',
    value => /^(\d+(h|d|w|mo|y))+$/.test(value) && (parseDurationMs(value) ?? 0) >= dayMs,
  )
  const time = text('a time of day in UTC, such as "02:00"', value => /^([01]\d|2[0-3]):[0-5]\d$/.test(value))
  const word = text('a string without spaces', value => /^[!-~]+$/.test(value))
  const location = reader.take('backup.location', place)
  const id = reader.take('backup.s3-access-key-id', word)
  // The reader's message would show the value.
  const secret = reader.take('backup.s3-secret-access-key', expected.label)
  if (secret !== undefined && !word[1](secret)) reader.report(`s3-secret-access-key must be ${word[0]}`)
  const section = {
    keep: reader.take('backup.keep', period) ?? '14d',
    at: reader.take('backup.at', time) ?? '02:00',
    s3Endpoint: reader.take('backup.s3-endpoint', httpUrl),
    s3Region: reader.take('backup.s3-region', word),
    s3Keys: id === undefined || secret === undefined ? undefined : { id, secret },
  }
  if (given.length > 0 && !given.includes('location')) reader.report('[backup] has no location')
  if (given.includes('s3-access-key-id') !== given.includes('s3-secret-access-key'))
    reader.report('[backup] needs both s3-access-key-id and s3-secret-access-key, or neither')
  if (location?.startsWith('/') && given.some(key => key.startsWith('s3-')))
    reader.report(`the backup location ${location} is a directory, so remove the keys that start with s3-`)
  return location === undefined ? undefined : { location, ...section }
}
