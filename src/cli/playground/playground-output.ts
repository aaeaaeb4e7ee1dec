import { existsSync } from 'node:fs'
import { relative } from 'node:path'
import { shellWord } from '../../common/shell.js'
import { farRttMs, nearRttMs, threeZones } from '../../verify/zones/three-zones.js'
import { printJson, printLine } from '../output.js'
import type { PlaygroundApi } from './playground-api.js'
import type { Child } from './playground-processes.js'
import type { PlaygroundTidbOptions, TidbRow } from './playground-tidb.js'
import type { PlaygroundTls } from './playground-tls.js'

export const defaultPdPort = 2379

export interface PlaygroundOptions extends PlaygroundTidbOptions {
  readonly stores: number
  readonly pd: number
  readonly demo?: true
  readonly geo?: true
  readonly tls?: true
  readonly expose?: string | true
  readonly allowPlaintext?: true
  readonly set?: readonly string[]
}

/** One node, as a line of text and as JSON. */
export interface NodeRow {
  readonly name: string
  readonly address: string
  readonly statusAddress: string
  /** The `--grpc-addr` listener. */
  readonly grpcAddress: string
  readonly pid: number
  readonly storeId?: number
  readonly dataDir?: string
  /** The node's zone; set only with `--geo`. */
  readonly zone?: string
}

export interface Running {
  readonly pd: readonly NodeRow[]
  readonly stores: readonly NodeRow[]
}

interface Outcome {
  readonly startedAtMs: number
  readonly problem: string | undefined
  /** Shell command that adds a store. An in-memory playground has none, because its secret is in no file. */
  readonly addStore?: string | undefined
  /** The addresses of `--expose`. */
  readonly exposedOn: readonly string[]
  readonly tidb: TidbRow | undefined
  readonly tls: PlaygroundTls | undefined
  readonly api: PlaygroundApi
}

export function announce(
  options: PlaygroundOptions,
  running: Running,
  { startedAtMs, problem, addStore, exposedOn, tidb, tls, api }: Outcome,
): void {
  const tookMs = Math.round(performance.now() - startedAtMs)
  const scheme = tls === undefined ? 'http' : 'https'
  const dashboard = `${scheme}://${running.pd[0]?.statusAddress}/`
  const dataDir = options.inMemory ? null : options.dataDir
  const zones =
    options.geo &&
    threeZones.map((name, at) => ({
      name,
      pd: running.pd[at]!.address,
      dashboard: `${scheme}://${running.pd[at]!.statusAddress}/`,
    }))
  const extraGrpc = running.pd.map(one => one.grpcAddress).filter(address => address !== '')
  if (options.json) {
    printJson({
      ready: problem === undefined,
      ...(problem !== undefined && { problem }),
      tookMs,
      pid: process.pid,
      dashboard,
      dataDir,
      ...running,
      endpoints: running.pd.map(one => one.address),
      gateway: { pd: extraGrpc },
      api: { url: api.url, token: api.token },
      ...(zones && { zones }),
      ...(exposedOn.length > 0 && { exposedOn }),
      pids: [...running.pd, ...running.stores, ...(tidb === undefined ? [] : [tidb])].map(one => one.pid),
      ...(tidb && { tidb }),
      ...(tls && { tls: { admin: tls.admin, writer: tls.writer, reader: tls.reader } }),
    })
    return
  }
  const pdFlag =
    running.pd[0]?.address === `127.0.0.1:${defaultPdPort}`
      ? ''
      : ` --pd ${zones?.[0]?.pd ?? running.pd.map(one => one.address).join(',')}`
  const width = Math.max(...[...running.pd, ...running.stores].map(one => one.address.length))
  const row = (
    who: string,
    one: Pick<TidbRow, 'address' | 'statusAddress' | 'pid'> & Pick<NodeRow, 'name' | 'zone'>,
  ): string =>
    [
      `  ${who.padEnd(10)} ${one.address.padEnd(width)}`,
      `pid ${String(one.pid).padEnd(7)}`,
      `${scheme}://${one.statusAddress}/`,
      ...(dataDir === null ? [] : [one.name]),
      ...(one.zone === undefined ? [] : [`zone ${one.zone}`]),
    ].join('   ')
  const stores = [...running.stores].sort((left, right) => (left.storeId ?? 0) - (right.storeId ?? 0))
  const victim = stores[stores.length - 1]
  printLine(
    [
      problem === undefined
        ? `karst is ready (${(tookMs / 1000).toFixed(1)} s)`
        : `karst is up, but ${problem}; run karst ctl status for details`,
      '',
      ...running.pd.map(one => row(running.pd.length === 1 ? 'PD' : `PD ${one.name}`, one)),
      ...stores.map(one => row(`store ${one.storeId}`, one)),
      ...(tidb === undefined ? [] : [row('TiDB', { ...tidb, name: 'tidb' })]),
      '',
      `  dashboard  ${dashboard}`,
      `  HTTP API   ${api.url}`,
      ...(zones
        ? []
        : [
            `  for TiKV's clients, PD is at ${running.pd.map(one => one.address).join(',')}` +
              ` (with API V2 and karst's keyspaces: ${extraGrpc.join(',')})`,
          ]),
      dataDir === null
        ? '  data       in memory, lost on exit'
        : `  data       ${dataDir} (one directory per node, logs in ${dataDir}/logs)`,
      ...exposedOn.map(host => `  exposed    on ${host}${exposureWarning(tls, tidb)}`),
      '',
      ...(tls === undefined ? [] : certificateLines(tls)),
      ...(zones ? zoneLines(zones) : []),
      'Try it, in another shell:',
      '',
      ...(tls === undefined ? [] : tlsCommands(tls, dashboard)),
      ...(tidb === undefined ? [] : [`  ${tidb.mysql}`]),
      `  ${karst()} kv put hello world${pdFlag}`,
      `  ${karst()} kv get hello${pdFlag}`,
      `  ${karst()} ctl region${pdFlag}`,
      ...(zones ? [`  ${karst()} kv get hello --pd ${zones[2]?.pd}   # from zone c`] : []),
      `  ${karst()} top${dashboard.endsWith(`:${defaultPdPort + 1}/`) ? '' : ` --status-addr ${running.pd[0]?.statusAddress}`}`,
      ...(dataDir === null || running.stores.length < 3
        ? []
        : [`  kill -9 ${victim?.pid}   # kills store ${victim?.storeId}; the others keep serving`]),
      '',
      'From any language:',
      '',
      ...api.examples.map(command => `  ${command}`),
      '',
      ...(addStore === undefined ? [] : ['Add a store:', '', `  ${addStore}`, '']),
      'Ctrl-C stops the playground.',
    ].join('\n'),
  )
}

