/**
 * npm run bench -- expiry [--seconds 600] [--rate 2000] [--ttl 30] [--stores 1]
 *
 * Inserts expiring rows at a steady rate, and prints how many are stored. It fails unless the load has kept its rate and that number
 * has levelled off. It starts a playground in a temporary folder.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect, openTable } from '../../src/client/connect/client-exports.js'
import { folder, serve, withOwner } from '../harness/cli-service.js'

const option = (value: number) => ({ type: 'string', default: String(value) }) as const
const { values } = parseArgs({
  options: { seconds: option(600), rate: option(2_000), ttl: option(30), stores: option(1) },
})
const seconds = Number(values.seconds)
const rate = Number(values.rate)
const ttl = Number(values.ttl)
/** The time within which an expired row must be deleted. PD takes up to half of it to find a new table. */
const lagSecondsMax = 20
if (!(rate >= 1 && ttl >= 0 && seconds >= 2 * (ttl + lagSecondsMax)))
  throw new Error(`--rate must be at least 1, and --seconds at least twice (--ttl + ${lagSecondsMax})`)
const rowsPerTransaction = 20
const transactionsAtOnce = 32
const samples = 12

await withOwner(async owner => {
  const cwd = folder(owner)
  const flags = ['--stores', values.stores, '--pd-port', '0', '--json']
  const playground = serve(owner, ['playground', ...flags], { cwd, env: { ...process.env, HOME: cwd } })
  await using client = await connect((await playground.line)['endpoints'] as string[], { timeoutMs: 60_000 })
  const sessions = await openTable(client, {
    name: 'sessions',
    columns: { token: 'text', user: 'integer', data: 'text', until: 'timestamp' },
    primaryKey: ['token'],
    indexes: { byUser: { columns: ['user'] } },
    expiresAt: 'until',
  })
  const startMs = performance.now()
  const elapsed = (): number => (performance.now() - startMs) / 1_000
  let planned = 0
  let inserted = 0

  async function load(): Promise<void> {
    while (planned < rate * seconds && elapsed() < seconds) {
      const first = planned
      planned += rowsPerTransaction
      await sleep(Math.max(0, 1_000 * (first / rate - elapsed())))
      const until = new Date(Date.now() + 1_000 * ttl)
      const rowOf = (at: number) => ({ token: randomUUID(), user: (first + at) % 10_000, data: 'x'.repeat(100), until })
      const rows = Array.from({ length: rowsPerTransaction }, (_, at) => rowOf(at))
      await client.transact(txn => sessions.insert(txn, rows))
      inserted += rows.length
    }
  }

  /** @returns the most expired rows that were stored in the second half of the run */
  async function sample(): Promise<number> {
    let most = 0
    process.stdout.write(' seconds  inserted    stored   expired\n')
    for (let at = 1; at <= samples; at++) {
      await sleep(Math.max(0, 1_000 * ((seconds * at) / samples - elapsed())))
      const query = sessions.query(client.snapshot())
      const counts = [Math.round(elapsed()), inserted]
      const [stored, live] = await Promise.all([query.count({ withExpired: true }), query.count()])
      process.stdout.write(`${[...counts, stored, stored - live].map(count => String(count).padStart(8)).join('  ')}\n`)
      if (at > samples / 2) most = Math.max(most, stored - live)
    }
    return most
  }

  const [expired] = await Promise.all([sample(), ...Array.from({ length: transactionsAtOnce }, load)])
  if (inserted < 0.98 * rate * seconds)
    throw new Error(`the load reached only ${Math.round(inserted / seconds)} rows/s`)
  const lag = `in the second half, at most ${expired} expired rows were stored, which is ${(expired / rate).toFixed(1)} s of the load`
  if (expired > rate * lagSecondsMax) throw new Error(`The stored rows have not levelled off: ${lag}`)
  process.stdout.write(`The stored rows have levelled off: ${lag}.\n`)
})
