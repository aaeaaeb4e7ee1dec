/**
 * npm run bench -- api [LOAD…] [--rounds 9] [--seconds 1.5] [--warm-up 15] [--in-flight 64] [--profile FOLDER]
 *
 * Measures `karst api` beside etcd's JSON gateway. Both have three replicas on loopback, and sync each write. The same load generator
 * sends both plain HTTP/1.1 on kept connections, and fails on any unexpected response. It needs `etcd` on the PATH.
 *
 * The systems take turns in each round, so both see the same machine. `--profile` keeps V8's CPU profile of the API server.
 */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect as dial } from 'node:net'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { digestOfToken, newToken } from '../../src/api/access.js'
import { connect, openTable } from '../../src/client/connect/client-exports.js'
import { inTurn } from '../harness/bench.js'
import { folder, serve, withOwner, type Owner } from '../harness/cli-service.js'
import { latencyFigures, median, type LoadFigures } from '../harness/figures.js'
import { ratioOf, ratioText } from '../harness/paired.js'
import { cpuSecondsOf } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { fixed, markdownTable, tableOf, type Cells } from '../harness/section.js'
import { hasCommand } from '../harness/tools.js'
import { EtcdCluster } from '../systems/etcd.js'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '9' },
    seconds: { type: 'string', default: '1.5' },
    'warm-up': { type: 'string', default: '15' },
    'in-flight': { type: 'string', default: '64' },
    profile: { type: 'string' },
  },
})
const rounds = Number(values.rounds)
const inFlight = Number(values['in-flight'])
const seconds = Number(values.seconds)
const warmUpSeconds = Number(values['warm-up'])
if (![seconds, warmUpSeconds, rounds, inFlight].every(one => one > 0) || ![rounds, inFlight].every(Number.isInteger))
  throw new Error('--rounds and --in-flight take whole numbers above 0, and --seconds and --warm-up numbers above 0')
if (!hasCommand('etcd')) throw new Error('etcd is not on the PATH: install the package etcd-server')

const storedKeys = 16
const tableRows = 10_000

interface Call {
  readonly path: string
  readonly body: string
  /** Text that the response must have. */
  readonly expected: string
  /** The second request of the same operation. */
  readonly next?: (response: string) => Call
}

interface System {
  readonly url: string
  readonly headers: string
  /** The pids of its servers, by their role. */
  readonly pids: Readonly<Record<string, readonly number[]>>
  get(key: string): Call
  /** A write with the check that the key is absent, or as the response to a get has shown it. @param value  from `encode` */
  write(key: string, value: string, response?: string): Call
  encode(value: string): string
}

interface Connection extends Disposable {
  send(call: Call): Promise<void>
}

/** Node's own client would take more CPU time than either server. */
async function openConnection({ url, headers }: System): Promise<Connection> {
  const { hostname, port, host } = new URL(url)
  const socket = dial({ host: hostname, port: Number(port), noDelay: true }).setEncoding('latin1')
  await once(socket, 'connect')
  let pending = Promise.withResolvers<string>()
  let received = ''
  let length: number | undefined
  socket
    .on('error', error => pending.reject(error))
    .on('end', () => pending.reject(new Error(`${url} closed a connection`)))
  socket.on('data', (chunk: string) => {
    if (received === '') {
      const declared = /content-length: (\d+)/i.exec(chunk.slice(0, 1_000))?.[1]
      length = declared === undefined ? undefined : chunk.indexOf('\r\n\r\n') + 4 + Number(declared)
    }
    received += chunk
    if (length === undefined ? chunk.endsWith('0\r\n\r\n') : received.length >= length) pending.resolve(received)
  })
  const connection: Connection = {
    async send({ path, body, expected, next }) {
      pending = Promise.withResolvers()
      received = ''
      socket.write(
        `POST ${path} HTTP/1.1\r\nHost: ${host}\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`,
        'latin1',
      )
      const response = await pending.promise
      if (!response.startsWith('HTTP/1.1 200') || !response.includes(expected))
        throw new Error(response.slice(0, 1_000))
      if (next !== undefined) await connection.send(next(response))
    },
    [Symbol.dispose]: () => socket.destroy(),
  }
  return connection
}

let sequence = 0

interface Round extends LoadFigures {
  /** The CPU time of an operation in microseconds, for each role. */
  readonly cpuUs: Readonly<Record<string, number>>
}

type Calls = (count: number, connection: number) => Call

