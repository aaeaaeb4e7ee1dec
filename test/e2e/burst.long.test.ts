// A burst on real processes with default settings. client/flow-control.test.ts has its relatives in virtual time.
import t from 'tap'
import { connect } from '../../src/client/connect/connection.js'
import { burst } from '../client/load-kit.js'
import { startProcesses } from './kit.js'

t.test('15,000 transactions of one put, started at once, all commit', async t => {
  const { cluster } = await startProcesses(t, { flags: [] })
  const client = await connect({ pd: [cluster.pd.address] })
  t.teardown(() => client.close())
  await client.transact(txn => txn.put('first', 'v'))
  t.strictSame(await burst(15_000, at => client.transact(txn => txn.put(`k${at}`, 'v'))), {})
})
