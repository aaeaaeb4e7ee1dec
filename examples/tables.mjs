// A typed table with push-down queries, on a cluster inside this process. Run it with: node examples/tables.mjs
import { count, openTable, startCluster } from 'karst'

const cluster = await startCluster({ stores: 1 })
const client = cluster.client({ timeoutMs: 60_000 })

const readings = await openTable(client, {
  name: 'readings',
  columns: { sensor: 'text', minute: 'integer', celsius: 'double' },
  primaryKey: ['sensor', 'minute'],
  indexes: { byCelsius: { columns: ['celsius'] } },
})

for (const [sensor, base] of [['attic', 24], ['cellar', 11], ['kitchen', 20]]) {
  const rows = Array.from({ length: 120 }, (_, minute) => ({ sensor, minute, celsius: base + minute / 20 }))
  await client.transact(txn => readings.insert(txn, rows))
}

// The store aggregates, and sends one row per sensor.
const firstHour = readings.query()
  .where(row => row.minute.lt(60))
  .groupBy('sensor')
  .aggregate(row => ({ readings: count(), warmest: row.celsius.max() }))
  .orderBy('warmest', 'desc')
for await (const { sensor, readings: number, warmest } of firstHour) console.log(`${sensor}: ${number} readings, up to ${warmest} °C`)

// The index delivers this order, so the store reads only two entries.
const hottest = readings.query().orderBy('celsius', 'desc').limit(2)
console.log(hottest.explain().index, await hottest.toArray())

await cluster.close()