/** The time and the CPU time include the requests that are still in flight after `forSeconds`. */
async function measure(system: System, count: number, callOf: Calls, forSeconds: number): Promise<Round> {
  using stack = new DisposableStack()
  const connections = await Promise.all(
    Array.from({ length: count }, async () => stack.use(await openConnection(system))),
  )
  const roles = Object.entries({ ...system.pids, generator: [process.pid] })
  const before = roles.map(([, pids]) => cpuSecondsOf(pids))
  const startMs = performance.now()
  const timesUs: number[] = []
  await Promise.all(
    connections.map(async (connection, at) => {
      for (let sentMs = startMs; sentMs < startMs + forSeconds * 1_000;) {
        await connection.send(callOf(sequence++, at))
        const nowMs = performance.now()
        timesUs.push((nowMs - sentMs) * 1_000)
        sentMs = nowMs
      }
    }),
  )
  const tookSeconds = (performance.now() - startMs) / 1_000
  const cpuUs = roles.map(
    ([role, pids], at) => [role, ((cpuSecondsOf(pids) - before[at]!) * 1e6) / timesUs.length] as const,
  )
  return { ...latencyFigures(timesUs, tookSeconds), cpuUs: Object.fromEntries(cpuUs) }
}

/** @returns the field's string, with its quotes */
function fieldOf(name: string, response: string | undefined): string | undefined {
  if (response === undefined) return undefined
  const start = response.indexOf(`"${name}":`) + name.length + 3
  return response.slice(start, response.indexOf('"', start + 1) + 1)
}

async function startEtcd(owner: Owner): Promise<System> {
  const cluster = await EtcdCluster.startIn(owner, folder(owner))
  return {
    url: (await cluster.leader()).url,
    pids: { etcd: cluster.pids() },
    headers: '',
    encode: btoa,
    get: key => ({ path: '/v3/kv/range', body: `{"key":"${btoa(key)}"}`, expected: '"kvs"' }),
    write: (key, value, response) => ({
      path: '/v3/kv/txn',
      body:
        `{"compare":[{"key":"${btoa(key)}","target":"MOD","modRevision":${fieldOf('mod_revision', response) ?? 0}}],` +
        `"success":[{"requestPut":{"key":"${btoa(key)}","value":"${value}"}}]}`,
      expected: '"succeeded":true',
    }),
  }
}

const path = '/v1/keyspaces/DEFAULT'

interface Karst extends System {
  readonly pd: string[]
}

/** The playground has a server too, but in its own process. This one runs as a deployed one does. */
async function startKarst(owner: Owner): Promise<Karst> {
  const playground = serve(owner, ['playground', '--json', '--pd-port', '0', '--data-dir', folder(owner)])
  const { endpoints, pids } = (await playground.line) as { endpoints: string[]; pids: number[] }
  const token = newToken()
  const accessFile = join(folder(owner), 'access.toml')
  writeFileSync(accessFile, `[bench]\ntoken-sha256 = ["${digestOfToken(token)}"]\nread-write = ["DEFAULT"]\n`)
  const profiling = values.profile && { NODE_OPTIONS: `--cpu-prof --cpu-prof-dir="${resolve(values.profile)}"` }
  const flags = ['--json', '--addr', '127.0.0.1:0', '--access-file', accessFile, '--pd', endpoints.join()]
  const api = serve(owner, ['api', ...flags], { env: { ...process.env, ...profiling } })
  return {
    pd: endpoints,
    url: (await api.line)['url'] as string,
    pids: { API: [api.pid], PD: pids.slice(0, endpoints.length), stores: pids.slice(endpoints.length) },
    headers: `Authorization: Bearer ${token}\r\n`,
    encode: value => value,
    get: key => ({ path: `${path}/read`, body: `{"reads":[{"type":"key","key":"${key}"}]}`, expected: '"value"' }),
    write: (key, value, response) => ({
      path: `${path}/write`,
      body:
        `{"checks":[{"type":"key","key":"${key}","version":${fieldOf('version', response) ?? null}}],` +
        `"writes":[{"type":"put","key":"${key}","value":"${value}"}]}`,
      expected: '"results"',
    }),
  }
}

async function queries(karst: Karst): Promise<Calls> {
  await using client = await connect(karst.pd)
  const columns = { id: 'integer', customer: 'integer', note: 'text' } as const
  const orders = await openTable(client, {
    name: 'orders',
    columns,
    primaryKey: ['id'],
    indexes: { byCustomer: { columns: ['customer'] } },
  })
  const rows = Array.from({ length: tableRows }, (_, id) => ({ id, customer: id % 100, note: 'x'.repeat(100) }))
  await client.transact(txn => orders.insert(txn, rows))
  return count => {
    const where = [{ column: 'customer', op: 'eq', value: count % 100 }]
    return {
      path: `${path}/read`,
      body: JSON.stringify({ reads: [{ type: 'query', table: 'orders', where, limit: 20 }] }),
      expected: '"cursor"',
    }
  }
}

function valueOf(system: System, bytes: number): string {
  const text = Buffer.from(crypto.getRandomValues(new Uint8Array(65_536))).toString('base64')
  return system.encode(text.repeat(Math.ceil(bytes / text.length)).slice(0, bytes))
}

const gets =
  (bytes: number) =>
  async (system: System): Promise<Calls> => {
    using connection = await openConnection(system)
    for (let at = 0; at < storedKeys; at++)
      await connection.send(system.write(`${bytes}/${at}`, valueOf(system, bytes)))
    return count => system.get(`${bytes}/${count % storedKeys}`)
  }