/** `--tls` does not cover TiDB's SQL port. */
function exposureWarning(tls: PlaygroundTls | undefined, tidb: TidbRow | undefined): string {
  if (tls === undefined) return ', where every client is an admin'
  return tidb === undefined ? '' : ", where TiDB's root needs no certificate or password"
}

const zoneLines = (zones: readonly { readonly name: string; readonly pd: string }[]): readonly string[] => [
  `Zones a and b are ${nearRttMs} ms apart, and c is ${farRttMs} ms from both. The dashboard can cut a zone off.`,
  "A program is in the zone of the first address that it connects to, with karst's client or with TiKV's:",
  '',
  ...zones.map(({ name, pd }) => `  zone ${name}     --pd ${pd}`),
  '',
]

const certificateLines = ({ folder }: PlaygroundTls): readonly string[] => [
  `  TLS        ${folder}: ca.pem, and NAME.pem with NAME-key.pem for admin, writer (read-write) and reader (read-only)`,
  '             for the dashboard, run this there, and import ca.pem and admin.p12 (password "karst") into your browser:',
  '             openssl pkcs12 -export -in admin.pem -inkey admin-key.pem -out admin.p12 -passout pass:karst',
  '',
]

const tlsCommands = ({ admin, reader }: PlaygroundTls, dashboard: string): readonly string[] => [
  `  export KARST_CA_PATH=${shellWord(admin.caPath)} KARST_CERT_PATH=${shellWord(admin.certPath)}` +
    ` KARST_KEY_PATH=${shellWord(admin.keyPath)}`,
  `  curl --cacert ${shellWord(reader.caPath)} --cert ${shellWord(reader.certPath)}` +
    ` --key ${shellWord(reader.keyPath)} ${dashboard}ready`,
]

/** The command that started this program, for use in printed command lines. */
function karst(): string {
  const called = process.argv[1] ?? 'karst'
  if (!called.endsWith('.mjs')) return 'karst'
  // The archive and the Debian package have a launcher beside the script, which runs it on their own Node.
  const launcher = called.replace(/\.mjs$/, '')
  if (existsSync(launcher)) return shellWord(launcher)
  const path = relative(process.cwd(), called)
  return shellWord(/^\.\.?\//.test(path) ? path : `./${path}`)
}

export function reportExit(child: Child, end: string): void {
  const { plan, line, errors } = child
  const who = line?.storeId === undefined ? plan.name : `store ${line.storeId}`
  const rest = plan.kind === 'store' ? 'The other nodes keep running.' : 'Stores keep serving their regions.'
  process.stderr.write(
    `\n${who} (pid ${line?.pid}) exited: ${end}. ${rest}\n${errors
      .slice(-3)
      .map(text => `  ${text}\n`)
      .join('')}To ` + `restart it, run in another shell:\n  ${commandLine(plan.args)}\n`,
  )
}

export const commandLine = (args: readonly string[]): string => [karst(), ...args.map(shellWord)].join(' ')
