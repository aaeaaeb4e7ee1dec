/**
 * npm run bench -- api [--seconds 5] [--in-flight 64]
 *
 * Measures `karst api` beside etcd's JSON gateway. Both have three replicas on loopback, and sync each write. The same load generator
 * sends both plain HTTP/1.1 on kept connections, and fails on any unexpected response. It needs `etcd` on the PATH.
 */
import { once } from 'node:events'
import { connect as dial } from 'node:net'
import { parseArgs } from 'node:util'
import { connect, openTable } from '../../src/client/connect/client-exports.js'
import { folder, serve, withOwner } from '../harness/cli-service.js'
import type { Owner } from '../harness/cli-service.js'
import { hasCommand } from '../harness/tools.js'
import { EtcdCluster } from '../systems/etcd.js'

const { values } = parseArgs({
  options: { seconds: { type: 'string', default: '5' }, 'in-flight': { type: 'string', default: '64' } },
})
const seconds = Number(values.seconds)
const inFlight = Number(values['in-flight'])
if (!(seconds > 0) || !Number.isInteger(inFlight) || inFlight < 1)
  throw new Error('--seconds and --in-flight take numbers above 0')
if (!hasCommand('etcd')) throw new Error('etcd is not on the PATH: install the package etcd-server')

const storedKeys = 16
const tableRows = 10_000

interface Call {
  readonly path: string
  readonly body: string
  /** Text that the response must have. */
  readonly expected: string
}

interface System {
  readonly url: string
  readonly headers: string
  get(key: string): Call
  /** A write with the check that the key is absent. @param value  from `encode` */
  create(key: string, value: string): Call
  encode(value: string): string
}

/** One connection. Node's own client would take more CPU time than either server. */
async function openConnection({ url, headers }: System): Promise<{ send(call: Call): Promise<void> } & Disposable> {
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
  return {
    async send({ path, body, expected }) {
      pending = Promise.withResolvers()
      received = ''
      socket.write(
        `POST ${path} HTTP/1.1\r\nHost: ${host}\r\n${headers}Content-Length: ${body.length}\r\n\r\n${body}`,
        'latin1',
      )
      const response = await pending.promise
      if (!response.startsWith('HTTP/1.1 200') || !response.includes(expected))
        throw new Error(response.slice(0, 1_000))
    },
    [Symbol.dispose]: () => socket.destroy(),
  }
}

let sequence = 0

/** Runs a warm-up of the same length first. */
async function measure(
  system: System,
  connections: number,
  callOf: (count: number) => Call,
): Promise<{ rate: number; text: string }> {
  const startMs = performance.now() + seconds * 1_000
  const endMs = startMs + seconds * 1_000
  const timesMs: number[] = []
  const work = async (): Promise<void> => {
    using connection = await openConnection(system)
    for (let sentMs = performance.now(); sentMs < endMs;) {
      await connection.send(callOf(sequence++))
      const nowMs = performance.now()
      if (nowMs >= startMs && nowMs < endMs) timesMs.push(nowMs - sentMs)
      sentMs = nowMs
    }
  }
  await Promise.all(Array.from({ length: connections }, work))
  timesMs.sort((left, right) => left - right)
  const at = (share: number): string => timesMs[Math.floor(share * timesMs.length)]?.toFixed(1) ?? '-'
  const rate = timesMs.length / seconds
  return { rate, text: `${Math.round(rate)}/s, p50 ${at(0.5)} ms, p99 ${at(0.99)} ms` }
}

async function measureKeys(system: System): Promise<Map<string, { rate: number; text: string }>> {
  const results = new Map<string, { rate: number; text: string }>()
  for (const [size, bytes, connections] of [
    ['100 bytes', 100, inFlight],
    ['1 MiB', 1 << 20, 4],
  ] as const) {
    const value = system.encode(
      Buffer.from(crypto.getRandomValues(new Uint8Array(65_536)))
        .toString('base64')
        .repeat(13)
        .slice(0, bytes),
    )
    using connection = await openConnection(system)
    for (let at = 0; at < storedKeys; at++) await connection.send(system.create(`${bytes}/${at}`, value))
    const load = `${size}, ${connections} in flight`
    results.set(
      `gets of ${load}`,
      await measure(system, connections, count => system.get(`${bytes}/${count % storedKeys}`)),
    )
    results.set(
      `checked writes of ${load}`,
      await measure(system, connections, count => system.create(`new/${count}`, value)),
    )
  }
  return results
}

async function startEtcd(owner: Owner): Promise<System> {
  const { url } = await (await EtcdCluster.startIn(owner, folder(owner))).leader()
  return {
    url,
    headers: '',
    encode: btoa,
    get: key => ({ path: '/v3/kv/range', body: `{"key":"${btoa(key)}"}`, expected: '"kvs"' }),
    create: (key, value) => ({
      path: '/v3/kv/txn',
      body:
        `{"compare":[{"key":"${btoa(key)}","target":"CREATE","createRevision":"0"}],` +
        `"success":[{"requestPut":{"key":"${btoa(key)}","value":"${value}"}}]}`,
      expected: '"succeeded":true',
    }),
  }
}

const path = '/v1/keyspaces/DEFAULT'

async function startKarst(owner: Owner): Promise<System & { readonly pd: string[] }> {
  const playground = serve(owner, ['playground', '--json', '--pd-port', '0', '--data-dir', folder(owner)])
  const { api, endpoints } = (await playground.line) as { api: { url: string; token: string }; endpoints: string[] }
  return {
    pd: endpoints,
    url: api.url,
    headers: `Authorization: Bearer ${api.token}\r\n`,
    encode: value => value,
    get: key => ({ path: `${path}/read`, body: `{"reads":[{"type":"key","key":"${key}"}]}`, expected: '"value"' }),
    create: (key, value) => ({
      path: `${path}/write`,
      body: `{"checks":[{"type":"key","key":"${key}","version":null}],"writes":[{"type":"put","key":"${key}","value":"${value}"}]}`,
      expected: '"results"',
    }),
  }
}

async function measureQuery(system: System & { readonly pd: string[] }): Promise<string> {
  await using client = await connect(system.pd)
  const columns = { id: 'integer', customer: 'integer', note: 'text' } as const
  const orders = await openTable(client, {
    name: 'orders',
    columns,
    primaryKey: ['id'],
    indexes: { byCustomer: { columns: ['customer'] } },
  })
  const rows = Array.from({ length: tableRows }, (_, id) => ({ id, customer: id % 100, note: 'x'.repeat(100) }))
  await client.transact(txn => orders.insert(txn, rows))
  const callOf = (count: number): Call => {
    const where = [{ column: 'customer', op: 'eq', value: count % 100 }]
    return {
      path: `${path}/read`,
      body: JSON.stringify({ reads: [{ type: 'query', table: 'orders', where, limit: 20 }] }),
      expected: '"cursor"',
    }
  }
  return (await measure(system, 1, callOf)).text
}

const etcd = await withOwner(async owner => await measureKeys(await startEtcd(owner)))
await withOwner(async owner => {
  const karst = await startKarst(owner)
  const query = await measureQuery(karst)
  console.log("| Load | karst api | etcd's JSON gateway | Ratio of the rates |\n|---|---|---|---:|")
  for (const [load, own] of await measureKeys(karst))
    console.log(`| ${load} | ${own.text} | ${etcd.get(load)!.text} | ${(own.rate / etcd.get(load)!.rate).toFixed(2)} |`)
  console.log(`| a page of 20 of ${tableRows} rows by an index, 1 in flight | ${query} | | |`)
})