const writes =
  (bytes: number) =>
  (system: System): Calls => {
    const value = valueOf(system, bytes)
    return count => system.write(`new/${count}`, value)
  }

/** Each connection has its own key, so that no check fails. */
async function updates(system: System): Promise<Calls> {
  const value = valueOf(system, 100)
  using connection = await openConnection(system)
  for (let at = 0; at < inFlight; at++) await connection.send(system.write(`own/${at}`, value))
  return (_, at) => ({ ...system.get(`own/${at}`), next: response => system.write(`own/${at}`, value, response) })
}

interface Load {
  readonly about: string
  readonly connections: number
  /** Of `--warm-up`. Large values spend their time outside the code that V8 has to compile. */
  readonly warmUpShare: number
  readonly prepare: (karst: Karst) => Calls | Promise<Calls>
  readonly prepareEtcd?: (etcd: System) => Calls | Promise<Calls>
}

const both = (prepare: NonNullable<Load['prepareEtcd']>) => ({ prepare, prepareEtcd: prepare })
const small = { connections: inFlight, warmUpShare: 1 }
const large = { connections: 4, warmUpShare: 1 / 8 }

/** The large writes come last, because their compactions would disturb the other loads. */
const loads: Readonly<Record<string, Load>> = {
  get: { about: 'gets of 100 bytes', ...small, ...both(gets(100)) },
  write: { about: 'checked writes of 100 bytes to absent keys', ...small, ...both(writes(100)) },
  update: { about: 'gets, each with a write checked on its version', ...small, warmUpShare: 1 / 2, ...both(updates) },
  query: {
    about: `a page of 20 of ${tableRows} rows by an index`,
    connections: 1,
    warmUpShare: 1 / 2,
    prepare: queries,
  },
  'get-large': { about: 'gets of 1 MiB', ...large, ...both(gets(1 << 20)) },
  'write-large': { about: 'checked writes of 1 MiB', ...large, ...both(writes(1 << 20)) },
}

function summaryOf(all: readonly Round[]): string {
  const of = (name: 'perSecond' | 'p50' | 'p99'): number => median(all.map(round => round[name]))
  return `${fixed(of('perSecond'))}/s, p50 ${fixed(of('p50'), 1)} ms, p99 ${fixed(of('p99'), 1)} ms`
}

const cpuOf = (all: readonly Round[]): string =>
  Object.keys(all[0]!.cpuUs)
    .map(role => `${role} ${fixed(median(all.map(({ cpuUs }) => cpuUs[role]!)))}`)
    .join(', ')

/** @returns the load's rows of the tables of rates and of CPU time */
async function run(load: Load, karst: Karst, etcd: System): Promise<{ rates: Cells; cpu: Cells }> {
  const { about, connections, warmUpShare } = load
  const ownCalls = await load.prepare(karst)
  const otherCalls = await load.prepareEtcd?.(etcd)
  const turns = (round: number, forSeconds: number): Promise<(Round | undefined)[]> =>
    inTurn(
      round,
      () => measure(karst, connections, ownCalls, forSeconds),
      async () => otherCalls && (await measure(etcd, connections, otherCalls, forSeconds)),
    )
  const Load = `${about}, ${connections} in flight`
  say(`${Load}: warm-up and ${rounds} rounds`)
  await turns(0, warmUpSeconds * warmUpShare)
  const pairs = []
  for (let round = 0; round < rounds; round++) pairs.push(await turns(round, seconds))
  const own = pairs.map(([one]) => one!)
  const others = otherCalls && pairs.map(([, other]) => other!)
  const ratio = others && ratioOf(own.map((one, at) => one.perSecond / others[at]!.perSecond))
  const cells = (text: (all: readonly Round[]) => string): Cells => ({
    Load,
    'karst api': text(own),
    "etcd's JSON gateway": others ? text(others) : '–',
  })
  return { rates: { ...cells(summaryOf), 'Ratio of the rates (95%)': ratioText(ratio) }, cpu: cells(cpuOf) }
}

const unknown = positionals.find(name => !Object.hasOwn(loads, name))
if (unknown !== undefined)
  throw new Error(`there is no load ${unknown}: the loads are ${Object.keys(loads).join(', ')}`)

await withOwner(async owner => {
  const karst = await startKarst(owner)
  const etcd = await startEtcd(owner)
  const rows = []
  for (const [name, load] of Object.entries(loads))
    if (positionals.length === 0 || positionals.includes(name)) rows.push(await run(load, karst, etcd))
  console.log(
    `Medians of ${rounds} rounds of ${seconds} s:\n\n${markdownTable(tableOf(rows.map(({ rates }) => rates)))}`,
  )
  console.log(`\nMicroseconds of CPU time for each operation:\n\n${markdownTable(tableOf(rows.map(({ cpu }) => cpu)))}`)
})
