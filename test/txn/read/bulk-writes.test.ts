/** An ingest below a transaction's snapshot changes what it has read, without a newer commit record. */
import { scenario, ways } from '../watch/importer.js'

const conflict = { code: 'WriteConflict' }

for (const way of ways)
  scenario(`${way} between a read and its commit`, async (t, one) => {
    const { client } = one
    const commitTs = await one.now()
    const getter = await client.begin()
    const scanner = await client.begin()
    const beside = await client.begin()
    const writer = await client.begin({ isolation: 'snapshot' })
    await getter.get('k1')
    await scanner.scan({ start: 'k2', end: 'l' }).toArray()
    await writer.get('k3')
    await beside.get('m')
    await one.ingest(['k1', 'k3'], commitTs, way)
    await one.transfer('k')
    for (const txn of [getter, scanner]) txn.put('copy', 'none')
    beside.put('m', 'new')
    beside.put('k2', 'never read, between the ingested keys')
    writer.put('k3', 'first')
    for (const txn of [getter, scanner, writer]) await t.rejects(txn.commit(), conflict)
    await t.resolves(client.transact(async txn => txn.put('k3', (await txn.get('k1')) ?? 'none')))
    await t.resolves(beside.commit())
  })

scenario('a destruction is no gap for a change feed', async (t, one) => {
  const before = await one.now()
  await one.client.transact(txn => txn.put('k1', 'old'))
  const running = await one.subscribe('k', 'l', before)
  await one.client.destroyKeys({ prefix: 'k' })
  const resumed = await one.subscribe('k', 'l', before)
  const after = await one.now()
  await one.c.until('both feeds pass it', () => [running, resumed].every(feed => feed.resolvedTs >= after))
  t.same(await one.watch({ prefix: 'k', from: before }), ['MissedIngest'])
})
