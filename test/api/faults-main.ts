/**
 * npm test -- --api-faults [--seconds 60]
 *
 * Runs list-append transactions through two `karst api` processes, while those and the stores are killed. Half of the clients send an
 * Idempotency-Key and repeat each call until its outcome is known. The history must be strictly serializable, and a watch that moves
 * between the servers must receive each append once, in order.
 */
import assert from 'node:assert/strict'
import { randomInt, randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { withOwner } from '../../bench/harness/cli-service.js'
import { digestOfToken } from '../../src/api/access.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import { toTxnKey } from '../../src/client/txn/keys.js'
import { splitAt } from '../../src/verify/cluster-access.js'
import { freePorts } from '../../src/verify/free-ports.js'
import type { TxnLine } from '../../src/verify/isolation/history.js'
import { checkListAppend } from '../../src/verify/isolation/list-append.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { serve } from '../cli/kit.js'
import { startProcesses, untilWhole } from '../e2e/kit.js'
import { Caller, eventsOf, key, put, type Reply } from './kit.js'

const seconds = Number(parseArgs({ options: { seconds: { type: 'string', default: '60' } } }).values.seconds)
const groups = ['a', 'b', 'c', 'd']
const history: TxnLine[] = []
const counts = { serverKills: 0, storeKills: 0, repeatedCalls: 0, unknown: 0, resumes: 0 }
let elements = 0
let isRunning = true

const listOf = (value: unknown): number[] => JSON.parse((value as string | undefined) ?? '[]') as number[]
const pick = <T>(items: readonly T[]): T => items[randomInt(items.length)]!
const isUnknown = (reply: Reply | undefined): boolean =>
  reply === undefined || reply.body.error?.isUndetermined === true
const mayRepeat = (reply: Reply | undefined): boolean => reply === undefined || reply.status >= 500

/** Reads two lists and appends to one, so that only the checks prevent write skew. */
async function runTransaction(servers: readonly Caller[], process: number, hasKey: boolean): Promise<void> {
  const record = (type: TxnLine['type'], value: unknown): void => void history.push({ process, type, f: 'txn', value })
  // New keys keep the lists short.
  const generation = Math.floor(elements / 200)
  const [written, other] = groups
    .toSpliced(randomInt(4), 1)
    .toSpliced(randomInt(3), 1)
    .map(group => `list/${group}/${generation}`)
    .sort(() => randomInt(2) - 0.5) as [string, string]
  const element = ++elements
  const requested = [
    ['r', other, null],
    ['r', written, null],
    ['append', written, element],
  ]
  record('invoke', requested)
  const reads = [key(other), key(written)]
  const found = (
    await pick(servers)
      .send('read', { reads })
      .catch(() => undefined)
  )?.body.results
  if (found === undefined) return (record('fail', requested), await sleep(100))
  const [otherList, writtenList] = found.map(({ value }) => listOf(value))
  const checks = reads.map((read, at) => ({ ...read, version: found[at]!.version }))
  const writes = [put(written, JSON.stringify([...writtenList!, element]))]
  const idempotencyKey = hasKey ? randomUUID() : undefined
  const send = (): Promise<Reply | undefined> =>
    pick(servers)
      .write(writes, checks, idempotencyKey)
      .catch(() => undefined)
  let reply = await send()
  for (; hasKey && mayRepeat(reply); counts.repeatedCalls++) reply = await sleep(100).then(send)
  assert.ok(reply === undefined || [200, 409, 503, 504].includes(reply.status), reply?.text ?? '')
  if (isUnknown(reply)) counts.unknown++
  if (reply?.status === 200) record('ok', [['r', other, otherList], ['r', written, writtenList], requested[2]])
  else record(isUnknown(reply) ? 'info' : 'fail', requested)
}

/** Follows the lists until the key `list/end` is written. Each change must add one element to the last list of its key. */
async function follow(servers: readonly Caller[], firstId: string): Promise<Map<string, number[]>> {
  const lists = new Map<string, number[]>()
  for (let lastId = firstId; ; counts.resumes++) {
    try {
      const response = await pick(servers).open('watch?prefix=list/', undefined, { 'Last-Event-ID': lastId })
      assert.ok([200, 503].includes(response.statusCode!), `the watch got status ${response.statusCode}`)
      for await (const { event, id, data } of eventsOf(response)) {
        lastId = id ?? lastId
        if (event !== 'change') continue
        if (data.key === 'list/end') return lists
        const list = listOf(data.value)
        assert.deepEqual(
          list.slice(0, -1),
          lists.get(data.key as string) ?? [],
          'the watch missed or repeated a change',
        )
        lists.set(data.key as string, list)
      }
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error
    }
    await sleep(100)
  }
}

await withOwner(async owner => {
  const { cluster, connection, folder } = await startProcesses(owner, { flags: [] })
  await splitAt(
    connection,
    groups.map(group => engineKeyOf(toTxnKey(0, `list/${group}`))),
  )
  const accessFile = join(folder, 'access.toml')
  writeFileSync(accessFile, `app = { token-sha256 = ["${digestOfToken('app')}"], read-write = ["DEFAULT"] }`)
  const addresses = (await freePorts(2)).map(port => `127.0.0.1:${port}`)
  const start = (address: string) =>
    serve(owner, ['api', '--json', '--addr', address, '--access-file', accessFile, '--pd', cluster.pd.address])
  const processes = addresses.map(start)
  await Promise.all(processes.map(({ line }) => line))
  const servers = addresses.map(address => new Caller(`http://${address}`))

  const first = eventsOf(await servers[0]!.open('watch?prefix=list/'))
  const watched = follow(servers, (await first.next()).value!.id!)
  await first.return()
  let processIds = 0
  const clients = Array.from({ length: 8 }, async (_, at) => {
    while (isRunning) await runTransaction(servers, processIds++, at % 2 === 0)
  })
  for (const endMs = performance.now() + seconds * 1_000; performance.now() < endMs;) {
    // The locks of a killed server last 3 s.
    await sleep(randomInt(3_000, 6_000))
    const store = counts.serverKills % 2 === 0 ? pick(cluster.stores) : undefined
    if (store !== undefined && (await cluster.kill(store))) counts.storeKills++
    const at = randomInt(2)
    processes[at]!.signal('SIGKILL')
    await processes[at]!.ended
    counts.serverKills++
    await (processes[at] = start(addresses[at]!)).line
    if (store === undefined) continue
    cluster.launch(store)
    await untilWhole(cluster, connection)
  }
  isRunning = false
  await Promise.all(clients)

  // The read resolves the locks of killed servers, so nothing commits after it.
  const stored = await waitFor('a final read', patienceMs, () =>
    connection.client.snapshot().scan({ prefix: 'list/' }).toArray(),
  )
  const lists = new Map(
    stored.map(({ key: name, value }) => [Buffer.from(name).toString(), listOf(Buffer.from(value).toString())]),
  )
  const finalRead = [...lists].map(([name, list]) => ['r', name, list])
  for (const type of ['invoke', 'ok'] as const) history.push({ process: 'final', type, f: 'txn', value: finalRead })
  await connection.client.transact(txn => txn.put('list/end', ''))
  assert.deepEqual(await watched, lists, 'the watch missed a change')
  const { findings, committed } = checkListAppend(history, 'byIndex', 'serializable')
  console.log({ committed, ...counts })
  assert.deepEqual(findings, [])
  assert.ok(committed > 1, 'nothing was committed')
  console.log('ok: the history is strictly serializable, and the watch received each change once')
})
