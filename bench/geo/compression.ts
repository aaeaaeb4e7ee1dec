import { randomInt, randomUUID } from 'node:crypto'
import { threeZones } from '../../src/verify/zones/three-zones.js'
import { inParallel } from '../harness/processes.js'
import type { Outcome } from './outcomes.js'
import { expectValue, megabytesText } from './trial.js'
import type { Trial } from './trial.js'

const rowCount = 2_000
const writers = 16
const rowsPerTransaction = [1, 50]
const withoutCompression = ['--set', 'server.zone-compression=false']

const pick = (words: string): string => words.split(' ')[randomInt(words.split(' ').length)]!

/** An order of about 450 bytes. Its ids, amounts and times are random. */
const jsonRow = (): string =>
  JSON.stringify({
    id: randomUUID(),
    customerId: randomInt(1e7),
    status: pick('created paid packed shipped delivered returned'),
    createdAt: new Date(1.7e12 + randomInt(1e11)).toISOString(),
    currency: pick('EUR USD GBP JPY'),
    address: {
      name: `${pick('Ada Ben Chen Dana Emil Fatima Goran Hana')} ${pick('Ito Jones Khan Lopez Meyer Novak Okafor Park')}`,
      street: `${randomInt(999)} ${pick('Mill Park Station Church Lake Hill')} Road`,
      city: pick('Berlin Dublin Lyon Osaka Austin Leeds'),
      postalCode: String(randomInt(1e4, 1e5)),
    },
    items: Array.from({ length: randomInt(1, 6) }, () => ({
      sku: `SKU-${randomInt(1e6)}`,
      quantity: randomInt(1, 9),
      unitPrice: randomInt(1e5) / 100,
      giftWrap: randomInt(9) === 0,
    })),
  })

/** Writes the rows from zone a, and reads them back. @returns all bytes that crossed between zones until every replica had them */
async function bytesFor(trial: Trial, prefix: string, rows: readonly string[], size: number): Promise<number> {
  const client = await trial.client('a')
  const keys = rows.map((_, at) => `${prefix}/${String(at).padStart(6, '0')}`)
  const total = (): number => threeZones.reduce((sum, zone) => sum + trial.bytesInto(zone), 0)
  const before = total()
  await inParallel(rows.length / size, writers, batch =>
    client.transact(txn => {
      for (let at = batch * size; at < (batch + 1) * size; at++) txn.put(keys[at]!, rows[at]!)
    }),
  )
  await trial.caughtUp()
  const bytes = total() - before
  const found = await (await trial.client('c', { readFrom: 'nearest' })).snapshot().batchGet(keys)
  keys.forEach((key, at) => {
    expectValue(key, found[at], rows[at]!)
  })
  return bytes
}

async function restartStores(trial: Trial, flags: readonly string[]): Promise<void> {
  const { processes } = trial.cluster
  await Promise.all(processes.stores.map(store => processes.kill(store)))
  for (const store of processes.stores) processes.launch(store, { flags })
  await trial.caughtUp()
  await trial.reset()
}

export async function compression(trial: Trial): Promise<Outcome> {
  const rows = Array.from({ length: rowCount }, jsonRow)
  const measure = async (name: string): Promise<number[]> => {
    const all: number[] = []
    for (const size of rowsPerTransaction) all.push(await bytesFor(trial, `rows/${name}/${size}`, rows, size))
    return all
  }
  const compressed = await measure('1')
  await restartStores(trial, withoutCompression)
  const plain = await measure('0').finally(() => restartStores(trial, []))
  const shares = compressed.map((bytes, at) => bytes / plain[at]!)
  return {
    measured: rowsPerTransaction
      .map(
        (size, at) =>
          `${size} per transaction: ${megabytesText(compressed[at]!)} of ` +
          `${megabytesText(plain[at]!)} (${(100 * shares[at]!).toFixed(0)} %)`,
      )
      .join('; '),
    isMet: shares.every(share => share <= 0.5),
  }
}
